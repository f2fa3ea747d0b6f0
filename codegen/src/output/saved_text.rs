//! Normalizes generated text that Git or an editor has re-saved with other line endings, a byte
//! order mark, or UTF-16.

/// The byte order mark.
const MARK: char = '\u{feff}';

/// Returns the normalized text. UTF-16 keeps its byte order mark so that it never compares equal,
/// since compilers cannot read it.
pub(crate) fn plain(bytes: &[u8]) -> String {
    let text = match bytes {
        [0xff, 0xfe, ..] => utf16(bytes, u16::from_le_bytes),
        [0xfe, 0xff, ..] => utf16(bytes, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, text @ ..] => String::from_utf8_lossy(text).into_owned(),
        _ => String::from_utf8_lossy(bytes).into_owned(),
    };
    text.replace("\r\n", "\n")
}

/// Whether [`plain`] has found UTF-16.
pub(crate) fn is_utf16(text: &str) -> bool {
    text.starts_with(MARK)
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> String {
    let units = bytes.chunks_exact(2).map(|pair| unit([pair[0], pair[1]]));
    char::decode_utf16(units)
        .map(|character| character.unwrap_or(char::REPLACEMENT_CHARACTER))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn boms_and_crlf_compare_equal_but_utf16_does_not() {
        let utf16 = |unit: fn(u16) -> [u8; 2]| {
            "\u{feff}a\r\nä🧀".encode_utf16().flat_map(unit).collect::<Vec<u8>>()
        };
        for same in ["a\nä🧀", "a\r\nä🧀", "\u{feff}a\r\nä🧀"] {
            assert_eq!(plain(same.as_bytes()), "a\nä🧀", "{same:?}");
        }
        for bytes in [utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)] {
            assert_eq!(plain(&bytes), "\u{feff}a\nä🧀");
            assert!(is_utf16(&plain(&bytes)));
        }
    }
}
