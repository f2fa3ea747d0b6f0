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

/// Reads the certificates in a file. Fails if there are none, or if some are in another format.
pub(crate) fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, FileError> {
    let blocks = read(path, "certificate")?;
    let foreign = blocks.iter().filter(|it| matches!(it.tag(), "TRUSTED CERTIFICATE" | "PKCS7"));
    if let Some(foreign) = describe(foreign) {
        return Err(FileError::new(path, format_args!("it has {foreign}")));
    }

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
    if keys.is_empty() && blocks.iter().any(|block| block.tag() == "DSA PRIVATE KEY") {
        return Err(FileError::new(path, "DSA keys are not supported; use ECDSA P-256, or RSA"));
    }
    if keys.is_empty() && blocks.iter().any(is_encrypted) {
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

fn is_encrypted(block: &Pem) -> bool {
    block.tag() == "ENCRYPTED PRIVATE KEY" || block.headers().get("Proc-Type").is_some()
}

fn key(block: &Pem) -> Option<PrivateKeyDer<'static>> {
    let der = || block.contents().to_vec();
    match block.tag() {
        _ if is_encrypted(block) => None,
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
    Err(match describe(blocks.iter()) {
        Some(instead) => format!("it has no {what}, but {instead}"),
        None => format!("it has no {what}"),
    })
}

/// Explains the first of these blocks that is in [`OTHER_BLOCKS`].
fn describe<'a>(mut blocks: impl Iterator<Item = &'a Pem>) -> Option<&'static str> {
    let other = |block: &Pem| OTHER_BLOCKS.iter().find(|(label, _)| block.tag().ends_with(label));
    blocks.find_map(other).map(|(_, explanation)| *explanation)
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
    blocks(&String::from_utf8_lossy(&bytes)).map_err(|why| FileError::new(path, why))
}

/// Parses all blocks outside `#` comments. The errors of `pem` are not shown, since they can quote
/// a key.
fn blocks(text: &str) -> Result<Vec<Pem>, &'static str> {
    if text.contains('\0') {
        return Err("it is not PEM text in UTF-8; save UTF-16 as UTF-8, and convert DER or \
            PKCS #12 with `openssl x509`, `openssl pkey` or `openssl pkcs12`");
    }

    let is_code = |line: &&str| !line.trim_start_matches(['\u{feff}', ' ', '\t']).starts_with('#');
    let text: String = text.split_inclusive('\n').filter(is_code).collect();
    // `pem` skips a block that lacks its first or last line.
    let count = text.matches("--BEGIN ").count().max(text.matches("--END ").count());
    match pem::parse_many(&text) {
        Ok(blocks) if blocks.len() == count && blocks.iter().all(is_complete) => Ok(blocks),
        _ => Err("it is damaged: a block has missing or wrong characters, or lacks its line with \
            -----BEGIN or -----END; copy the file again from where it was made"),
    }
}

/// Whether a certificate or key has its declared length. Base64 stays valid if a line is lost.
fn is_complete(block: &Pem) -> bool {
    let is_used = is_certificate(block) || key(block).is_some();
    !is_used || AnyRef::from_der(block.contents()).is_ok()
}
