//! Decodes text from files, stdin and arguments into UTF-8 without a byte order mark (BOM).
//!
//! Notepad and Excel write a BOM, and Windows PowerShell writes UTF-16. Binary input (`--raw`,
//! `--hex`) bypasses this module.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor, Read};
use std::path::Path;

use qwerq_proto::{FRAME_OVERHEAD_BYTES, MAX_FRAME_BYTES, size};

/// The byte order mark.
const BOM: char = '\u{feff}';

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
    text.trim_start_matches(BOM)
}

/// Reads a text file and converts it to UTF-8.
pub fn file(path: &Path) -> io::Result<String> {
    all(File::open(path)?, usize::MAX)
}

/// Reads all of `input` as text. Fails if it exceeds `bytes_max` bytes.
pub fn all(input: impl Read, bytes_max: usize) -> io::Result<String> {
    let mut bytes = Vec::new();
    let limit = u64::try_from(bytes_max).unwrap_or(u64::MAX).saturating_add(1);
    decoded(input)?.take(limit).read_to_end(&mut bytes)?;
    if bytes.len() > bytes_max {
        return Err(too_long(bytes_max));
    }
    utf8(bytes)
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
        let mut length = 0;
        loop {
            let available = match input.fill_buf() {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                available => available?,
            };
            let end = available.iter().position(|byte| *byte == b'\n');
            let part = &available[..end.unwrap_or(available.len())];
            let is_end = available.is_empty() || end.is_some();
            let used = end.map_or(available.len(), |end| end + 1);
            self.is_eof = available.is_empty();
            let is_last = self.is_eof && length == 0;
            length += part.len();
            if length <= self.bytes_max {
                line.extend_from_slice(part);
            } else {
                line = Vec::new();
            }

            input.consume(used);
            match is_end {
                _ if is_last => return Ok(None),
                true if length > self.bytes_max => return Err(too_long(self.bytes_max)),
                true => return Ok(Some(line)),
                false => {}
            }
        }
    }
}

impl Iterator for Lines {
    type Item = io::Result<String>;

    fn next(&mut self) -> Option<io::Result<String>> {
        let line = self.next_bytes().and_then(|line| line.map(utf8).transpose()).transpose()?;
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

fn utf8(bytes: Vec<u8>) -> io::Result<String> {
    let text = String::from_utf8(bytes).map_err(|error| {
        let (before, rest) = error.as_bytes().split_at(error.utf8_error().valid_up_to());
        let at = before.iter().rev().take_while(|byte| **byte != b'\n').count() + 1;
        let why = match rest {
            [0xed, 0xa0..=0xbf, ..] => {
                format!(
                    "a character is incomplete at position {at} of its line, where a program \
                    has cut the text; correct it there"
                )
            }
            _ => format!(
                "it is not UTF-8 (byte {:#04x} at position {at} of its line); save it as \
                UTF-8",
                rest[0]
            ),
        };
        io::Error::new(io::ErrorKind::InvalidData, why)
    })?;
    Ok(if text.starts_with(BOM) { strip_bom(&text).to_owned() } else { text })
}

/// Converts the input to UTF-8. Detects the encoding from the first bytes, without waiting for more
/// than the shortest possible line.
fn decoded<'a>(mut input: impl Read + 'a) -> io::Result<Box<dyn BufRead + 'a>> {
    let mut start = Vec::new();
    let mut is_eof = input.by_ref().take(2).read_to_end(&mut start)? < 2;
    if matches!(start[..], [0, 1..=255] | [1..=255, 0]) {
        // Without a BOM, UTF-16 text in Latin letters is recognised by its zero bytes (RFC 4627,
        // section 3).
        is_eof = input.by_ref().take(2).read_to_end(&mut start)? < 2;
    }

    let (order, mark) = match start[..] {
        [0xff, 0xfe, ..] => (Some(Order::Little), 2),
        [0xfe, 0xff, ..] => (Some(Order::Big), 2),
        [1..=255, 0, 1..=255, 0] => (Some(Order::Little), 0),
        [0, 1..=255, 0, 1..=255] => (Some(Order::Big), 0),
        _ => (None, 0),
    };

    // Do not read from a terminal again after EOF.
    let rest = input.take(if is_eof { 0 } else { u64::MAX });
    let rest =
        BufReader::with_capacity(CHUNK_BYTES, Cursor::new(start.split_off(mark)).chain(rest));
    Ok(match order {
        Some(order) => {
            Box::new(BufReader::new(Utf16 { input: rest, order, next: None, ready: Vec::new() }))
        }
        None => Box::new(rest),
    })
}

#[derive(Debug, Clone, Copy)]
enum Order {
    Little,
    Big,
}

/// Transcodes UTF-16 to UTF-8. Invalid input becomes invalid UTF-8, so that only its line is
/// refused.
struct Utf16<R> {
    input: BufReader<R>,
    order: Order,
    /// The code unit that followed an unpaired surrogate, to be decoded next.
    next: Option<u16>,
    /// Bytes of a character that did not fit into the caller's buffer.
    ready: Vec<u8>,
}

impl<R: Read> Utf16<R> {
    /// Reads one code unit, or returns `None` at the end of the input.
    fn unit(&mut self) -> io::Result<Option<u16>> {
        let mut bytes = Vec::with_capacity(2);
        self.input.by_ref().take(2).read_to_end(&mut bytes)?;
        match (bytes[..].try_into(), self.order) {
            (Ok(bytes), Order::Little) => Ok(Some(u16::from_le_bytes(bytes))),
            (Ok(bytes), Order::Big) => Ok(Some(u16::from_be_bytes(bytes))),
            (Err(_), _) => {
                // The input ends with half a code unit.
                self.ready.extend(bytes.iter().map(|_| 0xff));
                Ok(None)
            }
        }
    }

    /// Decodes the next character into `ready`. Returns `false` at the end of the input.
    fn character(&mut self) -> io::Result<bool> {
        let Some(first) = self.next.take().map_or_else(|| self.unit(), |unit| Ok(Some(unit)))?
        else {
            return Ok(false);
        };
        let second = if (0xd800..0xdc00).contains(&first) { self.unit()? } else { None };
        match char::decode_utf16([Some(first), second].into_iter().flatten()).next() {
            Some(Ok(character)) => {
                self.ready.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes())
            }
            _ => {
                // Encode the unpaired surrogate as three bytes, which is invalid UTF-8.
                let [high, low] = first.to_be_bytes();
                self.ready.extend([0xed, 0x80 | (high & 0x0f) << 2 | low >> 6, 0x80 | low & 0x3f]);
                self.next = second;
            }
        }
        Ok(true)
    }
}

impl<R: Read> Read for Utf16<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        // Return what is available instead of blocking, because the next line may be typed later.
        while self.ready.len() < out.len()
            && (self.ready.is_empty() || self.input.buffer().len() >= 4)
        {
            if !self.character()? {
                break;
            }
        }
        let length = self.ready.len().min(out.len());
        out[..length].copy_from_slice(&self.ready[..length]);
        self.ready.drain(..length);
        Ok(length)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16(text: &str, order: Order) -> Vec<u8> {
        let bytes = |unit: u16| match order {
            Order::Little => unit.to_le_bytes(),
            Order::Big => unit.to_be_bytes(),
        };
        text.encode_utf16().flat_map(bytes).collect()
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
            ("UTF-16 with a mark", utf16(&format!("\u{feff}{text}"), Order::Little)),
            ("UTF-16, the other way round", utf16(&format!("\u{feff}{text}"), Order::Big)),
            ("UTF-16 without a mark", utf16(text, Order::Little)),
            ("the other way round without a mark", utf16(text, Order::Big)),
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
    fn an_unpaired_surrogate_invalidates_only_its_line() {
        let units = |text: &str| text.encode_utf16().collect::<Vec<_>>();
        for (half, behind) in [(0xd83d, "ef"), (0xdc00, "ef"), (0xd83d, ""), (0xd83d, "🧀")] {
            let text =
                [units("\u{feff}a\nb\nc"), vec![half], units(behind), units("\ng\n")].concat();
            let bytes: Vec<u8> = text.into_iter().flat_map(u16::to_le_bytes).collect();
            let expected = [Some("a".to_owned()), Some("b".to_owned()), None, Some("g".to_owned())];
            assert_eq!(lines(bytes.clone(), 100), expected, "{half:x} {behind}");
            let error = all(Cursor::new(bytes), 100).expect_err("half a character").to_string();
            assert!(error.contains("a character is incomplete at position 2"), "{error}");
        }
        let odd = [utf16("\u{feff}a\nb", Order::Big), vec![0]].concat();
        assert_eq!(lines(odd, 100), [Some("a".to_owned()), None]);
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
    fn a_token_is_stripped_of_its_bom_and_newlines() {
        assert_eq!(token("\u{feff}s3cret\r\n"), "s3cret");
        assert_eq!(token(" s3cret "), " s3cret ");
    }
}
