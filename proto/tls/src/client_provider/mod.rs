//! A crypto provider that connects `ring` to rustls without enabling the `ring` feature of rustls.
//!
//! That feature would change the default provider of the whole program (docs/adr/security/0068).
//! These modules implement no algorithm: `ring` does the cryptography, `webpki` verifies
//! signatures, and rustls derives the keys. Private keys, QUIC and the extraction of traffic
//! secrets are not supported.
//!
//! It is modelled on the `ring` provider of [rustls](https://github.com/rustls/rustls), by Joseph
//! Birr-Pixton and contributors. `tests/client_provider/` compares the two.

mod hashing;
mod key_exchange;
mod records;
mod signatures;
mod suites;

use std::sync::Arc;

use ring::rand::{SecureRandom as _, SystemRandom};
use rustls::Error;
use rustls::crypto::{CryptoProvider, GetRandomFailed, KeyProvider, SecureRandom};
use rustls::pki_types::PrivateKeyDer;
use rustls::sign::SigningKey;

/// Returns the provider for connections that present no certificate.
pub(crate) fn client_provider() -> CryptoProvider {
    CryptoProvider {
        cipher_suites: suites::SUITES.to_vec(),
        kx_groups: key_exchange::GROUPS.to_vec(),
        signature_verification_algorithms: signatures::ALGORITHMS,
        secure_random: &OsRandom,
        key_provider: &NoPrivateKeys,
    }
}

/// The random number generator of the operating system.
#[derive(Debug)]
struct OsRandom;

impl SecureRandom for OsRandom {
    fn fill(&self, buffer: &mut [u8]) -> Result<(), GetRandomFailed> {
        SystemRandom::new().fill(buffer).or(Err(GetRandomFailed))
    }
}

/// A key provider that refuses every key.
#[derive(Debug)]
struct NoPrivateKeys;

impl KeyProvider for NoPrivateKeys {
    fn load_private_key(&self, _: PrivateKeyDer<'static>) -> Result<Arc<dyn SigningKey>, Error> {
        let reason = "loading a private key requires the `keys` feature of qwerq-tls";
        Err(Error::General(reason.to_owned()))
    }
}
