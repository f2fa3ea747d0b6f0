//! Extracts the subject, issuer and validity period of an X.509 certificate.
//!
//! Chain verification is left to rustls. Details that cannot be parsed here are omitted from error
//! messages.

use std::time::SystemTime;

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use ring::digest;
use rustls::pki_types::CertificateDer;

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
    /// The DER-encoded distinguished names of the subject and issuer.
    subject_der: Vec<u8>,
    issuer_der: Vec<u8>,
    /// The identifiers of the subject's and the issuer's key, if the certificate has them.
    subject_key_id: Option<Vec<u8>>,
    issuer_key_id: Option<Vec<u8>>,
}

const SEQUENCE: u8 = 0x30;
const OCTET_STRING: u8 = 0x04;
const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;
/// The version, which certificates of version 1 leave out.
const VERSION: u8 = 0xa0;
const EXTENSIONS: u8 = 0xa3;
/// 2.5.4.3 and 2.5.4.10, with their tags and lengths.
const COMMON_NAME: &[u8] = &[0x06, 0x03, 0x55, 0x04, 0x03];
const ORGANISATION: &[u8] = &[0x06, 0x03, 0x55, 0x04, 0x0a];
/// 2.5.29.17, with its tag and length.
const ALTERNATIVE_NAMES: &[u8] = &[0x06, 0x03, 0x55, 0x1d, 0x11];
/// 2.5.29.14 and 2.5.29.35, likewise.
const SUBJECT_KEY_ID: &[u8] = &[0x06, 0x03, 0x55, 0x1d, 0x0e];
const AUTHORITY_KEY_ID: &[u8] = &[0x06, 0x03, 0x55, 0x1d, 0x23];
/// The first field of the authority key identifier.
const KEY_IDENTIFIER: u8 = 0x80;

/// Names are truncated to this many characters.
const NAME_CHARS_MAX: usize = 100;

impl Facts {
    /// Parses a DER certificate. Returns `None` if it is malformed.
    #[must_use]
    pub fn of(certificate: &CertificateDer<'_>) -> Option<Facts> {
        let mut rest = certificate.as_ref();
        let mut certificate = value(&mut rest, SEQUENCE)?;
        let mut fields = value(&mut certificate, SEQUENCE)?;
        if fields.first() == Some(&VERSION) {
            next(&mut fields)?;
        }

        let _serial = next(&mut fields)?;
        let _algorithm = next(&mut fields)?;
        let issuer = value(&mut fields, SEQUENCE)?;
        let mut validity = value(&mut fields, SEQUENCE)?;
        let subject = value(&mut fields, SEQUENCE)?;
        let extensions =
            std::iter::from_fn(|| next(&mut fields)).find(|(tag, _)| *tag == EXTENSIONS);
        let extensions =
            extensions.and_then(|(_, mut list)| value(&mut list, SEQUENCE)).unwrap_or_default();
        let subject_key_id = extension(extensions, SUBJECT_KEY_ID)
            .and_then(|mut content| value(&mut content, OCTET_STRING));
        let issuer_key_id = extension(extensions, AUTHORITY_KEY_ID)
            .and_then(|mut content| value(&mut value(&mut content, SEQUENCE)?, KEY_IDENTIFIER));
        Some(Facts {
            subject: name(subject),
            issuer: name(issuer),
            not_before: time(&mut validity)?,
            not_after: time(&mut validity)?,
            has_names: extension(extensions, ALTERNATIVE_NAMES).is_some(),
            subject_der: subject.to_vec(),
            issuer_der: issuer.to_vec(),
            subject_key_id: subject_key_id.map(<[u8]>::to_vec),
            issuer_key_id: issuer_key_id.map(<[u8]>::to_vec),
        })
    }

    /// Whether this certificate's issuer is the subject of `other`. Does not verify the signature.
    pub(crate) fn is_issued_by(&self, other: &Facts) -> bool {
        self.issuer_der == other.subject_der
    }

    /// Like [`Facts::is_issued_by`], but false for a CA that has the issuer's name and another key.
    pub(crate) fn is_issued_by_key_of(&self, other: &Facts) -> bool {
        match (&self.issuer_key_id, &other.subject_key_id) {
            (Some(wanted), Some(found)) if wanted != found => false,
            _ => self.is_issued_by(other),
        }
    }

    /// Whether the issuer and the subject are the same.
    pub(crate) fn is_self_signed(&self) -> bool {
        self.is_issued_by(self)
    }
}

/// Returns the certificate hash for `tls-server-end-point` channel binding (RFC 5929), or `None` if
/// the signature algorithm has no supported hash function.
#[must_use]
pub fn end_point_hash(certificate: &CertificateDer<'_>) -> Option<Vec<u8>> {
    const OBJECT_IDENTIFIER: u8 = 0x06;
    /// 1.2.840.113549.1.1 and 1.2.840.10045.4.3; one more number names the hash.
    const RSA: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x01];
    const ECDSA: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 0x04, 0x03];
    let mut parts = value(&mut certificate.as_ref(), SEQUENCE)?;
    let _signed = next(&mut parts)?;
    let algorithm = value(&mut value(&mut parts, SEQUENCE)?, OBJECT_IDENTIFIER)?;
    let hash = match algorithm.split_last()? {
        // RFC 5929 replaces MD5 and SHA-1 with SHA-256.
        (4 | 5 | 11, RSA) | (2, ECDSA) => &digest::SHA256,
        (12, RSA) | (3, ECDSA) => &digest::SHA384,
        (13, RSA) | (4, ECDSA) => &digest::SHA512,
        _ => return None,
    };
    Some(digest::digest(hash, certificate.as_ref()).as_ref().to_vec())
}

/// Whether the input is exactly one DER SEQUENCE, as a complete certificate or key is.
pub(crate) fn is_one_sequence(mut der: &[u8]) -> bool {
    value(&mut der, SEQUENCE).is_some() && der.is_empty()
}

/// Tag and value of the next element.
fn next<'a>(input: &mut &'a [u8]) -> Option<(u8, &'a [u8])> {
    let [tag, first, rest @ ..] = *input else { return None };
    let (length, rest) = match *first {
        short @ 0..0x80 => (usize::from(short), rest),
        long => {
            let (digits, rest) = rest.split_at_checked(usize::from(long & 0x7f))?;
            // Anything longer would not fit in a handshake.
            let length = (digits.len() <= 3).then(|| {
                digits.iter().fold(0, |length, digit| length << 8 | usize::from(*digit))
            })?;
            (length, rest)
        }
    };
    let (value, rest) = rest.split_at_checked(length)?;
    *input = rest;
    Some((*tag, value))
}

/// Returns the value of the next element if it has the expected tag.
fn value<'a>(input: &mut &'a [u8], expected: u8) -> Option<&'a [u8]> {
    next(input).filter(|(tag, _)| *tag == expected).map(|(_, value)| value)
}

/// Returns the content of the extension with the given object identifier.
fn extension<'a>(mut extensions: &'a [u8], identifier: &[u8]) -> Option<&'a [u8]> {
    let mut fields = std::iter::from_fn(|| value(&mut extensions, SEQUENCE))
        .find_map(|extension| extension.strip_prefix(identifier))?;
    // The flag `critical` may come before the content.
    let (_, content) =
        std::iter::from_fn(|| next(&mut fields)).find(|(tag, _)| *tag == OCTET_STRING)?;
    Some(content)
}

/// Returns the common name, or else the organisation, of a distinguished name.
fn name(name: &[u8]) -> Option<String> {
    [COMMON_NAME, ORGANISATION].into_iter().find_map(|kind| {
        let at = name.windows(kind.len()).position(|window| window == kind)?;
        let (_, text) = next(&mut &name[at + kind.len()..])?;
        // The name is untrusted input that ends up in terminals and logs.
        let text: String = String::from_utf8_lossy(text)
            .chars()
            .filter(|c| !c.is_control())
            .take(NAME_CHARS_MAX)
            .collect();
        (!text.trim().is_empty()).then_some(text)
    })
}

/// Parses `YYMMDDHHMMSSZ` or `YYYYMMDDHHMMSSZ` (RFC 5280).
fn time(input: &mut &[u8]) -> Option<SystemTime> {
    let (tag, text) = next(input)?;
    let text = std::str::from_utf8(text).ok()?;
    let century = match tag {
        UTC_TIME if text < "50" => "20",
        UTC_TIME => "19",
        GENERALIZED_TIME => "",
        _ => return None,
    };
    let time = DateTime::strptime("%Y%m%d%H%M%SZ", format!("{century}{text}")).ok()?;
    // The last second of 9999 means "never expires", and is beyond jiff's range.
    SystemTime::try_from(TimeZone::UTC.to_timestamp(time).unwrap_or(Timestamp::MAX)).ok()
}

/// Formats the UTC date, such as `2026-12-23`.
pub(crate) fn day(time: SystemTime) -> String {
    Timestamp::try_from(time).unwrap_or(Timestamp::MAX).strftime("%F").to_string()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn certificate_times_parse_to_the_right_instant_and_date() {
        for (tag, text, seconds, shown) in [
            (UTC_TIME, "700101000000Z", 0, "1970-01-01"),
            (UTC_TIME, "000229235959Z", 951_868_799, "2000-02-29"),
            (UTC_TIME, "491231235959Z", 2_524_607_999, "2049-12-31"),
            (GENERALIZED_TIME, "20500301000000Z", 2_529_705_600, "2050-03-01"),
            (GENERALIZED_TIME, "21000228120000Z", 4_107_499_200, "2100-02-28"),
            (GENERALIZED_TIME, "99981231235959Z", 253_370_764_799, "9998-12-31"),
        ] {
            let mut element = vec![tag, u8::try_from(text.len()).expect("short")];
            element.extend_from_slice(text.as_bytes());
            let time = time(&mut &element[..]).expect(text);
            assert_eq!(time, SystemTime::UNIX_EPOCH + Duration::from_secs(seconds), "{text}");
            assert_eq!(day(time), shown);
        }
    }

    #[test]
    fn a_certificate_that_never_expires_has_a_last_day() {
        let last = time(&mut &b"\x18\x0f99991231235959Z"[..]).expect("RFC 5280 has it");
        assert_eq!(day(last), "9999-12-30");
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
