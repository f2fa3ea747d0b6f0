//! Escapes untrusted text for display, so that it cannot move the cursor, break a line or reorder
//! other text.
//!
//! The CLI (`cli/support/src/output/`) and the broker's log escape all output this way. Escape
//! lines before joining them, because injected line breaks cannot be identified afterwards.

use std::borrow::Cow;

/// Whether a terminal, an editor or a compiler acts on `character` instead of showing it: C0, DEL,
/// C1, the separators of lines and paragraphs, and what [`is_invisible_control`] names.
#[must_use]
pub fn is_control(character: char) -> bool {
    character.is_control()
        || matches!(character, '\u{2028}' | '\u{2029}')
        || is_invisible_control(character)
}

/// Returns whether `character` is a zero-width control: a Unicode `Bidi_Control` or the byte order
/// mark.
#[must_use]
pub fn is_invisible_control(character: char) -> bool {
    matches!(character, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{feff}')
}

/// Escapes control characters as JSON does (`\n`, `\u001b`), producing one line. Backslashes are
/// unchanged, so escaping is idempotent.
#[must_use]
pub fn line(text: &str) -> Cow<'_, str> {
    if !text.contains(is_control) {
        return Cow::Borrowed(text);
    }
    let mut line = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '\n' | '\r' | '\t' => line.extend(character.escape_default()),
            _ if is_control(character) => {
                line.push_str(&format!("\\u{:04x}", u32::from(character)))
            }
            _ => line.push(character),
        }
    }
    Cow::Owned(line)
}

/// Like [`line()`], but preserves line breaks and tabs, as in a diff. The result has no trailing
/// newline.
#[must_use]
pub fn lines(text: &str) -> String {
    let with_tabs = |text: &str| text.split('\t').map(line).collect::<Vec<_>>().join("\t");
    text.lines().map(with_tabs).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_control_characters_are_escaped() {
        for (text, shown) in [
            ("a\u{1b}[2J\r\n\tb\0", r"a\u001b[2J\r\n\tb\u0000"),
            ("\u{7f}\u{85}\u{9b}\u{2028}\u{2029}", r"\u007f\u0085\u009b\u2028\u2029"),
            ("\u{61c}\u{200f}\u{202e}\u{2066}\u{feff}", r"\u061c\u200f\u202e\u2066\ufeff"),
            ("C:\\Käse\u{3000}注文 שלום 👩\u{200d}🍳", "C:\\Käse\u{3000}注文 שלום 👩\u{200d}🍳"),
        ] {
            assert_eq!(line(text), shown);
            assert_eq!(line(shown), shown);
        }
        assert_eq!(lines("a\r\n\tb\rc\u{7}\n"), "a\n\tb\\rc\\u0007");
    }
}
