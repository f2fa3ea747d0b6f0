//! The blocks of a PEM file, in whatever form they have arrived: joined, indented, in one line, or
//! with `\n` for line ends.
//!
//! It knows no file and no kind of block. No error quotes the text, which may be a key. Read on in
//! `file.rs`.

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

use crate::certificate::is_one_sequence;

/// Markers have five dashes. Whoever copies one with the mouse can lose some.
const BEGIN: &str = "-BEGIN ";

/// One dash is not enough here: the text between blocks can name a `BACK-END CA`.
const END: &str = "--END ";

/// What JSON and shells make of the characters of PEM. An escaped line end becomes `\r`, which does
/// not count as a line of the file.
const ESCAPES: [(&str, &str); 8] = [
    ("\\\\", "\\"),
    ("\\n", "\r"),
    ("\\r", "\r"),
    ("\\t", " "),
    ("\\/", "/"),
    ("\\u002B", "+"),
    ("\\u002b", "+"),
    ("\\u003d", "="),
];

/// One block.
pub(crate) struct Block {
    /// What it says that it is, such as `CERTIFICATE`.
    pub(crate) label: String,
    /// The line of the file in which it begins, from 1.
    line: usize,
    body: String,
}

impl Block {
    /// Whether it is a key that needs a password, in the form of PKCS #8 or in the older one.
    pub(crate) fn is_encrypted(&self) -> bool {
        self.label.starts_with("ENCRYPTED") || self.body.contains("Proc-Type:")
    }

    /// Its bytes; the error is a sentence about the file.
    pub(crate) fn der(&self) -> Result<Vec<u8>, String> {
        let base64: String = self.body.split_ascii_whitespace().collect();
        // rustls has a decoder of base64, and offers it only for whole blocks.
        let plain = format!("-----BEGIN CERTIFICATE-----\n{base64}\n-----END CERTIFICATE-----\n");
        let der = CertificateDer::from_pem_slice(plain.as_bytes())
            .ok()
            .filter(|der| is_one_sequence(der));
        der.map(|der| der.to_vec()).ok_or_else(|| {
            damaged(self.line, "characters of the block that begins there are missing or wrong")
        })
    }
}

/// The text of a file. The blocks are ASCII whatever the file was saved as, and only they count.
/// Lines that begin with `#` are comments.
pub(crate) fn text(bytes: &[u8]) -> String {
    let ascii: String = bytes
        .iter()
        .filter(|byte| byte.is_ascii() && **byte != 0)
        .map(|byte| char::from(*byte))
        .collect();
    let is_code = |line: &&str| !line.trim_start().starts_with('#');
    let plain =
        ESCAPES.iter().fold(ascii, |text, (escape, character)| text.replace(escape, character));
    let lines = plain
        .split('\n')
        .map(|line| line.split('\r').filter(is_code).collect::<Vec<_>>().join(" "));
    lines.collect::<Vec<_>>().join("\n")
}

/// All blocks of a [`text`]; the error is a sentence about the file.
pub(crate) fn blocks(text: &str) -> Result<Vec<Block>, String> {
    let lines = |text: &str| text.matches('\n').count();
    let (mut blocks, mut line) = (Vec::new(), 1);
    for (number, part) in text.split(BEGIN).enumerate() {
        let mut outside = part;
        if number > 0 {
            let (inside, rest) = part
                .split_once(END)
                .ok_or_else(|| damaged(line, "the block that begins there has no line with END"))?;
            let (label, body) = inside.split_at(inside.find(['-', '\n']).unwrap_or(inside.len()));
            blocks.push(Block {
                label: label.trim().to_owned(),
                line,
                body: body.trim_matches('-').to_owned(),
            });
            (line, outside) = (line + lines(inside), rest);
        }
        if let Some((before, _)) = outside.split_once(END) {
            return Err(damaged(
                line + lines(before),
                "the block that ends there has no line with BEGIN",
            ));
        }
        line += lines(outside);
    }
    Ok(blocks)
}

fn damaged(line: usize, how: &str) -> String {
    format!("it is damaged at line {line}: {how}; copy the file again from where it was made")
}
