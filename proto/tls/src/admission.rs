//! Server-side verification of client certificates.
//!
//! The handshake requests a certificate and verifies possession of its key, but accepts any issuer.
//! The server verifies the certificate afterwards, so that it can explain a rejection in its own
//! protocol.

use std::sync::Arc;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

use crate::provider;
use crate::refusal::CertificateRefused;
use crate::trust::is_pinned;

/// Verifies client certificates against trusted CAs. Created by
/// [`Trust::admission`](crate::Trust::admission).
#[derive(Debug)]
pub struct Admission {
    pub(crate) ca_verifier: Arc<dyn ClientCertVerifier>,
    /// Certificates that are trusted directly, regardless of their issuer.
    pub(crate) pinned: Vec<CertificateDer<'static>>,
}

impl Admission {
    /// Verifies the certificate chain that a client presented. Pass `None` if it presented none.
    ///
    /// # Errors
    /// Fails if the certificate is missing, untrusted, or outside its validity period.
    pub fn check(
        &self,
        presented: Option<&[CertificateDer<'_>]>,
    ) -> Result<(), CertificateRefused> {
        const CLIENT: &str = "the connecting side";
        let Some((certificate, intermediates)) = presented.and_then(<[_]>::split_first) else {
            return Err(CertificateRefused {
                subject: CLIENT.to_owned(),
                reason: "shows no certificate".to_owned(),
                remedy: "start it with a certificate signed by the same CA (--tls-cluster-cert)"
                    .to_owned(),
                is_unsupported: false,
            });
        };

        let now = UnixTime::now();
        let checked = match is_pinned(&self.pinned, certificate, now) {
            Ok(true) => return Ok(()),
            Ok(false) => {
                self.ca_verifier.verify_client_cert(certificate, intermediates, now).map(drop)
            }
            Err(error) => Err(error.into()),
        };
        checked.map_err(|error| {
            CertificateRefused::because(certificate, intermediates, CLIENT, &error)
        })
    }
}

/// Requests a client certificate, but accepts any certificate or none.
#[derive(Debug)]
pub(crate) struct AnyClientCertificate;

impl ClientCertVerifier for AnyClientCertificate {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, cert, dss, &provider().signature_verification_algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, cert, dss, &provider().signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        provider().signature_verification_algorithms.supported_schemes()
    }
}
