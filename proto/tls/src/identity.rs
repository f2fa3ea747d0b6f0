//! The certificate chain and private key that a broker presents to clients and to other nodes.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::ParsedCertificate;
use rustls::sign::{CertifiedKey, SigningKey};
use rustls::{Error, InconsistentKeys, ServerConfig};

use crate::admission::AnyClientCertificate;
use crate::certificate::{Facts, day};
use crate::file::{self, FileError};
use crate::provider;
use crate::refusal::flaw;
use crate::validity::{Lapse, chain_expiry};

/// A certificate chain and its matching private key.
#[derive(Debug)]
pub struct Identity {
    path: PathBuf,
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
    /// Details of the leaf certificate, or `None` if they could not be parsed.
    pub facts: Option<Facts>,
}

impl Identity {
    /// Loads a certificate chain and private key from PEM files. Both paths may name the same file.
    /// Requires the `keys` feature.
    ///
    /// # Errors
    /// Fails if a file is unreadable or malformed, or if the key is unsupported or matches no
    /// certificate.
    pub fn read(certificate: &Path, key: &Path) -> Result<Identity, FileError> {
        let mut chain = file::certificates(certificate)?;
        let mut keys = file::keys(key)?;
        let load = |(at, private): (usize, &PrivateKeyDer<'static>)| {
            Some((at, provider().key_provider.load_private_key(private.clone_key()).ok()?))
        };
        let signing: Vec<_> = keys.iter().enumerate().filter_map(load).collect();
        if signing.is_empty() {
            return Err(FileError::new(
                key,
                "a key of this kind or length is not supported; use ECDSA P-256, or RSA with at \
                 least 2048 bits",
            ));
        }

        // Move the certificate that matches the key to the front. Prefer a valid one, because a
        // renewed certificate may have been appended to the old one.
        let pairs = (0..chain.len()).filter_map(|own| {
            Some((own, signing.iter().find(|(_, key)| matches_key(&chain[own], key))?.0))
        });
        let best = pairs.min_by_key(|(own, _)| {
            Lapse::of(&chain[*own], &[], SystemTime::now()).map(|lapse| lapse.severity())
        });
        let (own, private) = best.ok_or_else(|| match unreadable(&chain) {
            Some((reason, remedy)) => {
                FileError::new(certificate, format_args!("a certificate in it {reason}; {remedy}"))
            }
            None => FileError::new(
                key,
                format_args!("it is not the key of the certificate in {}", certificate.display()),
            ),
        })?;
        chain[..=own].rotate_right(1);
        Ok(Identity {
            path: certificate.to_owned(),
            facts: Facts::of(&chain[0]),
            chain,
            key: keys.swap_remove(private),
        })
    }

    /// Builds a server configuration for TLS 1.2 and 1.3.
    ///
    /// If `asks` is true, the server requests a client certificate but does not verify it. Check it
    /// after the handshake with [`Admission`](crate::Admission).
    ///
    /// # Errors
    /// Fails if rustls rejects the certificate or key.
    pub fn server(&self, asks: bool) -> Result<Arc<ServerConfig>, FileError> {
        let config =
            ServerConfig::builder_with_provider(provider()).with_safe_default_protocol_versions();
        let config = config.map_err(|why| self.unusable(why))?;
        let config = if asks {
            config.with_client_cert_verifier(Arc::new(AnyClientCertificate))
        } else {
            config.with_no_client_auth()
        };
        config
            .with_single_cert(self.chain.clone(), self.key.clone_key())
            .map(Arc::new)
            .map_err(|why| self.unusable(why))
    }

    /// Creates an error that reports the certificate file as unusable for the given reason.
    #[must_use]
    pub fn unusable(&self, why: impl std::fmt::Display) -> FileError {
        FileError::new(&self.path, format_args!("it cannot be used: {why}"))
    }

    /// Returns the certificate chain, leaf first.
    #[must_use]
    pub fn chain(&self) -> &[CertificateDer<'static>] {
        &self.chain
    }

    /// Returns the certificate's expiry date as `YYYY-MM-DD` in UTC, if it could be parsed.
    #[must_use]
    pub fn valid_until(&self) -> Option<String> {
        self.facts.as_ref().map(|facts| day(facts.not_after))
    }

    /// Returns when the certificate or one of its intermediates expires, whichever is first. An
    /// intermediate does not count if the file also contains its replacement.
    #[must_use]
    pub fn chain_expiry(&self) -> Option<SystemTime> {
        let others = self.chain[1..].iter().filter_map(Facts::of).collect();
        Some(chain_expiry(self.facts.as_ref()?, others, SystemTime::now()))
    }

    /// Returns a [`Lapse`] if the certificate or an intermediate has expired or is not yet valid.
    #[must_use]
    pub fn lapse(&self) -> Option<Lapse> {
        Lapse::of(&self.chain[0], &self.chain[1..], SystemTime::now())
    }

    /// Returns the private key.
    #[must_use]
    pub fn key(&self) -> &PrivateKeyDer<'static> {
        &self.key
    }

    pub(crate) fn parts(&self) -> (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>) {
        (self.chain.clone(), self.key.clone_key())
    }
}

/// Whether the certificate matches the key. Assumes a match if rustls cannot compare them.
fn matches_key(certificate: &CertificateDer<'static>, key: &Arc<dyn SigningKey>) -> bool {
    let both = CertifiedKey::new(vec![certificate.clone()], Arc::clone(key)).keys_match();
    matches!(both, Ok(()) | Err(Error::InconsistentKeys(InconsistentKeys::Unknown)))
}

/// Returns the reason and remedy if rustls cannot parse a certificate in the chain. The root is
/// skipped, because it may use an old X.509 version.
fn unreadable(chain: &[CertificateDer<'static>]) -> Option<(String, String)> {
    let is_root = |one: &&CertificateDer<'static>| {
        chain.len() > 1 && Facts::of(one).is_some_and(|facts| facts.is_self_signed())
    };
    chain.iter().filter(|one| !is_root(one)).find_map(|one| {
        match ParsedCertificate::try_from(one) {
            Err(Error::InvalidCertificate(error)) => Some(flaw(&error)),
            _ => None,
        }
    })
}
