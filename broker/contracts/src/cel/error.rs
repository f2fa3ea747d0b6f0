//! Compile errors of expressions, with position and suggestion.

use std::fmt;

/// Why an expression does not compile. Its texts are short, and have no control characters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExpressionError {
    /// What is wrong.
    pub message: String,
    /// The line in the expression, starting at 1.
    pub line: u32,
    /// The column in characters, starting at 1.
    pub column: u32,
    /// What to write instead, such as ``did you mean `total_cents`?``
    pub suggestion: Option<String>,
}

impl fmt::Display for ExpressionError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (line {}, column {})", self.message, self.line, self.column)?;
        if let Some(suggestion) = &self.suggestion {
            write!(f, "; {suggestion}")?;
        }
        Ok(())
    }
}

impl std::error::Error for ExpressionError {}

/// A compile error at a byte offset of the source text.
#[derive(Debug)]
pub(super) struct Diagnostic {
    at: usize,
    message: String,
    suggestion: Option<String>,
}

pub(super) type Compiled<T> = Result<T, Box<Diagnostic>>;

pub(super) fn diagnostic(at: usize, message: impl Into<String>) -> Box<Diagnostic> {
    Box::new(Diagnostic { at, message: message.into(), suggestion: None })
}

impl Diagnostic {
    pub(super) fn suggest(self: Box<Self>, suggestion: impl Into<String>) -> Box<Diagnostic> {
        self.maybe_suggest(Some(suggestion.into()))
    }

    pub(super) fn maybe_suggest(
        mut self: Box<Self>,
        suggestion: Option<String>,
    ) -> Box<Diagnostic> {
        self.suggestion = suggestion;
        self
    }

    pub(super) fn placed(self, text: &str) -> ExpressionError {
        const CHARS_MAX: usize = 400;
        let before = &text[..text.floor_char_boundary(self.at)];
        let from_one = |count: usize| u32::try_from(count + 1).unwrap_or(u32::MAX);
        ExpressionError {
            message: printable(&self.message, CHARS_MAX),
            line: from_one(before.matches('\n').count()),
            column: from_one(before.chars().rev().take_while(|c| *c != '\n').count()),
            suggestion: self.suggestion.map(|suggestion| printable(&suggestion, CHARS_MAX)),
        }
    }
}

/// Sanitizes a client's text for an error: truncates it to `chars_max` characters, and escapes
/// control characters.
pub(crate) fn printable(text: &str, chars_max: usize) -> String {
    let mut shown = String::new();
    for (count, c) in text.chars().enumerate() {
        match c {
            _ if count == chars_max => return shown + "…",
            // The ranges are Unicode's line separators and bidirectional controls.
            c if c.is_control()
                || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}') =>
            {
                shown.extend(c.escape_default())
            }
            c => shown.push(c),
        }
    }
    shown
}
