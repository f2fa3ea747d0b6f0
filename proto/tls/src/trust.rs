//! Client-side verification of server certificates, against the system's CAs or a CA file.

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
use crate::certificate::period;
use crate::client_provider::client_provider;
use crate::file::{self, FileError};
use crate::identity::Identity;
use crate::provider;
use crate::refusal::{CertificateRefused, SETTINGS};

/// Replaces the file name in errors about the system's CAs.
const SYSTEM: &str = "the system's CA certificates";

/// A set of trusted CA certificates, from which client configurations are built.
#[derive(Debug, Clone)]
pub struct Trust {
    authorities: RootCertStore,
    /// The CA file, for error messages.
    source: PathBuf,
    /// The certificates in the CA file. A peer may present one of them directly, even if it is not
    /// a CA certificate.
    pinned: Vec<CertificateDer<'static>>,
}

impl Trust {
    /// Loads the system's trusted CAs. `SSL_CERT_FILE` and `SSL_CERT_DIR` override their location.
    ///
    /// # Errors
    /// Fails if none are found, as in a minimal container image.
    pub fn system() -> Result<Trust, FileError> {
        let found = rustls_native_certs::load_native_certs();
        let mut authorities = RootCertStore::empty();
        // System stores can contain obsolete certificates that cannot be parsed.
        authorities.add_parsable_certificates(found.certs);
        if authorities.is_empty() {
            let why = found.errors.first().map_or_else(String::new, |error| format!(" ({error})"));
            let text = format!(
                "there are none{why}; specify the CA file for the broker's certificate \
                 ({SETTINGS})"
            );
            return Err(FileError::new(Path::new(SYSTEM), text));
        }
        Ok(Trust { authorities, source: SYSTEM.into(), pinned: Vec::new() })
    }

    /// Trusts only the certificates in a PEM file.
    ///
    /// # Errors
    /// Fails if the file cannot be read, contains no certificate, or contains a damaged one.
    pub fn file(path: &Path) -> Result<Trust, FileError> {
        let pinned = file::certificates(path)?;
        let mut authorities = RootCertStore::empty();
        for (number, certificate) in (1..).zip(&pinned) {
            authorities.add(certificate.clone()).map_err(|error| {
                FileError::new(path, format_args!("its certificate {number} is damaged: {error}"))
            })?;
        }
        Ok(Trust { authorities, source: path.to_owned(), pinned })
    }

    /// Builds a verifier that checks client certificates against these CAs.
    ///
    /// # Errors
    /// Fails if rustls rejects the CAs.
    pub fn admission(&self) -> Result<Admission, FileError> {
        let verifier = WebPkiClientVerifier::builder_with_provider(
            Arc::new(self.authorities.clone()),
            provider(),
        )
        .build();
        let ca_verifier = verifier.map_err(|error| self.unusable(&error))?;
        Ok(Admission { ca_verifier, pinned: self.pinned.clone() })
    }

    /// Checks that clients who trust these CAs would accept `identity`.
    ///
    /// Host names are not checked. Neither is the validity period, because the certificate may be
    /// renewed at any time and the local clock may be wrong.
    ///
    /// # Errors
    /// Returns the reason why clients would reject the certificate.
    pub fn check_own(&self, identity: &Identity) -> Result<(), CertificateRefused> {
        let (certificate, intermediates) =
            identity.chain().split_first().expect("a file without a certificate is refused");
        let now = UnixTime::now();
        if self.pinned.contains(certificate) {
            return Ok(());
        }

        let algorithms = provider().signature_verification_algorithms.all;
        let checked = ParsedCertificate::try_from(certificate).and_then(|parsed| {
            verify_server_cert_signed_by_trust_anchor(
                &parsed,
                &self.authorities,
                intermediates,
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
                Err(CertificateRefused::because(certificate, intermediates, "this node", &error))
            }
        }
    }

    fn unusable(&self, error: &dyn std::fmt::Display) -> FileError {
        FileError::new(&self.source, format_args!("they cannot be used: {error}"))
    }

    /// Builds a client configuration that verifies the server's certificate and host name.
    /// `identity` is the optional client certificate for mutual TLS.
    ///
    /// # Errors
    /// Fails if rustls rejects the CAs or the identity.
    pub fn client(&self, identity: Option<&Identity>) -> Result<Arc<ClientConfig>, FileError> {
        self.verifying_config(identity, true)
    }

    /// Like [`Trust::client`], but does not verify the host name. This matches PostgreSQL's
    /// `sslmode=verify-ca`.
    ///
    /// # Errors
    /// See [`Trust::client`].
    pub fn client_of_any_name(
        &self,
        identity: Option<&Identity>,
    ) -> Result<Arc<ClientConfig>, FileError> {
        self.verifying_config(identity, false)
    }

    fn verifying_config(
        &self,
        identity: Option<&Identity>,
        checks_name: bool,
    ) -> Result<Arc<ClientConfig>, FileError> {
        let verifier = WebPkiServerVerifier::builder_with_provider(
            Arc::new(self.authorities.clone()),
            provider(),
        )
        .build();
        let ca_verifier = verifier.map_err(|error| self.unusable(&error))?;
        let verifier =
            Arc::new(ExplainingVerifier { ca_verifier, pinned: self.pinned.clone(), checks_name });
        client_config(verifier, identity).map_err(|error| self.unusable(&error))
    }

    /// Builds a client configuration that does not authenticate the server. Use it only for
    /// requests that carry no secrets and whose responses need not be trusted, such as health
    /// checks.
    ///
    /// # Errors
    /// Passes on configuration errors from rustls. None are expected.
    pub fn anybody() -> Result<Arc<ClientConfig>, Error> {
        Trust::any_certificate(None, false)
    }

    /// Builds a client configuration that accepts any server certificate, like PostgreSQL's
    /// `sslmode=require`. If `demands_key` is true, the server must prove that it holds the
    /// certificate's private key, which channel binding relies on.
    ///
    /// # Errors
    /// Fails if rustls rejects the identity.
    pub fn any_certificate(
        identity: Option<&Identity>,
        demands_key: bool,
    ) -> Result<Arc<ClientConfig>, Error> {
        client_config(Arc::new(AnyServerCertificate { demands_key }), identity)
    }
}

fn client_config(
    verifier: Arc<dyn ServerCertVerifier>,
    identity: Option<&Identity>,
) -> Result<Arc<ClientConfig>, Error> {
    // Use the client provider even with the `keys` feature, so that the workspace's tests run the
    // same code as a program that depends only on the client.
    let algorithms = if identity.is_some() { provider() } else { Arc::new(client_provider()) };
    let config =
        ClientConfig::builder_with_provider(algorithms).with_safe_default_protocol_versions()?;
    let config = config.dangerous().with_custom_certificate_verifier(verifier);
    Ok(Arc::new(match identity.map(Identity::parts) {
        Some((chain, key)) => config.with_client_auth_cert(chain, key)?,
        None => config.with_no_client_auth(),
    }))
}

/// Returns the TLS server name for a `host:port` address.
///
/// # Errors
/// Fails if the host is neither a valid DNS name nor an IP address.
pub fn server_name(address: &str) -> std::io::Result<ServerName<'static>> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let host = host.trim_start_matches('[').trim_end_matches(']');
    // An IPv6 zone ID is local to this machine, and never appears in a certificate.
    let host = host.split_once('%').map_or(host, |(address, _)| address);
    ServerName::try_from(host.to_owned()).map_err(|_| {
        std::io::Error::new(
            std::io::ErrorKind::InvalidInput,
            format!("{host:?} is not a valid TLS server name"),
        )
    })
}

/// Wraps rustls's verifier and turns its errors into [`CertificateRefused`].
#[derive(Debug)]
struct ExplainingVerifier {
    ca_verifier: Arc<WebPkiServerVerifier>,
    pinned: Vec<CertificateDer<'static>>,
    checks_name: bool,
}

impl ExplainingVerifier {
    /// Whether the certificate is pinned. A pinned certificate must still match the host name.
    fn is_pinned(
        &self,
        presented: &CertificateDer<'_>,
        name: &ServerName<'_>,
        now: UnixTime,
    ) -> Result<bool, CertificateError> {
        if !is_pinned(&self.pinned, presented, now)? {
            return Ok(false);
        }
        if !self.checks_name {
            return Ok(true);
        }
        match ParsedCertificate::try_from(presented)
            .and_then(|parsed| verify_server_name(&parsed, name))
        {
            Ok(()) => Ok(true),
            Err(Error::InvalidCertificate(error)) => Err(error),
            Err(_) => Ok(false),
        }
    }
}

/// Whether the certificate is one of `pinned`. Fails if it is, but is not valid at `now`. Pinned
/// certificates need no CA, which allows the self-signed ones from `openssl req -x509`.
pub(crate) fn is_pinned(
    pinned: &[CertificateDer<'_>],
    presented: &CertificateDer<'_>,
    now: UnixTime,
) -> Result<bool, CertificateError> {
    if !pinned.iter().any(|pinned| pinned.as_ref() == presented.as_ref()) {
        return Ok(false);
    }
    let Some(period) = period(presented) else { return Ok(false) };
    let now = std::time::SystemTime::UNIX_EPOCH + std::time::Duration::from_secs(now.as_secs());
    if now > *period.end() {
        return Err(CertificateError::Expired);
    }
    if now < *period.start() {
        return Err(CertificateError::NotValidYet);
    }
    Ok(true)
}

impl ServerCertVerifier for ExplainingVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let explain = |error: &CertificateError| {
            Error::from(CertificateRefused::new(
                end_entity,
                intermediates,
                &server_name.to_str(),
                error,
            ))
        };
        match self.is_pinned(end_entity, server_name, now) {
            Ok(true) => return Ok(ServerCertVerified::assertion()),
            Ok(false) => {}
            Err(error) => return Err(explain(&error)),
        }

        let verified = self.ca_verifier.verify_server_cert(
            end_entity,
            intermediates,
            server_name,
            ocsp_response,
            now,
        );
        match verified {
            // rustls checks the name last, so the chain has been verified.
            Err(Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) if !self.checks_name => Ok(ServerCertVerified::assertion()),
            Err(Error::InvalidCertificate(error)) => Err(explain(&error)),
            other => other,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let verified = self.ca_verifier.verify_tls12_signature(message, cert, dss);
        verified.map_err(|error| explain_signature(cert, error))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let verified = self.ca_verifier.verify_tls13_signature(message, cert, dss);
        verified.map_err(|error| explain_signature(cert, error))
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.ca_verifier.supported_verify_schemes()
    }
}

/// Explains a handshake signature that could not be checked. A certificate that is pinned, or
/// accepted without a CA, is not parsed before this point.
fn explain_signature(certificate: &CertificateDer<'_>, error: Error) -> Error {
    match error {
        Error::InvalidCertificate(flaw) if flaw != CertificateError::BadSignature => {
            CertificateRefused::new(certificate, &[], "the server", &flaw).into()
        }
        other => other,
    }
}

/// Accepts any server certificate.
#[derive(Debug)]
struct AnyServerCertificate {
    demands_key: bool,
}

impl ServerCertVerifier for AnyServerCertificate {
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
            )
            .map_err(|error| explain_signature(cert, error)),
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
            )
            .map_err(|error| explain_signature(cert, error)),
            false => Ok(HandshakeSignatureValid::assertion()),
        }
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        provider().signature_verification_algorithms.supported_schemes()
    }
}
