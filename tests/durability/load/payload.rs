//! Payloads that identify their message, so that any delivery can be checked byte for byte.

use bytes::Bytes;

use crate::support::rng::Rng;

/// The length of the header, which holds the client and the number.
const HEAD: usize = 16;

/// Returns the payload of a client's message: usually up to 1.6 KB, and occasionally up to 64 KB.
pub(crate) fn payload(client: u64, number: u64) -> Bytes {
    let mut rng = Rng::new(client << 48 | number);
    let words = if rng.percent(5) { rng.below(8_000) } else { rng.below(200) };
    [
        client.to_be_bytes().to_vec(),
        number.to_be_bytes().to_vec(),
        rng.next().to_be_bytes().repeat(words),
    ]
    .concat()
    .into()
}

/// Checks a client's payload, and returns its number.
#[track_caller]
pub(crate) fn number(client: u64, found: &[u8]) -> u64 {
    assert!(found.len() >= HEAD, "a payload of {} bytes was never published", found.len());
    let number = u64::from_be_bytes(found[8..HEAD].try_into().expect("eight bytes"));
    assert!(
        found == payload(client, number),
        "a payload of client {client}, perhaps message {number}, has changed"
    );
    number
}
