//! Parses a pattern of RE2. `regex-syntax` reads nearly the same language, so this file rewrites
//! the differences.
//!
//! In RE2, `\d`, `\s`, `\w` and `\b` know only ASCII, `\Q..\E` quotes, a class has no operators and
//! no classes in it, and a brace that begins no repetition is a character.

use regex_syntax::{ParserBuilder, hir::Hir};

use super::too_costly;
use crate::values::steps::Steps;

/// The maximum nesting depth of groups and repetitions. It bounds the compiler's recursion.
const NESTING_MAX: u32 = 50;

/// The cost in steps of parsing one byte, and one Unicode class.
const BYTE_STEPS: usize = 100;
const UNICODE_CLASS_STEPS: usize = 20_000;

/// The cost in steps of a case-insensitive class, because the parser folds each of its characters.
/// A class is wide if it may extend beyond `NEAR_MAX`.
const FOLDED_CLASS_STEPS: usize = 10_000;
const FOLDED_WIDE_CLASS_STEPS: usize = 4_000_000;
const NEAR_MAX: char = '\u{52f}';

pub(super) fn parse(pattern: &str, steps: &mut Steps) -> Result<Hir, String> {
    let mut rewriter = Rewriter { rest: pattern, ..Rewriter::default() };
    while let Some(c) = rewriter.take() {
        rewriter.outside_class(c);
    }
    let folding = rewriter
        .wide_classes
        .saturating_mul(FOLDED_WIDE_CLASS_STEPS)
        .saturating_add(rewriter.classes * FOLDED_CLASS_STEPS);
    let cost = (10 + pattern.len()) * BYTE_STEPS + rewriter.unicode_classes * UNICODE_CLASS_STEPS;
    steps
        .charge(cost.saturating_add(if rewriter.ignores_case { folding } else { 0 }))
        .map_err(|_| too_costly())?;
    ParserBuilder::new().nest_limit(NESTING_MAX).octal(true).build().parse(&rewriter.out).map_err(
        |error| match error {
            regex_syntax::Error::Parse(error) => error.kind().to_string(),
            regex_syntax::Error::Translate(error) => error.kind().to_string(),
            _ => "it is not a valid regular expression".to_owned(),
        },
    )
}

#[derive(Default)]
struct Rewriter<'p> {
    rest: &'p str,
    out: String,
    ignores_case: bool,
    classes: usize,
    unicode_classes: usize,
    /// The number of classes that may cover much of Unicode.
    wide_classes: usize,
}

impl Rewriter<'_> {
    fn take(&mut self) -> Option<char> {
        let c = self.rest.chars().next()?;
        self.rest = &self.rest[c.len_utf8()..];
        Some(c)
    }

    fn copy(&mut self, bytes: usize) {
        self.out.push_str(&self.rest[..bytes]);
        self.rest = &self.rest[bytes..];
    }

    fn outside_class(&mut self, c: char) {
        match c {
            '\\' => match self.take() {
                Some('Q') => {
                    let (quoted, rest) = self.rest.split_once("\\E").unwrap_or((self.rest, ""));
                    regex_syntax::escape_into(quoted, &mut self.out);
                    self.rest = rest;
                }
                Some(boundary @ ('b' | 'B')) => self.out.push_str(&format!("(?-u:\\{boundary})")),
                escaped => self.escape(escaped),
            },
            '[' => self.class(),
            '{' => {
                let counts = self
                    .rest
                    .find(|c: char| !c.is_ascii_digit() && c != ',')
                    .filter(|end| self.rest[*end..].starts_with('}'));
                let repeats =
                    counts.is_some() && self.rest.starts_with(|c: char| c.is_ascii_digit());
                self.out.push_str(if repeats { "{" } else { "\\{" });
            }
            '(' => {
                let flags = self
                    .rest
                    .strip_prefix('?')
                    .unwrap_or_default()
                    .chars()
                    .take_while(|c| c.is_ascii_alphabetic() || *c == '-');
                let flags: String = flags.collect();
                self.ignores_case |= flags.contains('i');
                // RE2 has no flags for comments, for bytes and for CRLF. The parser refuses the
                // flag `!`.
                self.out.push_str(if flags.contains(['x', 'u', 'R']) { "(?!" } else { "(" });
            }
            c => self.out.push(c),
        }
    }

    fn class(&mut self) {
        let begin = self.out.len();
        let wide_before = self.wide_classes;
        self.out.push('[');
        self.copy(usize::from(self.rest.starts_with('^')));
        let mut is_first = true;
        while let Some(c) = self.take() {
            if c == ']' && !is_first {
                self.out.push(']');
                break;
            }
            is_first = false;
            if c == '['
                && let Some(end) = self.rest.strip_prefix(':').and_then(|name| name.find(":]"))
            {
                self.out.push('[');
                self.copy(end + ":".len() + ":]".len());
            } else if !self.class_member(c)
                && self.rest.starts_with('-')
                && !self.rest.starts_with("-]")
            {
                self.copy(1);
                self.take().map(|end| self.class_member(end));
            }
        }

        let class = &self.out[begin + 1..];
        let reaches_far =
            class.split('-').skip(1).any(|end| end.starts_with(|c: char| c > NEAR_MAX));
        self.classes += 1;
        let is_wide = reaches_far
            || ["-\\x{", "-\\u", "-\\U", "[^", "[:^"].iter().any(|wide| class.contains(wide));
        self.wide_classes += usize::from(is_wide || self.wide_classes > wide_before);
    }

    /// Writes one member of a class. Returns whether it is a class itself, and so cannot begin a
    /// range.
    fn class_member(&mut self, c: char) -> bool {
        if c != '\\' {
            regex_syntax::escape_into(c.encode_utf8(&mut [0; 4]), &mut self.out);
            return false;
        }
        let escaped = self.take();
        self.escape(escaped);
        escaped.is_some_and(|c| "dDsSwWpP".contains(c))
    }

    fn escape(&mut self, escaped: Option<char>) {
        let class = match escaped {
            Some('d') => "[0-9]",
            Some('D') => "[^0-9]",
            Some('s') => "[\\t\\n\\f\\r ]",
            Some('S') => "[^\\t\\n\\f\\r ]",
            Some('w') => "[0-9A-Za-z_]",
            Some('W') => "[^0-9A-Za-z_]",
            Some('<') => "<",
            Some('>') => ">",
            Some(kind @ ('p' | 'P')) => return self.unicode_class(kind),
            // The parser refuses `\1`, but not as an octal number. In RE2 it would be a back
            // reference, which does not exist.
            Some('1'..='9') if !self.rest.starts_with(|c: char| c.is_digit(8)) => "\\k",
            other => {
                self.out.push('\\');
                self.out.extend(other);
                return self.copy(if other == Some('x') { self.braces() } else { 0 });
            }
        };
        self.out.push_str(class);
    }

    fn unicode_class(&mut self, kind: char) {
        self.unicode_classes += 1;
        self.wide_classes += 1;
        let is_negated = self.rest.starts_with("{^");
        self.out.push_str(if (kind == 'P') != is_negated { "\\P" } else { "\\p" });
        match self.braces() {
            0 => self.copy(self.rest.chars().next().map_or(0, char::len_utf8)),
            bytes => {
                self.out.push_str(&self.rest[..bytes].replacen("{^", "{", 1));
                self.rest = &self.rest[bytes..];
            }
        }
    }

    /// The length of the `{..}` that comes next, or 0.
    fn braces(&self) -> usize {
        self.rest.strip_prefix('{').and_then(|inner| inner.find('}')).map_or(0, |end| end + 2)
    }
}
