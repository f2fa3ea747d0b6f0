//! Text from outside in a form that people can be shown: no character of it moves a cursor, ends a
//! line or reorders what follows.
//!
//! It does not know where the text goes. The command line and the broker's log pass everything
//! through it (`cli/support/src/output/`). Whoever joins lines into one text passes each line
//! through it first, because afterwards nobody can tell whose line ends they are.

use std::borrow::Cow;

/// Whether a terminal, an editor or a compiler acts on `character` instead of showing it: C0, DEL,
/// C1, the separators of lines and paragraphs, and what [`is_invisible_control`] names.
#[must_use]
pub fn is_control(character: char) -> bool {
    character.is_control()
        || matches!(character, '\u{2028}' | '\u{2029}')
        || is_invisible_control(character)
}

/// Whether `character` is a control that takes no room: one with Unicode's property `Bidi_Control`,
/// or the byte order mark.
#[must_use]
pub fn is_invisible_control(character: char) -> bool {
    matches!(character, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{feff}')
}

/// `text` as one line, with each control written as JSON would: `\n`, `\u001b`. Backslashes stay,
/// so a second pass changes nothing.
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

/// The same for a text whose line ends and tabs are meant, such as a diff. The result has no line
/// end behind its last line.
#[must_use]
pub fn lines(text: &str) -> String {
    let with_tabs = |text: &str| text.split('\t').map(line).collect::<Vec<_>>().join("\t");
    text.lines().map(with_tabs).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn controls_are_spelled_out_and_all_else_stays() {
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
