//! Extracts the subject, issuer and validity period of an X.509 certificate.
//!
//! Chain verification is left to rustls. Details that cannot be parsed here are omitted from error
//! messages.

use std::ops::RangeInclusive;
use std::time::SystemTime;

use jiff::Timestamp;
use ring::digest;
use rustls::pki_types::CertificateDer;
use x509_cert::certificate::{CertificateInner, Raw};
use x509_cert::der::oid::db::{rfc4519, rfc5280, rfc5912};
use x509_cert::der::{AnyRef, Decode, Tagged};
use x509_cert::ext::pkix::{AuthorityKeyIdentifier, SubjectKeyIdentifier};
use x509_cert::name::Name;
use x509_cert::spki::AlgorithmIdentifierRef;
use x509_cert::time::Time;

/// The subject, issuer and validity period of a certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Facts {
    /// The subject's common name, or else its organisation. `None` if it has neither, which is
    /// common for certificates with subject alternative names.
    pub subject: Option<String>,
    /// The issuer's common name, or else its organisation.
    pub issuer: Option<String>,
    /// The start of the validity period.
    pub not_before: SystemTime,
    /// The end of the validity period.
    pub not_after: SystemTime,
    /// Whether the certificate has subject alternative names. Most clients ignore the common name.
    pub has_names: bool,
    /// The distinguished names of the subject and issuer.
    subject_name: Name,
    issuer_name: Name,
    /// The identifiers of the subject's and the issuer's key, if the certificate has them.
    subject_key_id: Option<Vec<u8>>,
    issuer_key_id: Option<Vec<u8>>,
}

/// Names are truncated to this many characters.
const NAME_CHARS_MAX: usize = 100;

impl Facts {
    /// Parses a DER certificate. Returns `None` if it is malformed or has unsupported parts, such
    /// as a date before 1970.
    #[must_use]
    pub fn of(certificate: &CertificateDer<'_>) -> Option<Facts> {
        // `Raw` accepts the overlong serial numbers of some private CAs.
        let certificate = CertificateInner::<Raw>::from_der(certificate).ok()?;
        let fields = certificate.tbs_certificate();
        let subject_key = fields.get_extension::<SubjectKeyIdentifier>().ok().flatten();
        let issuer_key = fields.get_extension::<AuthorityKeyIdentifier>().ok().flatten();
        let mut extensions = fields.extensions().into_iter().flatten();
        Some(Facts {
            subject: shown(fields.subject()),
            issuer: shown(fields.issuer()),
            not_before: instant(fields.validity().not_before),
            not_after: instant(fields.validity().not_after),
            has_names: extensions.any(|it| it.extn_id == rfc5280::ID_CE_SUBJECT_ALT_NAME),
            subject_name: fields.subject().clone(),
            issuer_name: fields.issuer().clone(),
            subject_key_id: subject_key.map(|(_, key)| key.0.as_bytes().to_vec()),
            issuer_key_id: issuer_key
                .and_then(|(_, key)| key.key_identifier)
                .map(|id| id.as_bytes().to_vec()),
        })
    }

    /// Whether `other` has the name and the key of this certificate's issuer. Compares the key
    /// identifiers where both exist, and does not verify the signature.
    pub(crate) fn is_issued_by(&self, other: &Facts) -> bool {
        match (&self.issuer_key_id, &other.subject_key_id) {
            (Some(wanted), Some(found)) if wanted != found => false,
            _ => self.issuer_name == other.subject_name,
        }
    }

    /// Whether the certificate is its own issuer. An intermediate with its root's name is not.
    pub(crate) fn is_self_signed(&self) -> bool {
        self.is_issued_by(self)
    }
}

/// Returns the validity period alone, also of a certificate that has no [`Facts`].
pub(crate) fn period(certificate: &CertificateDer<'_>) -> Option<RangeInclusive<SystemTime>> {
    let [signed, _, _] = elements(AnyRef::from_der(certificate).ok()?)?;
    signed.decode_as::<Vec<AnyRef<'_>>>().ok()?.into_iter().find_map(|field| {
        let [start, end] = elements(field)?;
        // Dates before 1970 do not parse.
        let start = start.decode_as().map_or(SystemTime::UNIX_EPOCH, instant);
        Some(start..=instant(end.decode_as().ok()?))
    })
}

/// Returns the certificate hash for `tls-server-end-point` channel binding (RFC 5929), or `None` if
/// the signature algorithm has no supported hash function.
#[must_use]
pub fn end_point_hash(certificate: &CertificateDer<'_>) -> Option<Vec<u8>> {
    let [_, algorithm, _] = elements(AnyRef::from_der(certificate).ok()?)?;
    let algorithm: AlgorithmIdentifierRef<'_> = algorithm.decode_as().ok()?;
    let mut identifier = algorithm.oid;
    if identifier == rfc5912::ID_RSASSA_PSS {
        // The hash is the parameter [0], which is left out for SHA-1 (RFC 4055).
        let parameters: Vec<AnyRef<'_>> = algorithm.parameters?.decode_as().ok()?;
        identifier = match parameters.first().filter(|it| it.tag().number().value() == 0) {
            Some(hash) => AlgorithmIdentifierRef::from_der(hash.value()).ok()?.oid,
            None => rfc5912::ID_SHA_1,
        };
    }

    let hash = match identifier {
        // RFC 5929 replaces MD5 and SHA-1 with SHA-256.
        rfc5912::MD_5_WITH_RSA_ENCRYPTION
        | rfc5912::SHA_1_WITH_RSA_ENCRYPTION
        | rfc5912::ID_SHA_1
        | rfc5912::SHA_256_WITH_RSA_ENCRYPTION
        | rfc5912::ECDSA_WITH_SHA_256
        | rfc5912::ID_SHA_256 => &digest::SHA256,
        rfc5912::SHA_384_WITH_RSA_ENCRYPTION
        | rfc5912::ECDSA_WITH_SHA_384
        | rfc5912::ID_SHA_384 => &digest::SHA384,
        rfc5912::SHA_512_WITH_RSA_ENCRYPTION
        | rfc5912::ECDSA_WITH_SHA_512
        | rfc5912::ID_SHA_512 => &digest::SHA512,
        _ => return None,
    };
    Some(digest::digest(hash, certificate.as_ref()).as_ref().to_vec())
}

/// Splits a SEQUENCE of exactly `N` elements, without parsing them.
fn elements<const N: usize>(sequence: AnyRef<'_>) -> Option<[AnyRef<'_>; N]> {
    sequence.decode_as::<Vec<AnyRef<'_>>>().ok()?.try_into().ok()
}

/// Returns the common name, or else the organisation, of a distinguished name.
fn shown(name: &Name) -> Option<String> {
    [rfc4519::COMMON_NAME, rfc4519::ORGANIZATION_NAME].into_iter().find_map(|kind| {
        let attribute = name.iter().find(|attribute| attribute.oid == kind)?;
        // The name is untrusted input that ends up in terminals and logs.
        let text: String = String::from_utf8_lossy(attribute.value.value())
            .chars()
            .filter(|c| !c.is_control())
            .take(NAME_CHARS_MAX)
            .collect();
        (!text.trim().is_empty()).then_some(text)
    })
}

fn instant(time: Time) -> SystemTime {
    // The last second of 9999 means "never expires", and is beyond jiff's range.
    let last = SystemTime::try_from(Timestamp::MAX).expect("the system's time reaches 9999");
    last.min(SystemTime::UNIX_EPOCH + time.to_unix_duration())
}

/// Formats the UTC date, such as `2026-12-23`.
pub(crate) fn day(time: SystemTime) -> String {
    Timestamp::try_from(time).unwrap_or(Timestamp::MAX).strftime("%F").to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_that_never_expires_has_a_last_day() {
        assert_eq!(day(instant(Time::INFINITY)), "9999-12-30");
    }

    #[test]
    fn malformed_certificate_has_no_facts() {
        for bytes in
            [&b""[..], b"\x30", b"\x30\x84\xff\xff\xff\xff", b"\x30\x03\x30\x01\xa0", b"\x30\x80"]
        {
            assert_eq!(Facts::of(&CertificateDer::from(bytes)), None);
        }
    }
}
