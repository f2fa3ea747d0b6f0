//! Ephemeral elliptic-curve Diffie-Hellman (RFC 8446, section 4.2.8.2).

use ring::agreement::{self, EphemeralPrivateKey, PublicKey, UnparsedPublicKey};
use ring::error::Unspecified;
use ring::rand::SystemRandom;
use rustls::crypto::{ActiveKeyExchange, SharedSecret, SupportedKxGroup};
use rustls::ffdhe_groups::FfdheGroup;
use rustls::{Error, NamedGroup, PeerMisbehaved};

/// The groups in order of preference. The first message of a handshake has a key share for the
/// first group only, and a broker that prefers another group asks again. A rustls server ranks the
/// groups itself, and prefers P-384 to the other two.
pub(super) static GROUPS: [&dyn SupportedKxGroup; 3] = [
    &Curve { name: NamedGroup::secp384r1, algorithm: &agreement::ECDH_P384 },
    &Curve { name: NamedGroup::X25519, algorithm: &agreement::X25519 },
    &Curve { name: NamedGroup::secp256r1, algorithm: &agreement::ECDH_P256 },
];

#[derive(Clone, Copy, Debug)]
struct Curve {
    name: NamedGroup,
    algorithm: &'static agreement::Algorithm,
}

impl SupportedKxGroup for Curve {
    fn name(&self) -> NamedGroup {
        self.name
    }

    fn start(&self) -> Result<Box<dyn ActiveKeyExchange>, Error> {
        match KeyPair::generate(*self) {
            Ok(pair) => Ok(Box::new(pair)),
            Err(Unspecified) => Err(Error::FailedToGetRandomBytes),
        }
    }

    // The default method would link the parameters of all finite-field groups into the program.
    fn ffdhe_group(&self) -> Option<FfdheGroup<'static>> {
        None
    }
}

/// Our keys for a single exchange.
struct KeyPair {
    curve: Curve,
    private: EphemeralPrivateKey,
    public: PublicKey,
}

impl KeyPair {
    fn generate(curve: Curve) -> Result<KeyPair, Unspecified> {
        let private = EphemeralPrivateKey::generate(curve.algorithm, &SystemRandom::new())?;
        Ok(KeyPair { curve, public: private.compute_public_key()?, private })
    }
}

impl ActiveKeyExchange for KeyPair {
    fn group(&self) -> NamedGroup {
        self.curve.name
    }

    fn pub_key(&self) -> &[u8] {
        self.public.as_ref()
    }

    /// `ring` makes the checks that TLS requires of the peer's share. It refuses a wrong length, a
    /// point that is compressed or not on the curve, and an X25519 result of zero.
    fn complete(self: Box<Self>, peer_share: &[u8]) -> Result<SharedSecret, Error> {
        let peer_share = UnparsedPublicKey::new(self.curve.algorithm, peer_share);
        agreement::agree_ephemeral(self.private, &peer_share, |secret| secret.into())
            .or(Err(Error::PeerMisbehaved(PeerMisbehaved::InvalidKeyShare)))
    }

    fn ffdhe_group(&self) -> Option<FfdheGroup<'static>> {
        self.curve.ffdhe_group()
    }
}
