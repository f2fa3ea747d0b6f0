//! Which clients a server admits by their certificates.
//!
//! The handshake asks for a certificate and has its key proven, but takes any. The server checks it
//! afterwards, so that it can say what is wrong with it in its own protocol.

use std::sync::Arc;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

use crate::provider;
use crate::refusal::CertificateRefused;
use crate::trust::is_given;

/// Clients are admitted whose certificate one of these authorities has signed.
#[derive(Debug)]
pub struct Admission {
    pub(crate) by_authorities: Arc<dyn ClientCertVerifier>,
    /// Certificates that are admitted as they are.
    pub(crate) given: Vec<CertificateDer<'static>>,
}

impl Admission {
    /// Checks what a client has shown in its handshake; `None`: nothing.
    ///
    /// # Errors
    /// Why it is not admitted.
    pub fn check(&self, shown: Option<&[CertificateDer<'_>]>) -> Result<(), CertificateRefused> {
        const CLIENT: &str = "the connecting side";
        let Some((certificate, between)) = shown.and_then(<[_]>::split_first) else {
            return Err(CertificateRefused {
                subject: CLIENT.to_owned(),
                reason: "shows no certificate".to_owned(),
                remedy: "start it with one that the same authority has signed (--tls-cluster-cert)"
                    .to_owned(),
            });
        };
        let now = UnixTime::now();
        let checked = match is_given(&self.given, certificate, now) {
            Ok(true) => return Ok(()),
            Ok(false) => {
                self.by_authorities.verify_client_cert(certificate, between, now).map(drop)
            }
            Err(error) => Err(error.into()),
        };
        checked.map_err(|error| CertificateRefused::because(certificate, between, CLIENT, &error))
    }
}

/// Asks for a certificate and takes any, also none.
#[derive(Debug)]
pub(crate) struct Asking;

impl ClientCertVerifier for Asking {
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
