//! Hides the secrets of one payload in a text about it, such as the error of its handler.
//!
//! It looks only for the payload's own values. If it cannot tell how one of them is written, it
//! hides the whole text.

use qwerq_proto::mask::MASK;
use qwerq_proto::stack;

use super::Masked;
use super::payload::{CONTAINED_BYTES_MIN, SECRET_BYTES_MAX};

/// A text that has this much of a secret's beginning, but not the rest, was probably shortened.
const BEGINNING_BYTES: usize = 8;

impl Masked {
    /// Replaces the hidden values in `text` with [`MASK`].
    pub fn hide_in(&self, text: &mut String) {
        if !text.is_empty() {
            *text = self.without_secrets(text).unwrap_or_else(|| MASK.to_owned());
        }
    }

    /// Returns `None` if a secret may be in `text` in another form than its own.
    fn without_secrets(&self, text: &str) -> Option<String> {
        if self.has_unknown_secrets || self.has_varying_text {
            return None;
        }

        let has_escapes = text.contains('\\');
        let is_shortened = stack::is_shortened(text);
        let mut is_secret = vec![false; text.len()];
        for secret in &self.secrets {
            if text == secret || (has_escapes && !secret.bytes().all(is_never_escaped)) {
                return None;
            }
            // The omitted lines may have the beginning of a secret that has several.
            if is_shortened && (secret.contains('\n') || secret.len() >= SECRET_BYTES_MAX) {
                return None;
            }
            if secret.len() < CONTAINED_BYTES_MIN {
                continue;
            }
            let beginning = &secret[..secret.ceil_char_boundary(BEGINNING_BYTES)];
            for (at, _) in text.match_indices(beginning) {
                let is_whole = secret.len() < SECRET_BYTES_MAX && text[at..].starts_with(secret);
                if is_whole {
                    is_secret[at..at + secret.len()].fill(true);
                } else if !is_secret[at] {
                    return None;
                }
            }
        }

        let mut shown = String::with_capacity(text.len());
        for (at, character) in text.char_indices() {
            if !is_secret[at] {
                shown.push(character);
            } else if at == 0 || !is_secret[at - 1] {
                shown.push_str(MASK);
            }
        }
        Some(shown)
    }
}

/// Whether the usual formats for strings, such as JSON and protobuf's text, write this byte as it is.
fn is_never_escaped(byte: u8) -> bool {
    matches!(byte, b' '..=b'~') && !b"\"'\\<>&".contains(&byte)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hidden(secrets: &[&str], text: &str) -> String {
        let mut masked = Masked::default();
        masked.secrets = secrets.iter().map(|secret| (*secret).to_owned()).collect();
        let mut text = text.to_owned();
        masked.hide_in(&mut text);
        text
    }

    #[test]
    fn each_value_is_replaced_and_the_rest_stays() {
        assert_eq!(hidden(&["4711", "José"], "José: 4711, 4711"), "[masked]: [masked], [masked]");
        assert_eq!(hidden(&["abcd", "cdef"], "(abcdef)"), "([masked])");
        assert_eq!(hidden(&["4711"], "at C:\\bill.py"), "at C:\\bill.py");
        assert_eq!(hidden(&["4711"], ""), "");
    }

    #[test]
    fn a_shortened_stack_shows_no_later_lines_of_a_secret() {
        let key = format!("{}last line of the key", "a line of the key\n".repeat(20));
        let whole = format!("{}{key}\nat 4711", "at bill\n".repeat(100));
        let short = stack::shortened(&whole, 300);
        assert!(short.contains("last line of the key"), "{short}");
        assert_eq!(hidden(&[&format!("BEGIN KEY\n{key}")], &short), MASK);
        assert!(hidden(&["4711"], &short).ends_with("\nat [masked]"));
    }

    #[test]
    fn a_short_value_hides_only_an_equal_text() {
        assert_eq!(hidden(&["42"], "line 42"), "line 42");
        assert_eq!(hidden(&["42"], "42"), MASK);
    }

    #[test]
    fn a_text_that_may_have_a_value_in_another_form_is_hidden_as_a_whole() {
        assert_eq!(hidden(&["José"], "name: \"Jos\\303\\251\""), MASK);
        assert_eq!(hidden(&["heron-503377-plover"], "bad code 'heron-50...ver'"), MASK);
        let start = "k".repeat(SECRET_BYTES_MAX);
        assert_eq!(hidden(&[&start], &format!("bad key {start}rest")), MASK);
    }
}
