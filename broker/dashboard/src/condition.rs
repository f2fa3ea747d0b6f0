//! The filter expression that a visitor entered, in `--where` syntax, and the broker's error for
//! it, if any.

use qwerq_proto::{ErrorCode, wire};

use super::frame::ErrorPage;

/// Input that contains one of these is an expression, even if it has a mistake.
const SIGNS: [&str; 14] = [
    " == ",
    " != ",
    " < ",
    " <= ",
    " > ",
    " >= ",
    " in [",
    "has(",
    "size(",
    ".contains(",
    ".startsWith(",
    ".endsWith(",
    ".matches(",
    ".exists(",
];

/// Returns whether the input of a search box is meant as an expression rather than as text.
/// `compiles` is whether it is a valid filter for the queue's contract.
pub(super) fn is_expression(text: &str, compiles: bool) -> bool {
    // A single word, such as `true` or the name of a flag, is more likely to be sought as text.
    let is_word = text.chars().all(is_name_character);
    compiles && !is_word || SIGNS.iter().any(|sign| text.contains(sign)) || begins_comparison(text)
}

/// Returns whether the text begins like `total>100`. Base64 (`YWRh==`), a URL's parameter (`id=7`)
/// and a name in angle brackets (`Ada <ada@example.com>`) do not.
fn begins_comparison(text: &str) -> bool {
    let text = text.trim_start_matches(['!', '(', ' ']);
    let after_field = text.trim_start_matches(|c| is_name_character(c) || ".[]\"'".contains(c));
    if after_field.len() == text.len() {
        return false;
    }

    let rest = after_field.trim_start();
    let operand = rest.trim_start_matches(['=', '!', '<', '>', '&', '|']);
    let operator = &rest[..rest.len() - operand.len()];
    let operand = operand.trim_start();
    match operator {
        "==" | "===" | "!=" | "<=" | ">=" | "&&" | "||" => {
            !operand.trim_matches(['"', '\'']).is_empty()
        }
        "<" | ">" => !operand.is_empty() && !operand.ends_with('>'),
        "=" => operand.starts_with(['"', '\'']),
        _ => false,
    }
}

fn is_name_character(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

/// The view model of `mistake.html`.
pub(super) struct Condition {
    text: String,
    pub(super) mistake: Option<Mistake>,
}

pub(super) struct Mistake {
    pub(super) message: String,
    /// The expression split into the text before the error, the offending word, and the rest.
    pub(super) place: Option<(String, String, String)>,
}

impl Condition {
    pub(super) fn new(text: &str) -> Condition {
        Condition { text: text.trim().to_owned(), mistake: None }
    }

    /// Captures an error in the expression, so that the page shows it instead of results. Other
    /// errors are returned.
    pub(super) fn capture_error<T: Default>(
        &mut self,
        outcome: Result<T, ErrorPage>,
    ) -> Result<T, ErrorPage> {
        match outcome {
            Err(page)
                if matches!(
                    page.error.known_code(),
                    Some(ErrorCode::InvalidExpression | ErrorCode::ContractRequired)
                ) =>
            {
                self.mistake =
                    Some(Mistake { place: self.place(&page.error), message: page.error.message });
                Ok(T::default())
            }
            other => other,
        }
    }

    /// Locates an error in the expression. The input is a single line, so the column is enough.
    fn place(&self, error: &wire::Error) -> Option<(String, String, String)> {
        let column: usize = error.details.get("column")?.parse().ok()?;
        let start = self
            .text
            .char_indices()
            .nth(column.checked_sub(1)?)
            .map_or(self.text.len(), |(at, _)| at);
        let (before, rest) = self.text.split_at(start);
        let word = rest.find(|c| !is_name_character(c)).unwrap_or(rest.len());
        let (at, after) = rest.split_at(word.max(rest.chars().next().map_or(0, char::len_utf8)));
        Some((before.to_owned(), if at.is_empty() { " " } else { at }.to_owned(), after.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mistaken_expression_is_told_apart_from_text() {
        for text in [
            r#"custmer=="ada""#,
            r#"customer="ada""#,
            r#"customer=="ada"#,
            "totl>100",
            "!(totl<=5)",
            r#"lables["env"]!='prod'"#,
            r#"custmer.startsWith("a")"#,
            r#"state in ["PAID"]"#,
            "!has(cupon)",
            "paid&&shiped",
        ] {
            assert!(is_expression(text, false), "{text}");
        }
        for text in [
            "YWRh==",
            r#""YWRh==""#,
            "id=7",
            "A-57",
            "not in stock",
            "Ada <ada@example.com>",
            "<script>",
            "a->b",
            r#""customer": "ada""#,
        ] {
            assert!(!is_expression(text, false), "{text}");
        }
        assert!(is_expression("!paid", true) && !is_expression("paid", true));
    }
}
