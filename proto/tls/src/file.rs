//! Loads certificate and key files, and explains how to fix files in the wrong format.
//!
//! Errors never quote a file's contents, or a path that might be a pasted key.

use std::fmt;
use std::fs::File;
use std::io::{ErrorKind, Read};
use std::path::Path;

use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use crate::pem::{self, Block};

/// The maximum file size. A system's whole CA bundle takes a few hundred KiB.
const BYTES_MAX: u64 = 16 << 20;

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
    let wanted = blocks
        .iter()
        .filter(|block| matches!(block.label.as_str(), "CERTIFICATE" | "X509 CERTIFICATE"));
    let certificates: Result<Vec<_>, _> =
        wanted.map(|block| block.der().map(CertificateDer::from)).collect();
    non_empty(certificates, "certificate (-----BEGIN CERTIFICATE-----)", &blocks)
        .map_err(|why| FileError::new(path, why))
}

/// Reads the private keys in a file. Fails if there are none.
pub(crate) fn keys(path: &Path) -> Result<Vec<PrivateKeyDer<'static>>, FileError> {
    let blocks = read(path, "private key")?;
    let plain = blocks.iter().filter(|block| !block.is_encrypted());
    let keys = plain.filter_map(|block| match block.label.as_str() {
        "PRIVATE KEY" => Some(block.der().map(|der| PrivateKeyDer::Pkcs8(der.into()))),
        "RSA PRIVATE KEY" => Some(block.der().map(|der| PrivateKeyDer::Pkcs1(der.into()))),
        "EC PRIVATE KEY" => Some(block.der().map(|der| PrivateKeyDer::Sec1(der.into()))),
        "DSA PRIVATE KEY" => {
            Some(Err("DSA keys are not supported; use ECDSA P-256, or RSA".to_owned()))
        }
        _ => None,
    });
    let keys: Result<Vec<_>, _> = keys.collect();
    if keys.as_ref().is_ok_and(Vec::is_empty) && blocks.iter().any(Block::is_encrypted) {
        return Err(FileError::new(
            path,
            "its key has a password; remove it with `openssl pkey -in FILE -out FILE.key`",
        ));
    }
    non_empty(keys, "private key (-----BEGIN PRIVATE KEY-----)", &blocks)
        .map_err(|why| FileError::new(path, why))
}

/// Turns an empty result into an error that describes what the file contains instead.
fn non_empty<T>(
    found: Result<Vec<T>, String>,
    what: &str,
    blocks: &[Block],
) -> Result<Vec<T>, String> {
    if !found.as_ref().is_ok_and(Vec::is_empty) {
        return found;
    }
    let other = blocks
        .iter()
        .find_map(|block| OTHER_BLOCKS.iter().find(|(label, _)| block.label.ends_with(label)));
    Err(match other {
        Some((_, instead)) => format!("it has no {what}, but {instead}"),
        None => format!("it has no {what}"),
    })
}

/// Reads the PEM blocks in a file. `what` names the expected content in errors.
fn read(path: &Path, what: &str) -> Result<Vec<Block>, FileError> {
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

    let text = pem::text(&bytes);
    let blocks = pem::blocks(&text).map_err(|why| FileError::new(path, why))?;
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
