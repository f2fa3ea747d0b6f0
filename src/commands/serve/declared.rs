//! Parses the `[[token]]` tables of the settings file. They hold hashes instead of secrets, so the
//! file can be kept in git.
//!
//! An error names the line and the key. It quotes no value but a name or a queue, because people
//! write the secret here by mistake.

use qwerq_broker::token::{Declared, Right, parse_hash};
use qwerq_proto::wire::TokenRight;
use qwerq_text::timestamp;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

/// Returns the 1-based line number of a byte offset.
pub(super) fn line_at(text: &str, at: usize) -> usize {
    text.bytes().take(at).filter(|byte| *byte == b'\n').count() + 1
}

/// Parses the value of the key `token` in the file `text`. `settings` are the other keys that the
/// file may have.
///
/// # Errors
/// Returns a message with the line and the mistake.
pub(super) fn tokens(
    text: &str,
    value: &Spanned<DeValue<'_>>,
    settings: &[String],
) -> Result<Vec<Declared>, String> {
    let no_tables = || {
        let line = line_at(text, value.span().start);
        format!(
            "line {line}: `token` is for tables that begin with [[token]]; the key of the admin's \
             token is `auth_token`"
        )
    };
    let mut tokens: Vec<Declared> = Vec::new();
    for table in value.get_ref().as_array().ok_or_else(no_tables)? {
        let start = table.span().start;
        let table = table.get_ref().as_table().ok_or_else(no_tables)?;
        let name = table.get("name").and_then(|name| name.get_ref().as_str());
        let wrong = |(at, why): Mistake| {
            let token =
                name.map_or_else(|| "a [[token]]".to_owned(), |name| format!("the token `{name}`"));
            format!("line {}: {token}{why}", line_at(text, at))
        };
        let token = declared(start, table, settings)
            .map_err(|(at, why)| wrong((at, format!(": {why}"))))?;
        if tokens.iter().any(|other| other.name() == token.name()) {
            return Err(wrong((start, " is defined twice".to_owned())));
        }

        if let Some(other) = tokens.iter().find(|other| other.shares_secret(&token)) {
            return Err(wrong((
                start,
                format!(
                    " and `{}` have the same hash; each needs a secret of its own",
                    other.name()
                ),
            )));
        }
        tokens.push(token);
    }
    Ok(tokens)
}

/// A byte offset in the file, and a description of the mistake there.
type Mistake = (usize, String);

/// Reads the table that begins at the byte `start`.
fn declared(start: usize, table: &DeTable<'_>, settings: &[String]) -> Result<Declared, Mistake> {
    let mut name = None;
    let mut hash = None;
    let mut expires_at_ms = None;
    let mut rights = Vec::new();
    for (key, value) in table {
        let at: usize = key.span().start;
        let key: &str = key.get_ref();
        let value = value.get_ref();
        let wrong = |why: &str| (at, format!("`{key}` {why}"));
        match (key, Right::named(key)) {
            ("name", _) => {
                name = Some(value.as_str().ok_or_else(|| wrong("must be a quoted string"))?)
            }
            ("hash", _) => {
                let why = "its hash is not what `qwer-q token hash` prints: `sha256:` and 64 \
                    hexadecimal digits";
                hash =
                    Some(value.as_str().and_then(parse_hash).ok_or_else(|| (at, why.to_owned()))?);
            }
            ("expires", _) => {
                let time = value
                    .as_datetime()
                    .map(ToString::to_string)
                    .or_else(|| value.as_str().map(str::to_owned));
                let time = time.and_then(|time| timestamp::parse_ms(&time).ok());
                expires_at_ms = Some(time.ok_or_else(|| {
                    wrong("must be a date with a time and a zone, such as 2030-01-01T00:00:00Z")
                })?);
            }
            (_, Some(Right::Admin)) => {
                let is_admin = value
                    .as_bool()
                    .ok_or_else(|| wrong("must be true or false, without quotes"))?;
                rights.extend(is_admin.then_some((Right::Admin, "*")));
            }
            (_, Some(right)) => {
                let queues = queues(value).ok_or_else(|| {
                    wrong("must be a list of queues, such as [\"orders\", \"invoices.*\"]")
                })?;
                rights.extend(queues.into_iter().map(|queues| (right, queues)));
            }
            _ if settings.iter().any(|setting| setting == key) => {
                return Err(wrong("is a setting of the broker; move it above the first [[token]]"));
            }
            _ => {
                return Err(wrong(&format!(
                    "is not a valid token key; the keys are name, hash, expires, {}",
                    Right::ALL.map(Right::name).join(", ")
                )));
            }
        }
    }

    rights.sort_by_key(|(right, _)| Right::ALL.iter().position(|known| known == right));
    let rights = rights.into_iter().map(|(right, queues)| TokenRight {
        right: right.name().to_owned(),
        queues: queues.to_owned(),
    });
    let name = name.ok_or_else(|| (start, "it has no `name`".to_owned()))?;
    let hash =
        hash.ok_or_else(|| (start, "it has no `hash`; `qwer-q token hash` prints one".to_owned()))?;
    Declared::new(name.to_owned(), rights.collect(), hash, expires_at_ms)
        .map_err(|error| (start, error.message))
}

/// Parses a list of queues, or a single one.
fn queues<'a>(value: &'a DeValue<'_>) -> Option<Vec<&'a str>> {
    match value.as_array() {
        Some(list) => list.iter().map(|queue| queue.get_ref().as_str()).collect(),
        None => value.as_str().map(|queue| vec![queue]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Vec<Declared>, String> {
        let table = DeTable::parse(text).expect("TOML");
        tokens(text, table.get_ref().get("token").expect("a table"), &["port".to_owned()])
    }

    #[test]
    fn a_mistake_in_a_table_names_the_token_and_the_mistake() {
        let hash = format!("sha256:{}", "ab".repeat(32));
        let good = format!(
            "[[token]]\nname = 'ci'\nhash = '{hash}'\ncontract = ['*']\nexpires = \
             2030-01-01T00:00:00Z\n"
        );
        assert_eq!(read(&good).expect("a token")[0].name(), "ci");
        assert_eq!(
            read(
                &good
                    .replace("['*']", "'*'")
                    .replace("2030-01-01T00:00:00Z", "'2030-01-01T00:00:00Z'")
            ),
            read(&good)
        );
        for (text, says) in [
            (format!("{good}{good}"), "line 6: the token `ci` is defined twice"),
            (format!("{good}{}", good.replace("'ci'", "'cd'")), "`cd` and `ci` have the same hash"),
            (good.replace("'ci'", "'admin'"), "`admin` cannot be the name of a token"),
            (good.replace("ab", ""), "line 3: the token `ci`: its hash"),
            (good.replace("'*'", "'my orders'"), "`ci`: `my orders`"),
            (good.replace("contract = ['*']", ""), "`ci`: the token has no permissions"),
            (
                good.replace("contract", "read"),
                "line 4: the token `ci`: `read` is not a valid token key",
            ),
            (good.replace("['*']", "[1]"), "line 4: the token `ci`: `contract` must be a list"),
            (
                good.replace("T00:00:00Z", ""),
                "line 5: the token `ci`: `expires` must be a date with",
            ),
            (
                format!("{good}port = 1"),
                "line 6: the token `ci`: `port` is a setting of the broker",
            ),
            (good.replace("[[token]]", "[token]"), "line 1: `token` is for tables"),
            (good.replace("[[token]]\nname = 'ci'", "[[token]]"), "name"),
        ] {
            let error = read(&text).expect_err("a mistake");
            assert!(error.contains(says), "{says}: {error}");
        }
    }
}
