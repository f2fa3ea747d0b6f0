//! Whether a certificate and those between it and its authority are valid at a moment, and which of
//! them is not.
//!
//! It looks at dates only. Whether a certificate is trusted is decided in `trust.rs`.

use std::fmt;
use std::time::SystemTime;

use rustls::pki_types::CertificateDer;

use crate::certificate::{Facts, day};

/// Why clients refuse a certificate for its dates. `Display` completes a sentence that begins with
/// the certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Lapse {
    /// The name of the intermediate certificate that is not valid; `None`: the certificate itself
    /// is not.
    intermediate: Option<String>,
    /// It has expired; otherwise it is not valid yet.
    is_over: bool,
    /// When it has ended, or when it begins.
    at: SystemTime,
}

impl Lapse {
    /// What is wrong with the dates of a certificate at that moment, or else with those of an
    /// issuer among `between`.
    pub(crate) fn of(
        certificate: &CertificateDer<'_>,
        between: &[CertificateDer<'_>],
        now: SystemTime,
    ) -> Option<Lapse> {
        let lapse = |facts: &Facts, intermediate| {
            let is_over = facts.not_after < now;
            let at = if is_over { facts.not_after } else { facts.not_before };
            (is_over || facts.not_before > now).then_some(Lapse { intermediate, is_over, at })
        };
        let mut signed = Facts::of(certificate)?;
        if let Some(own) = lapse(&signed, None) {
            return Some(own);
        }
        // Clients have the root themselves. Files also have certificates that nothing needs, and
        // the old one beside its renewal.
        let mut others: Vec<Facts> =
            between.iter().filter_map(Facts::of).filter(|facts| !facts.is_self_signed()).collect();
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

    /// How bad it is, from 1. Some clients find a way around an intermediate, and a certificate
    /// that is not valid yet will be.
    #[must_use]
    pub fn severity(&self) -> u8 {
        match (&self.intermediate, self.is_over) {
            (Some(_), _) => 1,
            (None, false) => 2,
            (None, true) => 3,
        }
    }

    /// What to do about it.
    #[must_use]
    pub fn remedy(&self) -> &'static str {
        match (&self.intermediate, self.is_over) {
            (_, false) => "correct the clock of this machine, or wait",
            (None, true) => "renew it where the broker runs, or correct the clock of this machine",
            (Some(_), true) => {
                "put the current intermediate certificate of its authority into the file of \
                 --tls-cert"
            }
        }
    }
}

impl fmt::Display for Lapse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(name) = &self.intermediate {
            write!(f, "depends on an intermediate certificate ({name}) that ")?;
        }
        write!(
            f,
            "{} on {}",
            if self.is_over { "has expired" } else { "is not valid yet; it begins" },
            day(self.at)
        )
    }
}
