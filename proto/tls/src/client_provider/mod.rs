//! A rustls crypto provider for clients without a certificate. It only adapts `ring`, which
//! implements all the algorithms.
//!
//! The `ring` feature of rustls does the same, but Cargo would enable it for the whole program. If
//! the program also enables `aws_lc_rs`, its calls to `ClientConfig::builder()` then panic.
//! `tests/openssl.rs` tests every cipher suite against OpenSSL.

mod records;

use std::sync::Arc;

use ring::rand::{SecureRandom as _, SystemRandom};
use ring::{aead, agreement, digest};
use rustls::crypto::tls12::PrfUsingHmac;
use rustls::crypto::tls13::HkdfUsingHmac;
use rustls::crypto::{
    ActiveKeyExchange, CipherSuiteCommon, CryptoProvider, GetRandomFailed, KeyExchangeAlgorithm,
    KeyProvider, SecureRandom, SharedSecret, SupportedKxGroup, WebPkiSupportedAlgorithms, hash,
    hmac,
};
use rustls::pki_types::PrivateKeyDer;
use rustls::sign::SigningKey;
use rustls::{
    CipherSuite, Error, NamedGroup, PeerMisbehaved, SignatureScheme, SupportedCipherSuite,
    Tls12CipherSuite, Tls13CipherSuite,
};
use webpki::ring as signatures;

use records::Cipher;

/// Returns a provider with the same cipher suites, groups and signature algorithms as rustls's
/// `ring` provider. It cannot load private keys.
pub(crate) fn client_provider() -> CryptoProvider {
    let suites = TLS13
        .iter()
        .map(SupportedCipherSuite::Tls13)
        .chain(TLS12.iter().map(SupportedCipherSuite::Tls12));
    CryptoProvider {
        cipher_suites: suites.collect(),
        kx_groups: GROUPS.iter().map(|group| -> &'static dyn SupportedKxGroup { group }).collect(),
        signature_verification_algorithms: SIGNATURES,
        secure_random: &Ring,
        key_provider: &Ring,
    }
}

static SHA256: Sha = Sha { hmac: &ring::hmac::HMAC_SHA256, name: hash::HashAlgorithm::SHA256 };
static SHA384: Sha = Sha { hmac: &ring::hmac::HMAC_SHA384, name: hash::HashAlgorithm::SHA384 };

static AES_128: SuiteAlgorithms = SuiteAlgorithms {
    cipher: Cipher { algorithm: &aead::AES_128_GCM, is_gcm: true },
    sha: &SHA256,
    hkdf: HkdfUsingHmac(&SHA256),
    prf: PrfUsingHmac(&SHA256),
};
static AES_256: SuiteAlgorithms = SuiteAlgorithms {
    cipher: Cipher { algorithm: &aead::AES_256_GCM, is_gcm: true },
    sha: &SHA384,
    hkdf: HkdfUsingHmac(&SHA384),
    prf: PrfUsingHmac(&SHA384),
};
static CHACHA20: SuiteAlgorithms = SuiteAlgorithms {
    cipher: Cipher { algorithm: &aead::CHACHA20_POLY1305, is_gcm: false },
    sha: &SHA256,
    hkdf: HkdfUsingHmac(&SHA256),
    prf: PrfUsingHmac(&SHA256),
};

static TLS13: [Tls13CipherSuite; 3] = [
    AES_256.tls13(CipherSuite::TLS13_AES_256_GCM_SHA384),
    AES_128.tls13(CipherSuite::TLS13_AES_128_GCM_SHA256),
    CHACHA20.tls13(CipherSuite::TLS13_CHACHA20_POLY1305_SHA256),
];

static TLS12: [Tls12CipherSuite; 6] = [
    AES_256.tls12(CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, ECDSA),
    AES_128.tls12(CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, ECDSA),
    CHACHA20.tls12(CipherSuite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256, ECDSA),
    AES_256.tls12(CipherSuite::TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384, RSA),
    AES_128.tls12(CipherSuite::TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, RSA),
    CHACHA20.tls12(CipherSuite::TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256, RSA),
];

const ECDSA: &[SignatureScheme] = &[
    SignatureScheme::ED25519,
    SignatureScheme::ECDSA_NISTP384_SHA384,
    SignatureScheme::ECDSA_NISTP256_SHA256,
];

const RSA: &[SignatureScheme] = &[
    SignatureScheme::RSA_PSS_SHA512,
    SignatureScheme::RSA_PSS_SHA384,
    SignatureScheme::RSA_PSS_SHA256,
    SignatureScheme::RSA_PKCS1_SHA512,
    SignatureScheme::RSA_PKCS1_SHA384,
    SignatureScheme::RSA_PKCS1_SHA256,
];

static GROUPS: [Group; 3] = [
    Group { name: NamedGroup::X25519, algorithm: &agreement::X25519 },
    Group { name: NamedGroup::secp256r1, algorithm: &agreement::ECDH_P256 },
    Group { name: NamedGroup::secp384r1, algorithm: &agreement::ECDH_P384 },
];

static SIGNATURES: WebPkiSupportedAlgorithms = WebPkiSupportedAlgorithms {
    all: &[
        signatures::ECDSA_P256_SHA256,
        signatures::ECDSA_P256_SHA384,
        signatures::ECDSA_P384_SHA256,
        signatures::ECDSA_P384_SHA384,
        signatures::ED25519,
        signatures::RSA_PSS_2048_8192_SHA256_LEGACY_KEY,
        signatures::RSA_PSS_2048_8192_SHA384_LEGACY_KEY,
        signatures::RSA_PSS_2048_8192_SHA512_LEGACY_KEY,
        signatures::RSA_PKCS1_2048_8192_SHA256,
        signatures::RSA_PKCS1_2048_8192_SHA384,
        signatures::RSA_PKCS1_2048_8192_SHA512,
        signatures::RSA_PKCS1_2048_8192_SHA256_ABSENT_PARAMS,
        signatures::RSA_PKCS1_2048_8192_SHA384_ABSENT_PARAMS,
        signatures::RSA_PKCS1_2048_8192_SHA512_ABSENT_PARAMS,
    ],
    // TLS 1.3 uses the first algorithm of a scheme. In TLS 1.2 a scheme does not fix the curve.
    mapping: &[
        (
            SignatureScheme::ECDSA_NISTP384_SHA384,
            &[signatures::ECDSA_P384_SHA384, signatures::ECDSA_P256_SHA384],
        ),
        (
            SignatureScheme::ECDSA_NISTP256_SHA256,
            &[signatures::ECDSA_P256_SHA256, signatures::ECDSA_P384_SHA256],
        ),
        (SignatureScheme::ED25519, &[signatures::ED25519]),
        (SignatureScheme::RSA_PSS_SHA512, &[signatures::RSA_PSS_2048_8192_SHA512_LEGACY_KEY]),
        (SignatureScheme::RSA_PSS_SHA384, &[signatures::RSA_PSS_2048_8192_SHA384_LEGACY_KEY]),
        (SignatureScheme::RSA_PSS_SHA256, &[signatures::RSA_PSS_2048_8192_SHA256_LEGACY_KEY]),
        (SignatureScheme::RSA_PKCS1_SHA512, &[signatures::RSA_PKCS1_2048_8192_SHA512]),
        (SignatureScheme::RSA_PKCS1_SHA384, &[signatures::RSA_PKCS1_2048_8192_SHA384]),
        (SignatureScheme::RSA_PKCS1_SHA256, &[signatures::RSA_PKCS1_2048_8192_SHA256]),
    ],
};

/// A cipher and the hash function that its suites use.
struct SuiteAlgorithms {
    cipher: Cipher,
    sha: &'static Sha,
    hkdf: HkdfUsingHmac<'static>,
    prf: PrfUsingHmac<'static>,
}

impl SuiteAlgorithms {
    const fn common(&'static self, suite: CipherSuite) -> CipherSuiteCommon {
        // The maximum number of records per key (RFC 8446, section 5.5).
        let confidentiality_limit = if self.cipher.is_gcm { 1 << 24 } else { u64::MAX };
        CipherSuiteCommon { suite, hash_provider: self.sha, confidentiality_limit }
    }

    const fn tls13(&'static self, suite: CipherSuite) -> Tls13CipherSuite {
        Tls13CipherSuite {
            common: self.common(suite),
            hkdf_provider: &self.hkdf,
            aead_alg: &self.cipher,
            quic: None,
        }
    }

    const fn tls12(
        &'static self,
        suite: CipherSuite,
        sign: &'static [SignatureScheme],
    ) -> Tls12CipherSuite {
        Tls12CipherSuite {
            common: self.common(suite),
            prf_provider: &self.prf,
            kx: KeyExchangeAlgorithm::ECDHE,
            sign,
            aead_alg: &self.cipher,
        }
    }
}

#[derive(Debug)]
struct Ring;

impl SecureRandom for Ring {
    fn fill(&self, bytes: &mut [u8]) -> Result<(), GetRandomFailed> {
        SystemRandom::new().fill(bytes).map_err(|_| GetRandomFailed)
    }
}

impl KeyProvider for Ring {
    fn load_private_key(&self, _: PrivateKeyDer<'static>) -> Result<Arc<dyn SigningKey>, Error> {
        Err(Error::General(
            "loading a private key requires the `keys` feature of qwerq-tls".to_owned(),
        ))
    }
}

struct Sha {
    hmac: &'static ring::hmac::Algorithm,
    name: hash::HashAlgorithm,
}

impl hash::Hash for Sha {
    fn start(&self) -> Box<dyn hash::Context> {
        Box::new(Hashing(digest::Context::new(self.hmac.digest_algorithm())))
    }

    fn hash(&self, data: &[u8]) -> hash::Output {
        hash::Output::new(digest::digest(self.hmac.digest_algorithm(), data).as_ref())
    }

    fn output_len(&self) -> usize {
        self.hmac.digest_algorithm().output_len()
    }

    fn algorithm(&self) -> hash::HashAlgorithm {
        self.name
    }
}

impl hmac::Hmac for Sha {
    fn with_key(&self, key: &[u8]) -> Box<dyn hmac::Key> {
        Box::new(HmacKey(ring::hmac::Key::new(*self.hmac, key)))
    }

    fn hash_output_len(&self) -> usize {
        self.hmac.digest_algorithm().output_len()
    }
}

struct Hashing(digest::Context);

impl hash::Context for Hashing {
    fn fork_finish(&self) -> hash::Output {
        hash::Output::new(self.0.clone().finish().as_ref())
    }

    fn fork(&self) -> Box<dyn hash::Context> {
        Box::new(Hashing(self.0.clone()))
    }

    fn finish(self: Box<Self>) -> hash::Output {
        hash::Output::new(self.0.finish().as_ref())
    }

    fn update(&mut self, data: &[u8]) {
        self.0.update(data);
    }
}

struct HmacKey(ring::hmac::Key);

impl hmac::Key for HmacKey {
    fn sign_concat(&self, first: &[u8], middle: &[&[u8]], last: &[u8]) -> hmac::Tag {
        let mut signing = ring::hmac::Context::with_key(&self.0);
        signing.update(first);
        for part in middle {
            signing.update(part);
        }
        signing.update(last);
        hmac::Tag::new(signing.sign().as_ref())
    }

    fn tag_len(&self) -> usize {
        self.0.algorithm().digest_algorithm().output_len()
    }
}

#[derive(Debug, Clone, Copy)]
struct Group {
    name: NamedGroup,
    algorithm: &'static agreement::Algorithm,
}

impl SupportedKxGroup for Group {
    fn start(&self) -> Result<Box<dyn ActiveKeyExchange>, Error> {
        let private =
            agreement::EphemeralPrivateKey::generate(self.algorithm, &SystemRandom::new())
                .map_err(|_| GetRandomFailed)?;
        let public = private.compute_public_key().map_err(|_| GetRandomFailed)?;
        Ok(Box::new(Exchange { group: *self, private, public }))
    }

    fn name(&self) -> NamedGroup {
        self.name
    }
}

struct Exchange {
    group: Group,
    private: agreement::EphemeralPrivateKey,
    public: agreement::PublicKey,
}

impl ActiveKeyExchange for Exchange {
    fn complete(self: Box<Self>, peer: &[u8]) -> Result<SharedSecret, Error> {
        // `ring` checks the peer's key: its length, its form, and that it is a point of the curve.
        let peer = agreement::UnparsedPublicKey::new(self.group.algorithm, peer);
        let agreed = agreement::agree_ephemeral(self.private, &peer, |secret: &[u8]| {
            SharedSecret::from(secret)
        });
        agreed.map_err(|_| Error::from(PeerMisbehaved::InvalidKeyShare))
    }

    fn pub_key(&self) -> &[u8] {
        self.public.as_ref()
    }

    fn group(&self) -> NamedGroup {
        self.group.name
    }
}

#[cfg(test)]
#[cfg(feature = "keys")]
mod tests {
    use std::io::{Read, Write};

    use rustls::pki_types::PrivatePkcs8KeyDer;
    use rustls::{
        ClientConfig, ClientConnection, Connection, RootCertStore, ServerConfig, ServerConnection,
    };

    use super::*;

    fn pass(from: &mut Connection, to: &mut Connection) {
        let mut bytes = Vec::new();
        while from.wants_write() {
            from.write_tls(&mut bytes).unwrap();
        }
        let mut bytes = &bytes[..];
        while !bytes.is_empty() {
            to.read_tls(&mut bytes).unwrap();
            to.process_new_packets().unwrap();
        }
    }

    #[test]
    fn each_suite_and_group_talks_with_the_provider_of_rustls() {
        let key = rcgen::KeyPair::generate().unwrap();
        let certificate = rcgen::CertificateParams::new(vec!["broker".to_owned()])
            .unwrap()
            .self_signed(&key)
            .unwrap()
            .der()
            .clone();
        let mut roots = RootCertStore::empty();
        roots.add(certificate.clone()).unwrap();
        let server = ServerConfig::builder_with_provider(crate::provider())
            .with_safe_default_protocol_versions()
            .unwrap();
        let private = PrivatePkcs8KeyDer::from(key.serialize_der());
        let server = Arc::new(
            server
                .with_no_client_auth()
                .with_single_cert(vec![certificate], private.into())
                .unwrap(),
        );

        // The last three suites differ from the three before them only in that they want an RSA
        // key.
        for (suite, group) in client_provider()
            .cipher_suites
            .into_iter()
            .take(6)
            .zip(client_provider().kx_groups.into_iter().cycle())
        {
            let provider = Arc::new(CryptoProvider {
                cipher_suites: vec![suite],
                kx_groups: vec![group],
                ..client_provider()
            });
            let client = ClientConfig::builder_with_provider(provider)
                .with_safe_default_protocol_versions()
                .unwrap();
            let client =
                Arc::new(client.with_root_certificates(roots.clone()).with_no_client_auth());
            let mut client = Connection::from(
                ClientConnection::new(client, "broker".try_into().unwrap()).unwrap(),
            );
            let mut server = Connection::from(ServerConnection::new(Arc::clone(&server)).unwrap());
            client.writer().write_all(b"ping").unwrap();
            server.writer().write_all(b"pong").unwrap();
            for _ in 0..4 {
                pass(&mut client, &mut server);
                pass(&mut server, &mut client);
            }

            let mut asked = [0; 4];
            let mut answered = [0; 4];
            server.reader().read_exact(&mut asked).unwrap();
            client.reader().read_exact(&mut answered).unwrap();
            assert_eq!((&asked, &answered), (b"ping", b"pong"), "{suite:?}");
        }
    }
}
