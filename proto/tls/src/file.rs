//! Loads certificate and key files, and explains how to fix files in the wrong format.
//!
//! Errors never quote a file's contents, or a path that might be a pasted key.

use std::fmt;
use std::fs::File;
use std::io::{ErrorKind, Read};
use std::path::Path;

use pem::Pem;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use x509_cert::der::{AnyRef, Decode};

/// The maximum file size. A system's whole CA bundle takes a few hundred KiB.
const BYTES_MAX: u64 = 16 << 20;

/// The remedy for a damaged file.
const COPY_AGAIN: &str = "copy the file again from where it was made";

/// The label of a key that has a password.
const ENCRYPTED: &str = "ENCRYPTED PRIVATE KEY";

/// PEM blocks that are often mistaken for a certificate or key, as `(label suffix, explanation)`.
const OTHER_BLOCKS: [(&str, &str); 7] = [
    ("OPENSSH PRIVATE KEY", "an SSH key; create a TLS key, for example with `qwer-q cert`"),
    ("PRIVATE KEY", "a private key; were the two files swapped?"),
    (
        "TRUSTED CERTIFICATE",
        "a certificate in OpenSSL's trusted format; convert it with `openssl x509 -in FILE -out \
         FILE.pem`",
    ),
    (
        "CERTIFICATE REQUEST",
        "a certificate signing request; use the certificate that the CA issued for it",
    ),
    ("CERTIFICATE", "a certificate; pass the key file with --tls-key"),
    (
        "PKCS7",
        "a bundle in PKCS #7; convert it with `openssl pkcs7 -print_certs -in FILE -out FILE.pem`",
    ),
    ("PUBLIC KEY", "a public key; use the certificate file and the private key file instead"),
];

/// A certificate or key file could not be used. The message names the file and the reason.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{name}: {reason}")]
pub struct FileError {
    name: String,
    reason: String,
}

impl FileError {
    pub(crate) fn new(path: &Path, reason: impl fmt::Display) -> FileError {
        FileError { name: path.display().to_string(), reason: reason.to_string() }
    }
}

/// Returns whether `path` looks like a file name, and so is safe to quote in an error message.
///
/// Users sometimes pass a secret instead of the path to it. A path counts as a file name if its
/// first component exists, or if it has an extension of up to five characters, such as `.pem`.
#[must_use]
pub fn is_file_name(path: &Path) -> bool {
    let is_short = |end: &std::ffi::OsStr| (1..=5).contains(&end.len());
    let first = path.ancestors().filter(|part| part.parent().is_some()).last();
    first.is_some_and(|first| first.symlink_metadata().is_ok())
        || path.extension().is_some_and(is_short)
}

/// Reads the certificates in a file. Fails if there are none.
pub(crate) fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, FileError> {
    let blocks = read(path, "certificate")?;
    let certificates = blocks
        .iter()
        .filter(|block| is_certificate(block))
        .map(|block| CertificateDer::from(block.contents().to_vec()));
    non_empty(certificates.collect(), "certificate (-----BEGIN CERTIFICATE-----)", &blocks)
        .map_err(|why| FileError::new(path, why))
}

/// Reads the private keys in a file. Fails if there are none.
pub(crate) fn keys(path: &Path) -> Result<Vec<PrivateKeyDer<'static>>, FileError> {
    let blocks = read(path, "private key")?;
    let keys: Vec<_> = blocks.iter().filter_map(key).collect();
    let has = |label: &str| keys.is_empty() && blocks.iter().any(|block| block.tag() == label);
    if has("DSA PRIVATE KEY") {
        return Err(FileError::new(path, "DSA keys are not supported; use ECDSA P-256, or RSA"));
    }
    if has(ENCRYPTED) {
        return Err(FileError::new(
            path,
            "its key has a password; remove it with `openssl pkey -in FILE -out FILE.key`",
        ));
    }
    non_empty(keys, "private key (-----BEGIN PRIVATE KEY-----)", &blocks)
        .map_err(|why| FileError::new(path, why))
}

fn is_certificate(block: &Pem) -> bool {
    matches!(block.tag(), "CERTIFICATE" | "X509 CERTIFICATE")
}

fn key(block: &Pem) -> Option<PrivateKeyDer<'static>> {
    let der = || block.contents().to_vec();
    match block.tag() {
        "PRIVATE KEY" => Some(PrivateKeyDer::Pkcs8(der().into())),
        "RSA PRIVATE KEY" => Some(PrivateKeyDer::Pkcs1(der().into())),
        "EC PRIVATE KEY" => Some(PrivateKeyDer::Sec1(der().into())),
        _ => None,
    }
}

/// Turns an empty result into an error that describes what the file contains instead.
fn non_empty<T>(found: Vec<T>, what: &str, blocks: &[Pem]) -> Result<Vec<T>, String> {
    if !found.is_empty() {
        return Ok(found);
    }
    let other = blocks
        .iter()
        .find_map(|block| OTHER_BLOCKS.iter().find(|(label, _)| block.tag().ends_with(label)));
    Err(match other {
        Some((_, instead)) => format!("it has no {what}, but {instead}"),
        None => format!("it has no {what}"),
    })
}

/// Reads the PEM blocks in a file. `what` names the expected content in errors.
fn read(path: &Path, what: &str) -> Result<Vec<Pem>, FileError> {
    let mut bytes = Vec::new();
    if let Err(error) =
        File::open(path).and_then(|file| file.take(BYTES_MAX + 1).read_to_end(&mut bytes))
    {
        if is_file_name(path) {
            let remedy = match error.kind() {
                ErrorKind::PermissionDenied => {
                    "; give the user that runs this process read access to the file and its folder"
                }
                _ => "",
            };
            return Err(FileError::new(path, format_args!("it cannot be read: {error}{remedy}")));
        }
        let reason = format!(
            "no file has the name that was given ({error}); give the name of a file, not the text \
             of the {what}"
        );
        return Err(FileError { name: format!("the file of the {what}"), reason });
    }

    if bytes.len() as u64 > BYTES_MAX {
        return Err(FileError::new(path, "it is too long to be a certificate or key file"));
    }
    if let Some(remedy) = conversion_command(&bytes) {
        return Err(FileError::new(
            path,
            format_args!("it is not PEM; convert it with `{remedy}`"),
        ));
    }

    let text = without_comments(bytes);
    let blocks = blocks(&text, what).map_err(|why| FileError::new(path, why))?;
    // In base64, `LS0t` is a run of dashes, and `MI`, `MH` or `MC` starts a certificate or key.
    match text.trim_start().as_bytes() {
        _ if !blocks.is_empty() => Ok(blocks),
        [b'L', b'S', b'0', b't', ..] => Err(FileError::new(
            path,
            "it is PEM in base64; decode it with `base64 -d FILE > FILE.pem`",
        )),
        [b'M', b'I' | b'H' | b'C', ..] => Err(FileError::new(
            path,
            "it has base64 without the lines -----BEGIN and -----END; copy those two lines too",
        )),
        _ => Ok(blocks),
    }
}

/// Removes `#` comment lines, and the invisible characters that copying adds. Each line ends with a
/// space, because `pem` takes an empty line for the end of headers.
fn without_comments(mut bytes: Vec<u8>) -> String {
    bytes.retain(u8::is_ascii);
    let text = String::from_utf8_lossy(&bytes);
    let is_code = |line: &&str| !line.trim_start().starts_with('#');
    let lines = text.split('\n').flat_map(|line| line.split('\r').filter(is_code).chain([" \n"]));
    lines.collect()
}

/// Parses each block by itself, because `pem::parse_many` skips incomplete ones. The errors of
/// `pem` are not shown, since they can quote a key. Damage matters only in a block whose label names
/// `what`.
fn blocks(text: &str, what: &str) -> Result<Vec<Pem>, String> {
    if text.contains("B\0E\0G\0I\0N") {
        return Err("it has text in UTF-16; save it as UTF-8".to_owned());
    }

    // The first and last dashes are easily lost in copying, so they are restored.
    let starts: Vec<usize> = text.match_indices("-BEGIN ").map(|(at, _)| at).collect();
    let mut blocks = Vec::new();
    for (number, &start) in starts.iter().enumerate() {
        let part = &text[start..starts.get(number + 1).copied().unwrap_or(text.len())];
        let is_wanted = part.split("--").next().is_some_and(|it| it.contains(&what.to_uppercase()));
        let parsed = pem::parse(format!("----{}----", part.trim_end())).ok();
        match parsed.map(|it| Pem::new(it.tag().trim(), it.contents())).filter(is_complete) {
            Some(block) => blocks.push(block),
            None if part.contains("Proc-Type:") => blocks.push(Pem::new(ENCRYPTED, [])),
            None if is_wanted => return Err(damaged(&text[..start], part)),
            None => {}
        }
    }

    if text.matches("--END ").count() > starts.len() {
        return Err(format!("it is damaged: a block has no line with -----BEGIN; {COPY_AGAIN}"));
    }
    Ok(blocks)
}

/// Explains why `block`, which follows the text `before`, cannot be read.
fn damaged(before: &str, block: &str) -> String {
    let line = before.matches('\n').count() + 1;
    let start = format!("it is damaged at line {line}: the block that begins there has");
    if block.contains("\\n") {
        format!("{start} a literal \\n; replace each with a line break")
    } else {
        format!("{start} missing or wrong characters, or no line with -----END; {COPY_AGAIN}")
    }
}

/// Whether a certificate or key has its declared length. Base64 stays valid if a line is lost.
fn is_complete(block: &Pem) -> bool {
    let is_used = is_certificate(block) || key(block).is_some();
    !is_used || AnyRef::from_der(block.contents()).is_ok()
}

/// Returns the command that converts a binary file to PEM, if the format is recognised.
fn conversion_command(bytes: &[u8]) -> Option<&'static str> {
    // A DER SEQUENCE, with its length in short or long form.
    let content = match *bytes {
        [0x30, length @ ..=0x7f, ref content @ ..] if usize::from(length) == content.len() => {
            content
        }
        [0x30, digits @ 0x80..=0x84, ref rest @ ..] => rest.get(usize::from(digits & 0x7f)..)?,
        // A Java keystore.
        [0xfe, 0xed, 0xfe, 0xed, ..] => {
            return Some(
                "keytool -importkeystore -srckeystore FILE -destkeystore FILE.p12 && openssl \
                 pkcs12 -in FILE.p12 -out FILE.pem -nodes",
            );
        }
        _ => return None,
    };
    Some(match *content {
        [0x02, 0x01, 0x03, ..] => "openssl pkcs12 -in FILE -out FILE.pem -nodes",
        [0x02, ..] => "openssl pkey -inform der -in FILE -out FILE.pem",
        [0x06, ..] => "openssl pkcs7 -inform der -print_certs -in FILE -out FILE.pem",
        _ => "openssl x509 -inform der -in FILE -out FILE.pem",
    })
}
