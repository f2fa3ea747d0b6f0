//! A lenient PEM parser. Blocks may be concatenated, indented, on one line, or use a literal `\n`
//! for line breaks.
//!
//! Errors never quote the input, which may be a private key.

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

use crate::certificate::is_one_sequence;

/// Markers have five dashes, but some are easily lost in copying and pasting.
const BEGIN: &str = "-BEGIN ";

/// One dash is not enough here: the text between blocks can name a `BACK-END CA`.
const END: &str = "--END ";

/// JSON and shell escapes to undo. An escaped line break becomes `\r`, so that it does not affect
/// line numbers.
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

/// A PEM block.
pub(crate) struct Block {
    /// The label in the BEGIN line, such as `CERTIFICATE`.
    pub(crate) label: String,
    /// The 1-based line on which the block starts.
    line: usize,
    body: String,
}

impl Block {
    /// Whether this is a password-protected key, in PKCS #8 or the legacy format.
    pub(crate) fn is_encrypted(&self) -> bool {
        self.label.starts_with("ENCRYPTED") || self.body.contains("Proc-Type:")
    }

    /// Decodes the block to DER. The error is a message for the user.
    pub(crate) fn der(&self) -> Result<Vec<u8>, String> {
        let base64: String = self.body.split_ascii_whitespace().collect();
        // rustls exposes its base64 decoder only for complete PEM blocks.
        let plain = format!("-----BEGIN CERTIFICATE-----\n{base64}\n-----END CERTIFICATE-----\n");
        let der = CertificateDer::from_pem_slice(plain.as_bytes())
            .ok()
            .filter(|der| is_one_sequence(der));
        der.map(|der| der.to_vec()).ok_or_else(|| {
            damaged(self.line, "characters of the block that begins there are missing or wrong")
        })
    }
}

/// Normalises a file for parsing. Keeps only ASCII, so that the file's encoding does not matter,
/// undoes escapes, and removes `#` comment lines.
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

/// Splits the output of [`text`] into blocks. The error is a message for the user.
pub(crate) fn blocks(text: &str) -> Result<Vec<Block>, String> {
    let lines = |text: &str| text.matches('\n').count();
    let mut blocks = Vec::new();
    let mut line = 1;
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
            line += lines(inside);
            outside = rest;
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
