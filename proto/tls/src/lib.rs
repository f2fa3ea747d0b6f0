//! Certificates and keys from files, what rustls is told about them, and sentences for what is
//! wrong with them.
//!
//! This crate never sees a socket: brokers and clients bring their own. Read on in `identity.rs`
//! for those who show a certificate, in `trust.rs` for clients that check one, and in
//! `admission.rs` for servers that do.

mod admission;
mod certificate;
mod client_provider;
mod file;
mod identity;
mod pem;
mod refusal;
mod trust;
mod validity;

use std::sync::Arc;

use rustls::crypto::CryptoProvider;

pub use admission::Admission;
pub use certificate::{Facts, end_point_hash};
pub use file::{FileError, is_file_name};
pub use identity::Identity;
pub use refusal::{CertificateRefused, explained};
pub use trust::{Trust, server_name};
pub use validity::Lapse;

/// The algorithms. There is no choice of a process for us to heed: a program may use another
/// library's.
#[cfg(feature = "keys")]
#[expect(
    deprecated,
    reason = "the other provider takes minutes to build; what it has more is an exchange of keys \
        that quantum computers cannot break"
)]
#[must_use]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// The algorithms. Without the feature `keys` they load no private key.
#[cfg(not(feature = "keys"))]
#[must_use]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(client_provider::client_provider())
}
