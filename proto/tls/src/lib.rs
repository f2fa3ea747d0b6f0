//! Builds rustls configurations from certificate and key files, with actionable error messages.
//!
//! [`Identity`] is a certificate to present, [`Trust`] verifies servers, and [`Admission`] verifies
//! clients. This crate does no network I/O.
//!
//! # Examples
//!
//! ```no_run
//! use std::path::Path;
//!
//! use qwerq_tls::{Identity, Trust, server_name};
//!
//! let identity = Identity::read(Path::new("broker.pem"), Path::new("broker.key"))?;
//! let server = rustls::ServerConnection::new(identity.server(false)?)?;
//!
//! let config = Trust::file(Path::new("ca.pem"))?.client(None)?;
//! let client = rustls::ClientConnection::new(config, server_name("localhost:9876")?)?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod admission;
mod certificate;
mod client_provider;
mod file;
mod identity;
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

/// Returns a crypto provider based on `ring`. The process-wide default provider is neither used nor
/// changed.
#[cfg(feature = "keys")]
#[expect(
    deprecated,
    reason = "the aws-lc-rs provider takes minutes to build, and adds only post-quantum key \
        exchange"
)]
#[must_use]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// Returns a crypto provider based on `ring`. It cannot load private keys, which requires the
/// `keys` feature.
#[cfg(not(feature = "keys"))]
#[must_use]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(client_provider::client_provider())
}
