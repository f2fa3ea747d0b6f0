//! Who somebody is: a certificate with its chain, and its key. A broker shows it to its clients, a
//! node to other nodes.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::ParsedCertificate;
use rustls::sign::{CertifiedKey, SigningKey};
use rustls::{Error, InconsistentKeys, ServerConfig};

use crate::admission::Asking;
use crate::certificate::{Facts, day};
use crate::file::{self, FileError};
use crate::provider;
use crate::refusal::flaw;
use crate::validity::Lapse;

/// A certificate and its key, which belong together.
#[derive(Debug)]
pub struct Identity {
    path: PathBuf,
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
    /// What is told of the certificate.
    pub facts: Option<Facts>,
}

impl Identity {
    /// Reads both from PEM files, which may be one file.
    ///
    /// # Errors
    /// When one cannot be read, or they do not belong together.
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
        // The key's own certificate goes first, wherever it stands in the file. A renewal may have
        // been appended to the old one.
        let pairs = (0..chain.len()).filter_map(|own| {
            Some((own, signing.iter().find(|(_, key)| is_for(&chain[own], key))?.0))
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

    /// How a server shows it, by TLS 1.2 and 1.3. `asks`: it asks those who connect for theirs,
    /// which [`Admission`](crate::Admission) checks.
    ///
    /// # Errors
    /// When rustls does not take the certificate.
    pub fn server(&self, asks: bool) -> Result<Arc<ServerConfig>, FileError> {
        let config =
            ServerConfig::builder_with_provider(provider()).with_safe_default_protocol_versions();
        let config = config.map_err(|why| self.unusable(why))?;
        let config = if asks {
            config.with_client_cert_verifier(Arc::new(Asking))
        } else {
            config.with_no_client_auth()
        };
        config
            .with_single_cert(self.chain.clone(), self.key.clone_key())
            .map(Arc::new)
            .map_err(|why| self.unusable(why))
    }

    /// The error that it cannot be used, which names its file.
    #[must_use]
    pub fn unusable(&self, why: impl std::fmt::Display) -> FileError {
        FileError::new(&self.path, format_args!("it cannot be used: {why}"))
    }

    /// The certificate, and those between it and its authority.
    #[must_use]
    pub fn chain(&self) -> &[CertificateDer<'static>] {
        &self.chain
    }

    /// The day on which the certificate expires.
    #[must_use]
    pub fn valid_until(&self) -> Option<String> {
        self.facts.as_ref().map(|facts| day(facts.not_after))
    }

    /// Why clients refuse the certificate for its dates at this moment, if they do.
    #[must_use]
    pub fn lapse(&self) -> Option<Lapse> {
        Lapse::of(&self.chain[0], &self.chain[1..], SystemTime::now())
    }

    /// The private key, to sign with it.
    #[must_use]
    pub fn key(&self) -> &PrivateKeyDer<'static> {
        &self.key
    }

    pub(crate) fn parts(&self) -> (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>) {
        (self.chain.clone(), self.key.clone_key())
    }
}

/// Whether a certificate is the one of that key. What rustls cannot compare is taken as it is.
fn is_for(certificate: &CertificateDer<'static>, key: &Arc<dyn SigningKey>) -> bool {
    let both = CertifiedKey::new(vec![certificate.clone()], Arc::clone(key)).keys_match();
    matches!(both, Ok(()) | Err(Error::InconsistentKeys(InconsistentKeys::Unknown)))
}

/// Why rustls cannot compare a certificate with a key, and the remedy. The root of a chain may be
/// as old as it likes: nobody reads it here.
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
