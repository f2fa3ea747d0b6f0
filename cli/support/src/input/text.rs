//! Reads text from files, stdin and arguments, within size limits and line by line.
//!
//! [`saved_text`] handles the encodings. Binary input (`--raw`, `--hex`) bypasses this module.

use std::io::{self, BufRead, BufReader, Read};

use qwerq_codegen::saved_text::{self, MARK};
use qwerq_proto::{FRAME_OVERHEAD_BYTES, MAX_FRAME_BYTES, size};

pub use qwerq_codegen::saved_text::read as file;

/// Maximum message size in bytes.
pub const MESSAGE_BYTES_MAX: usize = (MAX_FRAME_BYTES - FRAME_OVERHEAD_BYTES) as usize;

/// Maximum size of one message's JSON input in bytes. It exceeds the message limit because JSON is
/// larger than protobuf.
pub const JSON_BYTES_MAX: usize = 4 * MESSAGE_BYTES_MAX;

/// Size of the read buffer.
const CHUNK_BYTES: usize = 64 * 1024;

/// A value parser for text on the command line, such as `--body "$(cat order.json)"`.
pub fn argument(text: &str) -> Result<String, String> {
    Ok(strip_bom(text).to_owned())
}

/// Strips the byte order mark and surrounding newlines from a token.
pub fn token(text: &str) -> &str {
    strip_bom(text).trim_matches(['\r', '\n'])
}

fn strip_bom(text: &str) -> &str {
    text.trim_start_matches(MARK)
}

/// Reads all of `input` as text. Fails if it exceeds `bytes_max` bytes.
pub fn all(input: impl Read, bytes_max: usize) -> io::Result<String> {
    let mut bytes = Vec::new();
    let limit = u64::try_from(bytes_max).unwrap_or(u64::MAX).saturating_add(1);
    decoded(input)?.take(limit).read_to_end(&mut bytes)?;
    if bytes.len() > bytes_max {
        return Err(too_long(bytes_max));
    }
    Ok(saved_text::checked(bytes)?)
}

/// An iterator over lines, without line endings. An unreadable line yields an error, and iteration
/// continues.
pub struct Lines {
    input: io::Result<Box<dyn BufRead>>,
    bytes_max: usize,
    /// Whether EOF was reached. Reading a terminal again would wait for another Ctrl-D.
    is_eof: bool,
}

impl Lines {
    /// Creates a line reader. Lines longer than `bytes_max` are discarded and yield an error.
    pub fn new(input: impl Read + 'static, bytes_max: usize) -> Lines {
        Lines { input: decoded(input), bytes_max, is_eof: false }
    }

    /// Returns the bytes of the next line, or `None` at the end of the input.
    fn next_bytes(&mut self) -> io::Result<Option<Vec<u8>>> {
        let input = match &mut self.input {
            Ok(input) => input,
            Err(error) => return Err(io::Error::new(error.kind(), error.to_string())),
        };
        if self.is_eof {
            return Ok(None);
        }

        let mut line = Vec::new();
        let with_newline = (self.bytes_max as u64).saturating_add(1);
        input.take(with_newline).read_until(b'\n', &mut line)?;
        if line.pop_if(|last| *last == b'\n').is_some() {
            return Ok(Some(line));
        }
        if line.len() > self.bytes_max {
            input.skip_until(b'\n')?;
            return Err(too_long(self.bytes_max));
        }
        self.is_eof = true;
        Ok(Some(line).filter(|line| !line.is_empty()))
    }
}

impl Iterator for Lines {
    type Item = io::Result<String>;

    fn next(&mut self) -> Option<io::Result<String>> {
        let bytes = self.next_bytes().transpose()?;
        let line = bytes.and_then(|bytes| Ok(saved_text::checked(bytes)?));
        // Concatenated files can each have a byte order mark.
        Some(line.map(|line| strip_bom(line.strip_suffix('\r').unwrap_or(&line)).to_owned()))
    }
}

fn too_long(bytes_max: usize) -> io::Error {
    let most = size::format(u64::try_from(bytes_max).unwrap_or(u64::MAX));
    io::Error::new(
        io::ErrorKind::InvalidData,
        format!("it is longer than {most}, the maximum message size"),
    )
}

/// Buffers the input, and converts it to UTF-8.
fn decoded<'a>(input: impl Read + 'a) -> io::Result<Box<dyn BufRead + 'a>> {
    let mut input = BufReader::with_capacity(CHUNK_BYTES, input);
    // The decoder waits for three bytes. That would hold back a first line such as `1`, and make a
    // terminal ask for a second Ctrl-D.
    Ok(match input.fill_buf()?.first() {
        None => Box::new(io::empty()),
        Some(first) if first.is_ascii() => Box::new(input),
        Some(_) => Box::new(BufReader::new(saved_text::decoded(input))),
    })
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use super::*;

    fn utf16(text: &str, unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(unit).collect()
    }

    fn lines(bytes: Vec<u8>, bytes_max: usize) -> Vec<Option<String>> {
        Lines::new(Cursor::new(bytes), bytes_max).map(Result::ok).collect()
    }

    #[test]
    fn utf_8_and_utf_16_decode_to_the_same_text() {
        let text = "{\"id\": \"o-1\"}\r\nKäse 🧀\n";
        for (what, bytes) in [
            ("plain", text.as_bytes().to_vec()),
            ("with a mark", format!("\u{feff}{text}").into_bytes()),
            ("UTF-16 with a mark", utf16(&format!("\u{feff}{text}"), u16::to_le_bytes)),
            ("UTF-16, the other way round", utf16(&format!("\u{feff}{text}"), u16::to_be_bytes)),
        ] {
            assert_eq!(all(Cursor::new(bytes.clone()), 100).ok().as_deref(), Some(text), "{what}");
            assert_eq!(
                lines(bytes, 100),
                [Some("{\"id\": \"o-1\"}".to_owned()), Some("Käse 🧀".to_owned())],
                "{what}"
            );
        }
    }

    #[test]
    fn every_line_of_utf_16_without_a_mark_is_refused_with_the_cause() {
        for unit in [u16::to_le_bytes, u16::to_be_bytes] {
            for text in ["a\nb\n", "one\r\n\r\nKäse", "{}"] {
                let bytes = utf16(text, unit);
                let error = all(&bytes[..], 100).expect_err(text).to_string();
                assert!(error.contains("UTF-16 without a byte order mark"), "{error}");
                assert_eq!(lines(bytes, 100).into_iter().flatten().next(), None, "{text:?}");
            }
        }
    }

    #[test]
    fn boms_are_stripped_per_line_and_a_single_nul_is_not_utf_16() {
        assert_eq!(
            lines("\u{feff}a\n\u{feff}b".into(), 100),
            [Some("a".to_owned()), Some("b".to_owned())]
        );
        assert_eq!(lines(b"a\0b\n".to_vec(), 100), [Some("a\0b".to_owned())]);
        assert_eq!(
            (lines(vec![], 100), lines(b"a".to_vec(), 100)),
            (vec![], vec![Some("a".to_owned())])
        );
        assert_eq!(
            lines(b"\n\nb\n".to_vec(), 100),
            [Some(String::new()), Some(String::new()), Some("b".to_owned())]
        );
    }

    #[test]
    fn reading_continues_after_an_invalid_line() {
        assert_eq!(
            lines(b"one\n\xff\nthree\n12345678\nfive".to_vec(), 7),
            [Some("one".to_owned()), None, Some("three".to_owned()), None, Some("five".to_owned())]
        );
        let error = all(Cursor::new(b"a\nb\xe4".to_vec()), 100).expect_err("Latin-1").to_string();
        assert!(
            error.contains("0xe4 at position 2") && error.contains("save it as UTF-8"),
            "{error}"
        );
        assert!(all(Cursor::new(b"12345678".to_vec()), 7).is_err());
    }

    #[test]
    fn half_a_character_of_utf_16_becomes_the_replacement_character() {
        let units = |text: &str| text.encode_utf16().collect::<Vec<_>>();
        for (half, behind) in [(0xd83d, "ef"), (0xdc00, "ef"), (0xd83d, ""), (0xd83d, "🧀")] {
            let text = [units("\u{feff}a\nc"), vec![half], units(behind), units("\ng\n")].concat();
            let bytes: Vec<u8> = text.into_iter().flat_map(u16::to_le_bytes).collect();
            let expected = ["a".to_owned(), format!("c\u{fffd}{behind}"), "g".to_owned()];
            assert_eq!(lines(bytes, 100), expected.map(Some), "{half:x} {behind}");
        }
        let odd = [utf16("\u{feff}a\nb", u16::to_be_bytes), vec![0]].concat();
        assert_eq!(lines(odd, 100), [Some("a".to_owned()), Some("b\u{fffd}".to_owned())]);
    }

    /// Reports EOF only once, as a terminal does after Ctrl-D.
    struct Terminal(Vec<&'static [u8]>);

    impl Read for Terminal {
        fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
            assert!(!self.0.is_empty(), "it is asked again after its end");
            let typed = self.0.remove(0);
            out[..typed.len()].copy_from_slice(typed);
            Ok(typed.len())
        }
    }

    #[test]
    fn a_terminal_is_not_read_again_after_eof() {
        for typed in [vec![&b""[..]], vec![b"a", b""], vec![b"a\n", b""], vec![b"a\n", b"b", b""]] {
            let expected: Vec<u8> = typed.concat();
            let expected: Vec<String> =
                String::from_utf8(expected).expect("ASCII").lines().map(str::to_owned).collect();
            assert_eq!(
                Lines::new(Terminal(typed), 100)
                    .map(|line| line.expect("text"))
                    .collect::<Vec<_>>(),
                expected
            );
        }
        assert_eq!(all(Terminal(vec![b""]), 100).ok().as_deref(), Some(""));
    }

    #[test]
    fn a_short_first_line_is_returned_before_the_next_is_typed() {
        let first = Lines::new(Terminal(vec![b"1\n"]), 100).next();
        assert_eq!(first.and_then(Result::ok).as_deref(), Some("1"));
    }

    #[test]
    fn a_token_is_stripped_of_its_bom_and_newlines() {
        assert_eq!(token("\u{feff}s3cret\r\n"), "s3cret");
        assert_eq!(token(" s3cret "), " s3cret ");
    }
}
