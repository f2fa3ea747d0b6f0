//! The filter expression that a visitor entered, in `--where` syntax, and the broker's error for
//! it, if any.

use qwerq_proto::{ErrorCode, wire};

use super::frame::ErrorPage;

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
        let word = rest.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(rest.len());
        let (at, after) = rest.split_at(word.max(rest.chars().next().map_or(0, char::len_utf8)));
        Some((before.to_owned(), if at.is_empty() { " " } else { at }.to_owned(), after.to_owned()))
    }
}
