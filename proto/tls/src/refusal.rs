//! Turns certificate errors into messages that name the certificate, the problem and the fix.

use std::io;
use std::time::SystemTime;

use rustls::pki_types::CertificateDer;
use rustls::{AlertDescription, CertificateError, Error, OtherError};

use crate::certificate::Facts;
use crate::validity::Lapse;

/// The options that set the CA file.
pub(crate) const SETTINGS: &str = "--tls-ca or QWERQ_TLS_CA; between nodes --tls-cluster-ca";

/// The remedy for a certificate without subject alternative names.
const WITH_NAMES: &str = "reissue it with `subjectAltName = DNS:NAME, IP:ADDRESS` (OpenSSL's \
    -extfile), or create one with `qwer-q cert`";

/// A certificate failed verification.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{subject} {reason}; {remedy}")]
#[non_exhaustive]
pub struct CertificateRefused {
    /// A description of the certificate, or of the peer if it presented none.
    pub subject: String,
    /// Why verification failed, as a phrase that follows `subject`.
    pub reason: String,
    /// A suggested fix.
    pub remedy: String,
    /// Whether the certificate's format or algorithm kept it from being checked. Other TLS
    /// libraries may accept such a certificate, for example one of X.509 version 1.
    pub is_unsupported: bool,
}

impl CertificateRefused {
    /// Like [`Self::new`], for any rustls error.
    pub(crate) fn because(
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &str,
        error: &Error,
    ) -> CertificateRefused {
        let error = match error {
            Error::InvalidCertificate(error) => error.clone(),
            other => CertificateError::Other(OtherError(std::sync::Arc::new(other.clone()))),
        };
        CertificateRefused::new(certificate, intermediates, name, &error)
    }

    /// Explains why the certificate presented by the peer `name` was rejected.
    pub(crate) fn new(
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &str,
        error: &CertificateError,
    ) -> CertificateRefused {
        let facts = Facts::of(certificate);
        let owner = facts.as_ref().and_then(|facts| facts.subject.as_ref());
        let subject = match owner.filter(|owner| **owner != *name) {
            Some(owner) => format!("the certificate that {name} shows ({owner})"),
            None => format!("the certificate that {name} shows"),
        };
        let is_self_signed = facts.as_ref().is_some_and(Facts::is_self_signed);
        let mut is_unsupported = false;
        let (reason, remedy) = match error {
            CertificateError::Expired
            | CertificateError::ExpiredContext { .. }
            | CertificateError::NotValidYet
            | CertificateError::NotValidYetContext { .. } => {
                match Lapse::of(certificate, intermediates, SystemTime::now()) {
                    Some(lapse) => (lapse.to_string(), lapse.remedy().to_owned()),
                    None => flaw(error),
                }
            }
            _ if is_self_signed
                && (*error == CertificateError::UnknownIssuer
                    || is_webpki_error(error, "CaUsedAsEndEntity")) =>
            {
                (
                    "is self-signed, and is not trusted here".to_owned(),
                    format!("use this certificate as the CA file ({SETTINGS})"),
                )
            }
            CertificateError::UnknownIssuer | CertificateError::BadSignature => {
                let issuer = facts
                    .as_ref()
                    .and_then(|facts| facts.issuer.as_deref())
                    .unwrap_or("an unnamed CA");
                let chain = if intermediates.is_empty() {
                    ". If that is an intermediate CA, append it to the --tls-cert file"
                } else {
                    ""
                };
                (
                    format!("is signed by {issuer}, which is not trusted here"),
                    format!(
                        "specify the certificate file of the CA that signed it ({SETTINGS}){chain}"
                    ),
                )
            }
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. }
                if facts.as_ref().is_some_and(|facts| !facts.has_names) =>
            {
                (
                    "has no alternative names (subjectAltName), and its common name (CN) does not \
                    count"
                        .to_owned(),
                    WITH_NAMES.to_owned(),
                )
            }
            CertificateError::NotValidForNameContext { presented, .. }
                if presented.iter().any(|given| plain(given) == name) =>
            {
                (
                    format!("has {name} as a DNS name, but it must be listed as an IP address"),
                    WITH_NAMES.to_owned(),
                )
            }
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
                let reason = match error {
                    CertificateError::NotValidForNameContext { presented, .. }
                        if !presented.is_empty() =>
                    {
                        format!(
                            "is for {}, not for {name}",
                            presented.iter().map(|name| plain(name)).collect::<Vec<_>>().join(", ")
                        )
                    }
                    _ => format!("is not for {name}"),
                };
                (
                    reason,
                    "connect to one of its names, or set the expected name (--tls-server-name)"
                        .to_owned(),
                )
            }
            CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => (
                "has the wrong extended key usage".to_owned(),
                "reissue it for both servers and clients (serverAuth and clientAuth), for example \
                 with `qwer-q cert`"
                    .to_owned(),
            ),
            other => {
                is_unsupported = true;
                flaw(other)
            }
        };
        CertificateRefused { subject, reason, remedy, is_unsupported }
    }
}

/// Returns the reason and remedy for a malformed or unsupported certificate.
pub(crate) fn flaw(error: &CertificateError) -> (String, String) {
    const ANOTHER: &str = "make a new one, such as with `qwer-q cert`";
    let (reason, remedy) = match error {
        CertificateError::BadEncoding => {
            ("is damaged", "copy the file again from where it was made")
        }
        CertificateError::UnsupportedSignatureAlgorithmContext { .. }
        | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => (
            "is signed by an algorithm that is not supported, such as SHA-1 or P-521",
            "reissue it with SHA-256 and an RSA, P-256 or P-384 key",
        ),
        _ if is_webpki_error(error, "UnsupportedCertVersion") => {
            ("is of X.509 version 1, or depends on one, and TLS needs version 3", WITH_NAMES)
        }
        _ if is_webpki_error(error, "CaUsedAsEndEntity") => {
            ("is a CA certificate (CA:TRUE), not a server certificate", ANOTHER)
        }
        _ if is_webpki_error(error, "EndEntityUsedAsCa") => (
            "depends on an intermediate certificate that may not sign",
            "have that one signed with `basicConstraints = CA:TRUE`",
        ),
        other => return (format!("cannot be used: {other}"), ANOTHER.to_owned()),
    };
    (reason.to_owned(), remedy.to_owned())
}

/// Whether `error` wraps the named webpki error, for which rustls has no variant.
fn is_webpki_error(error: &CertificateError, name: &str) -> bool {
    matches!(error, CertificateError::Other(OtherError(cause)) if cause.to_string() == name)
}

/// Extracts `broker.internal` from rustls's `DnsName("broker.internal")`.
fn plain(name: &str) -> String {
    let inner = name.split_once('(').and_then(|(_, rest)| rest.strip_suffix(')')).unwrap_or(name);
    inner.trim_matches('"').chars().filter(|c| !c.is_control()).collect()
}

impl From<CertificateRefused> for Error {
    fn from(refused: CertificateRefused) -> Error {
        Error::InvalidCertificate(CertificateError::Other(OtherError(std::sync::Arc::new(refused))))
    }
}

/// Replaces a TLS handshake error with one that explains the likely cause.
///
/// If the peer's certificate was rejected, the result wraps a [`CertificateRefused`]. Unrecognised
/// errors are returned unchanged.
#[must_use]
pub fn explained(error: io::Error) -> io::Error {
    let Some(cause) = error.get_ref().and_then(|cause| cause.downcast_ref::<Error>()) else {
        return match error.kind() {
            io::ErrorKind::UnexpectedEof => {
                let text = "the connection was closed in the middle of the TLS handshake; does \
                    this port speak TLS?";
                io::Error::new(error.kind(), text)
            }
            _ => error,
        };
    };
    match cause {
        Error::InvalidCertificate(CertificateError::Other(OtherError(refused))) => {
            match refused.downcast_ref::<CertificateRefused>() {
                Some(refused) => io::Error::new(io::ErrorKind::InvalidData, refused.clone()),
                None => error,
            }
        }
        Error::InvalidMessage(_) => io::Error::new(
            io::ErrorKind::InvalidData,
            "it does not speak TLS; start the broker with --tls-cert, or connect without \
             qwerqs:// and --tls-ca",
        ),
        Error::AlertReceived(
            alert @ (AlertDescription::BadCertificate
            | AlertDescription::CertificateExpired
            | AlertDescription::CertificateRequired
            | AlertDescription::CertificateUnknown
            | AlertDescription::UnknownCA
            | AlertDescription::UnsupportedCertificate),
        ) => {
            let text = format!(
                "the peer rejected our certificate ({alert:?}); see its log for the reason"
            );
            io::Error::new(io::ErrorKind::PermissionDenied, text)
        }
        _ => error,
    }
}
