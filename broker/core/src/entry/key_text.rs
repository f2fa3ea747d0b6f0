//! [`KeyText`]: the text of an idempotency key, between its admission and its commit.

/// The longest text that needs no allocation. A UUID has 36 bytes.
const INLINE_BYTES: usize = 38;

/// The text of an idempotency key. Every message of a publish may have one, so a short text is
/// stored inline.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyText(Text);

#[derive(Debug, Clone, PartialEq, Eq)]
enum Text {
    Inline { len: u8, bytes: [u8; INLINE_BYTES] },
    Boxed(Box<str>),
}

impl KeyText {
    /// Returns the text.
    #[must_use]
    #[inline]
    #[expect(clippy::missing_panics_doc, reason = "the bytes are a copy of a string")]
    pub fn as_str(&self) -> &str {
        match &self.0 {
            Text::Inline { len, bytes } => {
                str::from_utf8(&bytes[..usize::from(*len)]).expect("they are a copy of a string")
            }
            Text::Boxed(text) => text,
        }
    }
}

impl From<&str> for KeyText {
    #[inline]
    fn from(text: &str) -> KeyText {
        let mut bytes = [0; INLINE_BYTES];
        match (bytes.get_mut(..text.len()), u8::try_from(text.len())) {
            (Some(start), Ok(len)) => {
                start.copy_from_slice(text.as_bytes());
                KeyText(Text::Inline { len, bytes })
            }
            _ => KeyText(Text::Boxed(text.into())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_of_any_length_is_kept() {
        for letters in 0..300 {
            let text = "k".repeat(letters) + "é\0";
            assert_eq!(KeyText::from(text.as_str()).as_str(), text);
        }
    }
}
