//! Whom somebody trusts who connects: the authorities of the system, or those of a file.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{
    WebPkiServerVerifier, verify_server_cert_signed_by_trust_anchor, verify_server_name,
};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
};

use crate::admission::Admission;
use crate::certificate::Facts;
use crate::client_provider::client_provider;
use crate::file::{self, FileError};
use crate::identity::Identity;
use crate::provider;
use crate::refusal::{CertificateRefused, SETTINGS};

/// Stands for the file where the system's authorities are used.
const SYSTEM: &str = "this system's authorities";

/// Certificates that are trusted.
#[derive(Debug, Clone)]
pub struct Trust {
    authorities: RootCertStore,
    /// Where they are from.
    source: PathBuf,
    /// Those of a file as they are. A broker may show one of them itself, although it is no
    /// authority's.
    given: Vec<CertificateDer<'static>>,
}

impl Trust {
    /// In the authorities that this system trusts. The variables `SSL_CERT_FILE` and `SSL_CERT_DIR`
    /// name others.
    ///
    /// # Errors
    /// When there are none, as in an image without files.
    pub fn system() -> Result<Trust, FileError> {
        let found = rustls_native_certs::load_native_certs();
        let mut authorities = RootCertStore::empty();
        // Systems keep some that nobody can read any more.
        authorities.add_parsable_certificates(found.certs);
        if authorities.is_empty() {
            let why = found.errors.first().map_or_else(String::new, |error| format!(" ({error})"));
            let text = format!(
                "there are none{why}; name the file with the one that signed the broker's \
                 certificate ({SETTINGS})"
            );
            return Err(FileError::new(Path::new(SYSTEM), text));
        }
        Ok(Trust { authorities, source: SYSTEM.into(), given: Vec::new() })
    }

    /// In the certificates of a PEM file, and in nobody else.
    ///
    /// # Errors
    /// When there are none in it.
    pub fn file(path: &Path) -> Result<Trust, FileError> {
        let given = file::certificates(path)?;
        let mut authorities = RootCertStore::empty();
        if authorities.add_parsable_certificates(given.iter().cloned()).0 == 0 {
            return Err(FileError::new(path, "its certificates are damaged"));
        }
        Ok(Trust { authorities, source: path.to_owned(), given })
    }

    /// Which clients a server admits that trusts the same.
    ///
    /// # Errors
    /// When rustls does not take one of the authorities.
    pub fn admission(&self) -> Result<Admission, FileError> {
        let verifier = WebPkiClientVerifier::builder_with_provider(
            Arc::new(self.authorities.clone()),
            provider(),
        )
        .build();
        let by_authorities = verifier.map_err(|error| self.unusable(&error))?;
        Ok(Admission { by_authorities, given: self.given.clone() })
    }

    /// Whether clients that trust the same take the certificate that this process shows, whatever
    /// name they know it by. Whether it is valid at this moment is not looked at: it may be renewed
    /// at any time, or this machine's clock be wrong.
    ///
    /// # Errors
    /// Why they refuse it.
    pub fn check_own(&self, identity: &Identity) -> Result<(), CertificateRefused> {
        let (certificate, between) =
            identity.chain().split_first().expect("a file without a certificate is refused");
        let now = UnixTime::now();
        if self.given.contains(certificate) {
            return Ok(());
        }
        let algorithms = provider().signature_verification_algorithms.all;
        let checked = ParsedCertificate::try_from(certificate).and_then(|parsed| {
            verify_server_cert_signed_by_trust_anchor(
                &parsed,
                &self.authorities,
                between,
                now,
                algorithms,
            )
        });
        match checked {
            Ok(())
            | Err(Error::InvalidCertificate(
                CertificateError::Expired
                | CertificateError::ExpiredContext { .. }
                | CertificateError::NotValidYet
                | CertificateError::NotValidYetContext { .. },
            )) => Ok(()),
            Err(error) => {
                Err(CertificateRefused::because(certificate, between, "this node", &error))
            }
        }
    }

    fn unusable(&self, error: &dyn std::fmt::Display) -> FileError {
        FileError::new(&self.source, format_args!("they cannot be used: {error}"))
    }

    /// How a client checks who answers. `identity`: what it shows itself, if it is asked.
    ///
    /// # Errors
    /// When rustls does not take one of them.
    pub fn client(&self, identity: Option<&Identity>) -> Result<Arc<ClientConfig>, FileError> {
        self.checking(identity, true)
    }

    /// The same for a client that takes a trusted certificate whatever names it has, as
    /// PostgreSQL's `sslmode=verify-ca` does.
    ///
    /// # Errors
    /// See [`Trust::client`].
    pub fn client_of_any_name(
        &self,
        identity: Option<&Identity>,
    ) -> Result<Arc<ClientConfig>, FileError> {
        self.checking(identity, false)
    }

    fn checking(
        &self,
        identity: Option<&Identity>,
        checks_name: bool,
    ) -> Result<Arc<ClientConfig>, FileError> {
        let verifier = WebPkiServerVerifier::builder_with_provider(
            Arc::new(self.authorities.clone()),
            provider(),
        )
        .build();
        let by_authorities = verifier.map_err(|error| self.unusable(&error))?;
        let verifier =
            Arc::new(Explaining { by_authorities, given: self.given.clone(), checks_name });
        configured(verifier, identity).map_err(|error| self.unusable(&error))
    }

    /// How a client connects that does not care who answers, since it says nothing secret and
    /// believes nothing important.
    ///
    /// # Errors
    /// None that can be foreseen.
    pub fn anybody() -> Result<Arc<ClientConfig>, Error> {
        Trust::any_certificate(None, false)
    }

    /// How a client connects that encrypts and takes every certificate, as PostgreSQL's
    /// `sslmode=require` does. With `demands_key` the server must prove that it has the
    /// certificate's key, on which channel binding depends.
    ///
    /// # Errors
    /// When rustls does not take the identity.
    pub fn any_certificate(
        identity: Option<&Identity>,
        demands_key: bool,
    ) -> Result<Arc<ClientConfig>, Error> {
        configured(Arc::new(Anybody { demands_key }), identity)
    }
}

fn configured(
    verifier: Arc<dyn ServerCertVerifier>,
    identity: Option<&Identity>,
) -> Result<Arc<ClientConfig>, Error> {
    // The same in every build, so that the tests of the workspace run what a program with the
    // client alone runs.
    let algorithms = if identity.is_some() { provider() } else { Arc::new(client_provider()) };
    let config =
        ClientConfig::builder_with_provider(algorithms).with_safe_default_protocol_versions()?;
    let config = config.dangerous().with_custom_certificate_verifier(verifier);
    Ok(Arc::new(match identity.map(Identity::parts) {
        Some((chain, key)) => config.with_client_auth_cert(chain, key)?,
        None => config.with_no_client_auth(),
    }))
}

/// The name that is expected of whoever answers at `host:port`.
///
/// # Errors
/// When no certificate could have it.
pub fn server_name(address: &str) -> std::io::Result<ServerName<'static>> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let host = host.trim_start_matches('[').trim_end_matches(']');
    // The zone of an IPv6 address is this machine's business.
    let host = host.split_once('%').map_or(host, |(address, _)| address);
    ServerName::try_from(host.to_owned()).map_err(|_| {
        std::io::Error::new(
            std::io::ErrorKind::InvalidInput,
            format!("no certificate can be for {host:?}"),
        )
    })
}

/// Has rustls decide, and tells people why not.
#[derive(Debug)]
struct Explaining {
    by_authorities: Arc<WebPkiServerVerifier>,
    given: Vec<CertificateDer<'static>>,
    checks_name: bool,
}

impl Explaining {
    /// A certificate that was given is trusted for its names only.
    fn is_given(
        &self,
        shown: &CertificateDer<'_>,
        name: &ServerName<'_>,
        now: UnixTime,
    ) -> Result<bool, CertificateError> {
        if !is_given(&self.given, shown, now)? {
            return Ok(false);
        }
        if !self.checks_name {
            return Ok(true);
        }
        match ParsedCertificate::try_from(shown)
            .and_then(|parsed| verify_server_name(&parsed, name))
        {
            Ok(()) => Ok(true),
            Err(Error::InvalidCertificate(error)) => Err(error),
            Err(_) => Ok(false),
        }
    }
}

/// Whether a certificate is one of those that were given, and valid at that time. Such a one is
/// trusted as it is: `openssl req -x509` makes some that no authority has signed.
pub(crate) fn is_given(
    given: &[CertificateDer<'_>],
    shown: &CertificateDer<'_>,
    now: UnixTime,
) -> Result<bool, CertificateError> {
    if !given.iter().any(|given| given.as_ref() == shown.as_ref()) {
        return Ok(false);
    }
    let Some(facts) = Facts::of(shown) else { return Ok(false) };
    let now = std::time::SystemTime::UNIX_EPOCH + std::time::Duration::from_secs(now.as_secs());
    if now > facts.not_after {
        return Err(CertificateError::Expired);
    }
    if now < facts.not_before {
        return Err(CertificateError::NotValidYet);
    }
    Ok(true)
}

impl ServerCertVerifier for Explaining {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let told = |error: &CertificateError| {
            Error::from(CertificateRefused::new(
                end_entity,
                intermediates,
                &server_name.to_str(),
                error,
            ))
        };
        match self.is_given(end_entity, server_name, now) {
            Ok(true) => return Ok(ServerCertVerified::assertion()),
            Ok(false) => {}
            Err(error) => return Err(told(&error)),
        }
        let verified = self.by_authorities.verify_server_cert(
            end_entity,
            intermediates,
            server_name,
            ocsp_response,
            now,
        );
        match verified {
            // rustls looks at the name after the chain.
            Err(Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) if !self.checks_name => Ok(ServerCertVerified::assertion()),
            Err(Error::InvalidCertificate(error)) => Err(told(&error)),
            other => other,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.by_authorities.verify_tls12_signature(message, cert, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.by_authorities.verify_tls13_signature(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.by_authorities.supported_verify_schemes()
    }
}

/// Takes every certificate.
#[derive(Debug)]
struct Anybody {
    demands_key: bool,
}

impl ServerCertVerifier for Anybody {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match self.demands_key {
            true => rustls::crypto::verify_tls12_signature(
                message,
                cert,
                dss,
                &provider().signature_verification_algorithms,
            ),
            false => Ok(HandshakeSignatureValid::assertion()),
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match self.demands_key {
            true => rustls::crypto::verify_tls13_signature(
                message,
                cert,
                dss,
                &provider().signature_verification_algorithms,
            ),
            false => Ok(HandshakeSignatureValid::assertion()),
        }
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        provider().signature_verification_algorithms.supported_schemes()
    }
}
