//! The naming styles that edition 2024 requires, unless `features.enforce_naming_style` is
//! `STYLE_LEGACY`.

/// How one kind of definition is named.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Style {
    /// Messages, enums, services and methods.
    Title,
    /// Packages, fields and oneofs.
    Lower,
    /// Values of enums.
    Upper,
}

impl Style {
    pub(crate) fn fits(self, name: &str) -> bool {
        let is_letter = match self {
            Style::Title | Style::Upper => u8::is_ascii_uppercase,
            Style::Lower => u8::is_ascii_lowercase,
        };
        let begins_with_letter = |word: &str| word.as_bytes().first().is_some_and(is_letter);
        let is_word = |word: &str| {
            word.bytes().all(|byte| is_letter(&byte) || byte.is_ascii_digit() || byte == b'.')
        };
        match self {
            Style::Title => {
                begins_with_letter(name) && name.bytes().all(|byte| byte.is_ascii_alphanumeric())
            }
            Style::Lower | Style::Upper => {
                name.split('_').all(|word| begins_with_letter(word) && is_word(word))
            }
        }
    }

    /// Describes the style for an error message.
    pub(crate) fn described(self) -> &'static str {
        match self {
            Style::Title => "TitleCase",
            Style::Lower => "lower_snake_case, with a letter after each `_`",
            Style::Upper => "UPPER_SNAKE_CASE, with a letter after each `_`",
        }
    }
}
