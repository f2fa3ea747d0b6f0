//! Reads text as editors and shells save it: in UTF-8, or in UTF-16 with a byte order mark.
//!
//! Notepad and Excel write the mark, and Windows PowerShell writes UTF-16.

use std::io::{self, Read};
use std::{fs, path::Path};

use encoding_rs_io::DecodeReaderBytesBuilder;

/// The byte order mark.
pub const MARK: char = '\u{feff}';

/// The input is not text in a supported encoding.
#[derive(Debug, thiserror::Error)]
#[error("it is not UTF-8 ({}); save it as UTF-8", self.cause())]
pub struct NotUtf8 {
    /// The input before the offending byte.
    pub(crate) before: Vec<u8>,
    byte: u8,
}

impl NotUtf8 {
    pub(crate) fn cause(&self) -> String {
        if self.byte == 0 {
            return "it looks like UTF-16 without a byte order mark".to_owned();
        }
        let position = self.before.iter().rev().take_while(|byte| **byte != b'\n').count() + 1;
        format!("byte {:#04x} at position {position} of its line", self.byte)
    }
}

impl From<NotUtf8> for io::Error {
    fn from(error: NotUtf8) -> io::Error {
        io::Error::new(io::ErrorKind::InvalidData, error)
    }
}

/// Removes the byte order mark and converts UTF-16 to UTF-8, with U+FFFD for half a character.
/// Other input passes through, to be checked by [`checked`].
pub fn decoded(input: impl Read) -> impl Read {
    DecodeReaderBytesBuilder::new().utf8_passthru(true).strip_bom(true).build(input)
}

/// Converts the output of [`decoded`], or one line of it, to a string.
///
/// # Errors
/// Fails on invalid UTF-8, and on UTF-16 that had no byte order mark.
pub fn checked(bytes: Vec<u8>) -> Result<String, NotUtf8> {
    // Latin letters in UTF-16 are valid UTF-8, and would be published or used as a token.
    if matches!(bytes[..], [0, ..] | [_, 0] | [_, 0, _, 0, ..]) {
        return Err(NotUtf8 { before: Vec::new(), byte: 0 });
    }
    String::from_utf8(bytes).map_err(|error| {
        let (before, rest) = error.as_bytes().split_at(error.utf8_error().valid_up_to());
        NotUtf8 { before: before.to_vec(), byte: rest[0] }
    })
}

/// Reads a text file.
///
/// # Errors
/// Fails if the file cannot be read, or with [`NotUtf8`].
pub fn read(path: &Path) -> io::Result<String> {
    Ok(text(&fs::read(path)?)?)
}

/// Decodes the contents of a text file.
pub(crate) fn text(bytes: &[u8]) -> Result<String, NotUtf8> {
    checked(utf8(bytes))
}

/// Like [`text`], but replaces invalid bytes and folds CRLF.
pub(crate) fn plain(bytes: &[u8]) -> String {
    String::from_utf8_lossy(&utf8(bytes)).replace("\r\n", "\n")
}

/// Like [`plain`], for a generated file. Compilers read only UTF-8, so any other file starts with
/// [`MARK`], and never equals fresh output.
pub(crate) fn generated(bytes: &[u8]) -> String {
    let text = plain(bytes);
    if std::str::from_utf8(bytes).is_ok() { text } else { format!("{MARK}{text}") }
}

fn utf8(bytes: &[u8]) -> Vec<u8> {
    let mut converted = Vec::with_capacity(bytes.len());
    decoded(bytes).read_to_end(&mut converted).expect("reading a slice cannot fail");
    converted
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_files_compare_equal_with_boms_and_crlf_but_not_in_utf16() {
        for same in ["a\nä🧀", "a\r\nä🧀", "\u{feff}a\r\nä🧀"] {
            assert_eq!(generated(same.as_bytes()), "a\nä🧀", "{same:?}");
        }
        for unit in [u16::to_le_bytes, u16::to_be_bytes] {
            let utf16: Vec<u8> = "\u{feff}a\r\nä🧀".encode_utf16().flat_map(unit).collect();
            assert_eq!(plain(&utf16), "a\nä🧀");
            assert_eq!(generated(&utf16), "\u{feff}a\nä🧀");
        }
    }
}
