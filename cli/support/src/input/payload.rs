//! Parsers for `--hex`, `--raw` and `--header`.
//!
//! JSON payloads are encoded with the queue's contract, in `broker/contract.rs`.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use qwerq_proto::size;

use super::text::MESSAGE_BYTES_MAX;
use crate::failure::Failure;

/// The bytes of one argument. This is a newtype because clap treats a `Vec` as a repeated argument.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Bytes(pub Vec<u8>);

/// Reads the file passed to `--raw` as raw bytes.
pub fn read_raw(path: &Path) -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    // Read one byte past the limit to detect an oversized file.
    let limit = MESSAGE_BYTES_MAX as u64 + 1;
    let read = File::open(path).and_then(|file| file.take(limit).read_to_end(&mut bytes));
    read.map_err(|error| Failure::failed(format!("cannot read {}: {error}", path.display())))?;
    if bytes.len() > MESSAGE_BYTES_MAX {
        let most = size::format(MESSAGE_BYTES_MAX as u64);
        return Err(Failure::failed(format!(
            "{} has more than {most}, the maximum message size",
            path.display()
        )));
    }
    Ok(bytes)
}

/// A value parser for `--hex`.
pub fn parse_hex(text: &str) -> Result<Bytes, String> {
    let digits: String = text.split_ascii_whitespace().collect();
    hex::decode(digits)
        .map(Bytes)
        .map_err(|error| format!("{error}; write each byte as two hexadecimal digits"))
}

/// A value parser for `--header`.
pub fn parse_header(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned())),
        _ => Err("write a header as NAME=VALUE".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hex_is_whole_bytes_and_may_be_empty() {
        assert_eq!(parse_hex(""), Ok(Bytes(vec![])));
        assert_eq!(parse_hex("0aFF"), Ok(Bytes(vec![0x0a, 0xff])));
        assert_eq!(parse_hex("0a 03 6f"), Ok(Bytes(vec![0x0a, 0x03, 0x6f])));
        for wrong in ["0", "0g", "0x0a", "ä"] {
            assert!(parse_hex(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_header_is_split_at_its_first_equals_sign() {
        assert_eq!(parse_header("a=b=c"), Ok(("a".into(), "b=c".into())));
        assert_eq!(parse_header("a="), Ok(("a".into(), String::new())));
        assert!(parse_header("a").is_err());
        assert!(parse_header("=b").is_err());
    }
}
