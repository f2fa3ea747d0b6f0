//! Finds the certificate in a chain that has expired, is not yet valid, or will expire first.
//!
//! Only dates are checked here. See `trust.rs` for verification.

use std::fmt;
use std::time::SystemTime;

use rustls::pki_types::CertificateDer;

use crate::certificate::{Facts, day};

/// A certificate, or one of its intermediates, has expired or is not yet valid.
///
/// It displays as a phrase that completes "the certificate ...".
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Lapse {
    /// The name of the invalid intermediate, or `None` if the leaf certificate is invalid.
    intermediate: Option<String>,
    /// True if expired, false if not yet valid.
    is_expired: bool,
    /// When the certificate expired, or when it becomes valid.
    at: SystemTime,
}

impl Lapse {
    /// Checks the validity period of `certificate` at `now`, then those of its issuers.
    pub(crate) fn of(
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: SystemTime,
    ) -> Option<Lapse> {
        let lapse = |facts: &Facts, intermediate| {
            let is_expired = facts.not_after < now;
            let at = if is_expired { facts.not_after } else { facts.not_before };
            (is_expired || facts.not_before > now).then_some(Lapse { intermediate, is_expired, at })
        };
        let mut signed = Facts::of(certificate)?;
        if let Some(own) = lapse(&signed, None) {
            return Some(own);
        }

        // Clients have their own copy of the root. The file may also contain unrelated
        // certificates, or an expired one next to its replacement.
        let mut others: Vec<Facts> = intermediates
            .iter()
            .filter_map(Facts::of)
            .filter(|facts| !facts.is_self_signed())
            .collect();
        loop {
            let issuers =
                others.iter().enumerate().filter(|(_, issuer)| signed.is_issued_by(issuer));
            let (at, _) = issuers.min_by_key(|(_, issuer)| lapse(issuer, None).is_some())?;
            signed = others.swap_remove(at);
            let name = signed.subject.clone().unwrap_or_else(|| "without a name".to_owned());
            if let Some(of_issuer) = lapse(&signed, Some(name)) {
                return Some(of_issuer);
            }
        }
    }

    /// Ranks the problem: 1 for an invalid intermediate, which some clients can work around, 2 for
    /// a certificate that is not yet valid, and 3 for an expired one.
    #[must_use]
    pub fn severity(&self) -> u8 {
        match (&self.intermediate, self.is_expired) {
            (Some(_), _) => 1,
            (None, false) => 2,
            (None, true) => 3,
        }
    }

    /// Returns a suggested fix, for use in error messages.
    #[must_use]
    pub fn remedy(&self) -> &'static str {
        match (&self.intermediate, self.is_expired) {
            (_, false) => "correct the clock of this machine, or wait",
            (None, true) => "renew it where the broker runs, or correct the clock of this machine",
            (Some(_), true) => {
                "add the CA's current intermediate certificate to the --tls-cert file"
            }
        }
    }
}

/// Returns the first expiry of `leaf` and the intermediates that lead from it to a root.
///
/// `others` is the rest of the file. Roots do not count, because clients have their own copy.
/// Neither do unrelated certificates, or those that have a replacement in the file.
pub(crate) fn chain_expiry(leaf: &Facts, mut others: Vec<Facts>, now: SystemTime) -> SystemTime {
    others.sort_by_key(|facts| facts.not_before);
    let mut expiry = leaf.not_after;
    let mut signed = leaf.clone();
    while let Some(at) = longest_lived_issuer(&signed, &others, now) {
        signed = others.remove(at);
        if signed.is_self_signed() {
            break;
        }
        expiry = expiry.min(signed.not_after);
    }
    expiry
}

/// Returns the index of the issuer of `signed` that expires last. A replacement that is not valid
/// yet counts if it begins in time. `candidates` must be sorted by their start.
fn longest_lived_issuer(signed: &Facts, candidates: &[Facts], now: SystemTime) -> Option<usize> {
    let mut best: Option<(usize, SystemTime)> = None;
    for (at, issuer) in candidates.iter().enumerate() {
        let is_better = best.is_none_or(|(_, until)| {
            issuer.not_after > until && issuer.not_before <= until.max(now)
        });
        if is_better && signed.is_issued_by(issuer) {
            best = Some((at, issuer.not_after));
        }
    }
    best.map(|(at, _)| at)
}

impl fmt::Display for Lapse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(name) = &self.intermediate {
            write!(f, "depends on an intermediate certificate ({name}) that ")?;
        }
        write!(
            f,
            "{} on {}",
            if self.is_expired { "has expired" } else { "is not valid yet; it begins" },
            day(self.at)
        )
    }
}
