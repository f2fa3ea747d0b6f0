//! Groups error messages that differ only in values, such as numbers and ids, into kinds. The
//! broker selects dead letters by kind and counts them, and its clients add up the counts of
//! several requests.
//!
//! A kind is displayed as the error text with `<*>` for each varying value. Parsing that text
//! yields the same kind. Errors with different status codes are counted apart, but `<*>` matches a
//! status code too.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fmt;

use crate::{printable, wire};

/// The placeholder that matches any value.
const ANY: &str = "<*>";

/// Marks a value in a shape. It is unambiguous, because control characters are removed from errors.
const VALUE: char = '\0';

/// How many bytes of an error are parsed. A dead letter stores no more than this.
const READ_BYTES_MAX: usize = 4 << 10;

/// The limits on a kind's fixed text and number of values. Longer errors are truncated.
const SHAPE_BYTES_MAX: usize = 200;
const VALUES_MAX: usize = 16;

/// A longer word is a value, and is never shown.
const WORD_BYTES_MAX: usize = 100;

/// The words after which a value is a status code, in lower case and without punctuation.
const BEFORE_STATUS: [&str; 7] =
    ["http", "status", "statuscode", "status code", "answered", "responded", "responded with"];

/// The maximum number of kinds that a [`Tally`] returns.
pub const KINDS_MAX: usize = 1_000;

/// A pattern that matches error messages differing only in their values.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ErrorKind {
    /// The text, with [`VALUE`] in the place of each value.
    shape: String,
    /// The value for each marker in `shape`, where `None` matches any value.
    values: Vec<Option<String>>,
}

impl ErrorKind {
    /// Parses an error message or a displayed kind.
    #[must_use]
    pub fn of(error: &str) -> ErrorKind {
        let headline = headline(&error[..error.floor_char_boundary(READ_BYTES_MAX)]);
        let words = headline
            .split(|character: char| character.is_whitespace() || printable::is_control(character));
        let line = words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" ");
        let mut kind = ErrorKind { shape: String::new(), values: Vec::new() };
        let mut rest = line.as_str();
        let mut follows_word = false;
        while !rest.is_empty() {
            let Piece { text, value, is_word } = Piece::first_of(rest, follows_word);
            let (before, after) = value.map_or((text, ""), |value| {
                let quotes = (text.len() - value.len()) / 2;
                (&text[..quotes], &text[text.len() - quotes..])
            });
            let bytes =
                kind.shape.len() + before.len() + usize::from(value.is_some()) + after.len();
            if bytes > SHAPE_BYTES_MAX || (value.is_some() && kind.values.len() == VALUES_MAX) {
                break;
            }

            kind.shape.push_str(before);
            if let Some(value) = value {
                kind.shape.push(VALUE);
                kind.values.push(
                    (value != ANY && value.len() <= WORD_BYTES_MAX).then(|| value.to_owned()),
                );
            }
            kind.shape.push_str(after);
            rest = &rest[text.len()..];
            follows_word = is_word;
        }
        kind.shape.truncate(kind.shape.trim_end().len());
        kind
    }

    /// Returns whether `error` matches this kind's text and all of its fixed values.
    #[must_use]
    pub fn includes(&self, error: &str) -> bool {
        let other = ErrorKind::of(error);
        self.shape == other.shape
            && self
                .values
                .iter()
                .zip(&other.values)
                .all(|(own, other)| own.is_none() || own == other)
    }

    /// Returns a text that is equal for the errors that count as one kind: the fixed text and the
    /// status codes.
    #[must_use]
    pub fn key(&self) -> String {
        let mut key = self.shape.clone();
        for ((at, _), value) in self.shape.match_indices(VALUE).zip(&self.values) {
            if announces_status(&self.shape[..at]) {
                key.push('\n');
                key.push_str(value.as_deref().unwrap_or(ANY));
            }
        }
        key
    }

    /// Widens this kind so that it also matches `other`, which has the same key.
    fn widen(&mut self, other: &ErrorKind) {
        for (own, other) in self.values.iter_mut().zip(&other.values) {
            if own != other {
                *own = None;
            }
        }
    }
}

impl fmt::Display for ErrorKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let values = self.values.iter().map(|value| value.as_deref().unwrap_or(ANY)).chain([""]);
        self.shape.split(VALUE).zip(values).try_for_each(|(text, value)| write!(f, "{text}{value}"))
    }
}

/// Whether the value after this part of a shape is a status code, as in `HTTP 502`, `HTTP/1.1 502`
/// or `status_code=502`. The value itself does not decide, so that no kind includes another.
fn announces_status(before: &str) -> bool {
    let before = before.strip_suffix("/\0 ").unwrap_or(before);
    let mut words = before
        .trim_end_matches([' ', ':', '=', '"', '\'', '('])
        .rsplit(|character: char| !character.is_alphabetic());
    let last = words.next().unwrap_or_default();
    let previous = words.next().unwrap_or_default();
    BEFORE_STATUS.iter().any(|phrase| match phrase.split_once(' ') {
        Some((first, second)) => {
            previous.eq_ignore_ascii_case(first) && last.eq_ignore_ascii_case(second)
        }
        None => last.eq_ignore_ascii_case(phrase),
    })
}

/// Returns the error message without its stack trace.
fn headline(error: &str) -> &str {
    let error = error.trim();
    let first = error.lines().next().unwrap_or_default();
    if first.starts_with("Traceback (") {
        // Python puts the exception below its frames, which are indented.
        return error
            .lines()
            .rfind(|line| line.starts_with(|first: char| !first.is_whitespace()))
            .unwrap_or(first);
    }
    if first.trim_end().ends_with([':', '{', '[']) { error } else { first }
}

/// A word, a value, a value in quotes, or one other character.
struct Piece<'a> {
    text: &'a str,
    value: Option<&'a str>,
    is_word: bool,
}

impl Piece<'_> {
    /// Returns the first piece of `text`. Directly after a word, `'` is an apostrophe and `-` is a
    /// hyphen.
    fn first_of(text: &str, follows_word: bool) -> Piece<'_> {
        if let Some(value) = quoted(text).filter(|_| !follows_word) {
            return Piece { text: &text[..value.len() + 2], value: Some(value), is_word: false };
        }
        match word(text, !follows_word) {
            "" => Piece { text: &text[..text.ceil_char_boundary(1)], value: None, is_word: false },
            word if is_value(word) => {
                let mut end = word.len();
                while let Some(more) = continuation(&text[end..]) {
                    end += more;
                }
                Piece { text: &text[..end], value: Some(&text[..end]), is_word: true }
            }
            word => Piece { text: word, value: None, is_word: true },
        }
    }
}

/// Returns the quoted value at the start of `text`. Quoted phrases with spaces, such as
/// `"card declined"`, are not values.
fn quoted(text: &str) -> Option<&str> {
    let quote = text.chars().next().filter(|first| matches!(first, '"' | '\''))?;
    let end = 1 + text[1..].find([quote, ' '])?;
    Some(&text[1..end]).filter(|inner| text[end..].starts_with(quote) && !inner.contains(ANY))
}

/// Returns the word at the start of `text`: letters and digits, optionally joined by single `-`,
/// `_`, `.` or `@` characters.
fn word(text: &str, may_have_sign: bool) -> &str {
    // Chinese and Japanese do not use spaces, so a whole sentence would otherwise be one word.
    let is_letter = |character: char| character.is_alphanumeric() && character < '\u{2e80}';
    if text.starts_with(ANY) {
        return ANY;
    }

    let has_sign = may_have_sign
        && text
            .strip_prefix('-')
            .is_some_and(|rest| rest.starts_with(|first: char| first.is_ascii_digit()));
    let joins = |at: usize, character| {
        (at > 0 || has_sign) && "-_.@".contains(character) && text[at + 1..].starts_with(is_letter)
    };
    let end = text
        .char_indices()
        .find(|(at, character)| !is_letter(*character) && !joins(*at, *character));
    &text[..end.map_or(text.len(), |(at, _)| at)]
}

/// Whether a word is a number, a duration, a time, an address or an id.
fn is_value(word: &str) -> bool {
    let count = |part: &str, is: fn(&u8) -> bool| part.bytes().filter(is).count();
    // Random letters, as in `cus_NffrFeUfNVxHib`, have more capitals than a name in camel case.
    let is_random = |part: &str| {
        part.len() >= 10
            && 3 * count(part, u8::is_ascii_uppercase) >= part.len()
            && 4 * count(part, u8::is_ascii_lowercase) >= part.len()
    };
    word == ANY
        || word.len() > WORD_BYTES_MAX
        || word.contains(|character: char| character.is_ascii_digit() || character == '@')
        || (word.len() >= 6 && is_hex(word))
        || word.split(['-', '_', '.']).any(is_random)
}

fn is_hex(word: &str) -> bool {
    !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Returns how many bytes after a value belong to it: a port, another part of an address or a time,
/// the next item of a list, or a unit.
fn continuation(text: &str) -> Option<usize> {
    const UNITS: [&str; 12] =
        ["ns", "us", "µs", "ms", "s", "sec", "second", "seconds", "min", "minute", "minutes", "h"];
    let separator = ["::", ":", ", ", ",", "/", "+", " "]
        .into_iter()
        .find(|separator| text.starts_with(separator))?;
    let next = word(&text[separator.len()..], true);
    let belongs = match separator {
        " " => UNITS.contains(&next),
        ":" | "::" => is_value(next) || is_hex(next),
        _ => is_value(next),
    };
    belongs.then_some(separator.len() + next.len())
}

/// Adds up dead letters by reason and kind, in bounded memory.
#[derive(Debug, Default)]
pub struct Tally {
    /// Keyed by the reason and [`ErrorKind::key`].
    kinds: BTreeMap<(String, String), (ErrorKind, wire::DeadLetterKind)>,
    others: u64,
}

impl Tally {
    /// Adds one dead letter, or an existing count for one kind, to the tally.
    pub fn add(&mut self, more: wire::DeadLetterKind) {
        let kind = ErrorKind::of(&more.error);
        match self.kinds.entry((more.reason.clone(), kind.key())) {
            Entry::Vacant(vacant) => {
                vacant.insert((kind, more));
            }
            Entry::Occupied(mut occupied) => {
                let (known, sum) = occupied.get_mut();
                known.widen(&kind);
                sum.count += more.count;
                sum.first_ms = sum.first_ms.min(more.first_ms);
                if more.last_ms >= sum.last_ms {
                    sum.last_ms = more.last_ms;
                    sum.example = more.example;
                }
            }
        }
        if self.kinds.len() > 2 * KINDS_MAX {
            let kept = self.take_most_frequent();
            self.kinds = kept
                .into_iter()
                .map(|(kind, sum)| ((sum.reason.clone(), kind.key()), (kind, sum)))
                .collect();
        }
    }

    /// Returns up to [`KINDS_MAX`] kinds, most frequent first, and the number of dead letters not
    /// covered. If there were more kinds, the count of a kind that was rare at first may be too
    /// low.
    #[must_use]
    pub fn finish(mut self) -> (Vec<wire::DeadLetterKind>, u64) {
        let kinds = self
            .take_most_frequent()
            .into_iter()
            .map(|(kind, sum)| wire::DeadLetterKind { error: kind.to_string(), ..sum });
        (kinds.collect(), self.others)
    }

    fn take_most_frequent(&mut self) -> Vec<(ErrorKind, wire::DeadLetterKind)> {
        let mut kinds: Vec<_> = std::mem::take(&mut self.kinds).into_values().collect();
        kinds.sort_by_key(|(_, sum)| Reverse((sum.count, sum.last_ms)));
        self.others +=
            kinds.drain(kinds.len().min(KINDS_MAX)..).map(|(_, sum)| sum.count).sum::<u64>();
        kinds
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn dead_letter(error: &str, at_ms: u64) -> wire::DeadLetterKind {
        let reason = "rejected".to_owned();
        let error = error.to_owned();
        wire::DeadLetterKind {
            reason,
            example: error.clone(),
            error,
            count: 1,
            first_ms: at_ms,
            last_ms: at_ms,
        }
    }

    fn kinds_of(errors: &[&str]) -> Vec<String> {
        let mut tally = Tally::default();
        for error in errors {
            tally.add(dead_letter(error, 1));
        }
        tally.finish().0.into_iter().map(|kind| kind.error).collect()
    }

    #[test]
    fn differing_values_become_placeholders_and_shared_ones_stay() {
        for (one, other, kind) in [
            (
                "order 17: partner answered 502",
                "order 1893: partner answered 502",
                "order <*>: partner answered 502",
            ),
            (
                "no 550e8400-e29b-41d4-a716-446655440000",
                "no 6ba7b810-9dad-11d1-80b4-00c04fd430c8",
                "no <*>",
            ),
            (
                "trace=deadbeef id=01M8RVQ2PX0000000000000000",
                "trace=0x1f id=cus_NffrFeUfNVxHib",
                "trace=<*> id=<*>",
            ),
            (
                "dial tcp 10.0.0.7:5432: refused",
                "dial tcp 2001:db8::ab: refused",
                "dial tcp <*>: refused",
            ),
            (
                "mail to ada@example.com bounced.",
                "mail to müller@example.org bounced.",
                "mail to <*> bounced.",
            ),
            ("can't find \"ada\" in 'eu'", "can't find \"\" in 'eu'", "can't find \"<*>\" in 'eu'"),
            ("no reply after 350 ms", "no reply after 1m2.5s", "no reply after <*>"),
            (
                "GET /orders/17/lines?page=2",
                "GET /orders/o-9/lines?page=2",
                "GET /orders/<*>/lines?page=2",
            ),
            (
                "expired at 2026-12-01T13:11:44.093Z",
                "expired at 2026-12-02T08:00:00+01:00",
                "expired at <*>",
            ),
            ("balance -5 of [1, 2, 3]", "balance 12.50 of [4]", "balance <*> of [<*>]"),
            ("订单17不存在", "订单18不存在", "订单<*>不存在"),
            (
                "TypeError: no id\n    at a (a.js:1:2)",
                "TypeError: no id\r\n    at b (b.js:9:9)\r\n    at c",
                "TypeError: no id",
            ),
            (
                "Traceback (most recent call last):\n  File \"a.py\"\nKeyError: 'a'\n",
                "Traceback (most recent call last):\n  File \"b.py\"\n    x()\nKeyError: 'b'",
                "KeyError: '<*>'",
            ),
            ("a\u{1b}[2J\u{202e}\tb 1", "a [2J  b 2", "a [2J b <*>"),
        ] {
            assert_eq!(kinds_of(&[one, other]), [kind]);
            assert!(
                ErrorKind::of(kind).includes(one) && ErrorKind::of(kind).includes(other),
                "{kind}"
            );
            assert!(!ErrorKind::of(kind).includes(&format!("not {one}")), "{kind}");
        }
    }

    #[test]
    fn errors_that_differ_in_words_are_not_folded() {
        for errors in [
            [r#"{"error":"card declined"}"#, r#"{"error":"out of stock"}"#],
            ["field `total` is missing", "field `customer` is missing"],
            ["java.net.SocketTimeoutException", "javax.net.ssl.SSLHandshakeException"],
            ["panicked at src/main.rs:3:5:\nno stock", "panicked at src/main.rs:3:5:\nno card"],
            ["", "5"],
        ] {
            assert_eq!(kinds_of(&errors).len(), 2, "{errors:?}");
        }
        assert!(!ErrorKind::of("partner answered 502").includes("partner answered 503"));
    }

    #[test]
    fn errors_with_different_status_codes_are_counted_apart() {
        for text in [
            "order 17: HTTP 500 from tax",
            "order 17: HTTP/1.1 500",
            "order 17: Request failed with status code 500",
            "order 17: status_code=500",
            "order 17: StatusCode: 500",
            "order 17: partner answered 500",
        ] {
            let other_order = text.replace("17", "18");
            let other_status = text.replace("500", "400");
            let kinds = kinds_of(&[text, &other_order, &other_status]);
            assert_eq!(kinds, [text.replace("17", ANY), other_status.clone()]);
            assert!(!ErrorKind::of(&kinds[0]).includes(&other_status), "{text}");
            assert!(ErrorKind::of(&text.replace("500", ANY)).includes(&other_status), "{text}");
        }
        for (one, other, kind) in [
            ("no order 400", "no order 500", "no order <*>"),
            ("HTTP 502 (17 ms)", "HTTP 502 (9 ms)", "HTTP 502 (<*>)"),
            ("GET http://10.0.0.7/a", "GET http://10.0.0.8/a", "GET http://<*>/a"),
        ] {
            assert_eq!(kinds_of(&[one, other]), [kind]);
        }
    }

    #[test]
    fn a_tally_keeps_the_frequent_kinds_and_counts_the_rest() {
        let letters = |number: u64| {
            number
                .to_string()
                .bytes()
                .map(|digit| char::from(digit - b'0' + b'k'))
                .collect::<String>()
        };
        let mut tally = Tally::default();
        for number in 0..10_000 {
            tally.add(dead_letter(&letters(number), number));
            if number >= 5_000 && number % 10 == 0 {
                tally.add(dead_letter(&format!("late {number}"), number));
            }
            assert!(tally.kinds.len() <= 2 * KINDS_MAX);
        }

        let (kinds, others) = tally.finish();
        let first = wire::DeadLetterKind {
            error: "late <*>".to_owned(),
            count: 500,
            first_ms: 5_000,
            ..dead_letter("late 9990", 9_990)
        };
        assert_eq!((kinds.len(), &kinds[0]), (KINDS_MAX, &first));
        assert_eq!(kinds.iter().map(|kind| kind.count).sum::<u64>() + others, 10_500);
    }

    proptest! {
        #[test]
        fn a_displayed_kind_reads_as_itself_and_includes_its_error(
            error in r#"(x{170,195} )?( ?(x{99}|[a-c5s"'<*>,:/+@._ \n-]|<\*>|abcdef|ms|, |ä|字|"a"|'5')){0,40}"#,
            varying: u16,
        ) {
            let mut kind = ErrorKind::of(&error);
            kind.values.iter_mut().enumerate().filter(|(at, _)| varying >> at & 1 == 1).for_each(|(_, value)| *value = None);
            let read = ErrorKind::of(&kind.to_string());
            prop_assert_eq!(&read, &kind);
            prop_assert!(read.includes(&error));
        }
    }
}
