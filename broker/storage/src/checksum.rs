//! CRC-32C arithmetic: combines two checksums, and locates a single flipped bit from a wrong one.
//!
//! The CRC is linear: a flipped bit changes it by a value that depends on the bit's distance from
//! the end alone. At our data lengths no two bits cause the same change, so one flipped bit can be
//! corrected. Worse damage looks like one flipped bit with a chance of one in 500 million for each
//! byte of the data, so long data is not corrected. A checksum whose bits were all deliberately
//! inverted never looks like that.

/// CRC-32C's polynomial, reflected.
const POLYNOMIAL: u32 = 0x82f6_3b78;

/// The maximum data length that is searched for a flipped bit.
const BYTES_MAX: usize = 4 << 20;

/// The maximum data length whose checksum can be [`joined`] to another one.
const JOINED_BYTES_MAX: usize = 4 << 10;

/// `POWERS[n]` is the factor for a checksum that `n` more bytes follow: x to the power of `8 * n`.
/// The highest bit represents 1.
static POWERS: [u32; JOINED_BYTES_MAX + 1] = {
    let mut powers = [1 << 31; JOINED_BYTES_MAX + 1];
    let mut bit = 1;
    let mut power = 1_u32 << 31;
    while bit <= JOINED_BYTES_MAX * 8 {
        power = advance(power);
        if bit % 8 == 0 {
            powers[bit / 8] = power;
        }
        bit += 1;
    }
    powers
};

/// The maximum data length for [`of_short`].
const SHORT_BYTES_MAX: usize = 13;

/// `REMAINDERS[n][byte]` is what `byte` contributes to a checksum if `n` more bytes follow.
static REMAINDERS: [[u32; 256]; SHORT_BYTES_MAX] = {
    let mut remainders = [[0; 256]; SHORT_BYTES_MAX];
    let mut byte = 0_u32;
    while byte < 256 {
        let mut remainder = byte;
        let mut bit = 0;
        while bit < SHORT_BYTES_MAX * 8 {
            remainder = advance(remainder);
            remainders[bit / 8][byte as usize] = remainder;
            bit += 1;
        }
        byte += 1;
    }
    remainders
};

/// Multiplies a polynomial by x, modulo the CRC polynomial.
const fn advance(value: u32) -> u32 {
    if value & 1 == 1 { value >> 1 ^ POLYNOMIAL } else { value >> 1 }
}

/// Computes the CRC-32C of 4 to 13 bytes, such as a message key, with lookup tables. It equals
/// `crc32c::crc32c`, whose fixed cost per call dominates for data this short.
#[must_use]
#[inline]
pub(crate) fn of_short<const N: usize>(mut data: [u8; N]) -> u32 {
    const { assert!(4 <= N && N <= SHORT_BYTES_MAX) };
    for byte in &mut data[..4] {
        *byte = !*byte;
    }
    !remainder(data)
}

/// Computes a CRC without the inversions at its start and end.
#[inline]
fn remainder<const N: usize>(data: [u8; N]) -> u32 {
    let bytes = data.into_iter().rev().zip(&REMAINDERS);
    bytes.fold(0, |sum, (byte, remainders)| sum ^ remainders[usize::from(byte)])
}

/// Computes the checksum of two concatenated pieces from their checksums and the length of the
/// second. Returns `None` if the second piece is too long. `crc32c::crc32c_combine` does the same,
/// but takes longer than reading the data.
#[must_use]
pub(crate) fn joined(first: u32, second: u32, second_bytes: usize) -> Option<u32> {
    POWERS.get(second_bytes).map(|power| product(first, *power) ^ second)
}

/// Multiplies two polynomials modulo the CRC polynomial.
fn product(left: u32, right: u32) -> u32 {
    // An integer product of every fourth bit leaves room for its carries, which are masked away.
    const BITS: u64 = 0x1111_1111_1111_1111;
    let parts = |value: u32| [0, 1, 2, 3].map(|at| u64::from(value) & BITS << at);
    let left = parts(left);
    let right = parts(right);
    let column = |at: usize| {
        (0..4).fold(0, |sum, one| sum ^ (left[one] * right[(at + 4 - one) % 4])) & BITS << at
    };
    let [a, b, c, d, reduced @ ..] =
        ((column(0) | column(1) | column(2) | column(3)) << 1).to_le_bytes();
    u32::from_le_bytes(reduced) ^ remainder([a, b, c, d])
}

/// A bit that was flipped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Flipped {
    /// In the data.
    Data {
        /// The index of the byte.
        byte: usize,
        /// The mask that corrects it by XOR.
        mask: u8,
    },
    /// In the checksum; the data is right.
    Checksum,
}

/// Locates a single flipped bit in data of `bytes` bytes, or in its checksum. Returns `None` if no
/// single bit explains the difference, or if the data is too long to search.
#[must_use]
pub(crate) fn flipped_bit(stored: u32, computed: u32, bytes: usize) -> Option<Flipped> {
    let difference = stored ^ computed;
    if difference.is_power_of_two() {
        return Some(Flipped::Checksum);
    }
    if bytes > BYTES_MAX {
        return None;
    }
    let mut change = difference;
    for byte in (0..bytes).rev() {
        change = retreat(change);
        if let Some(mask) = u8::try_from(change).ok().filter(|mask| mask.is_power_of_two()) {
            return Some(Flipped::Data { byte, mask });
        }
    }
    None
}

/// Returns the original `data` if exactly one bit of it or of its checksum is wrong. `computed`
/// covers `data`, and may cover other bytes before it.
#[must_use]
pub(crate) fn corrected(data: &[u8], stored: u32, computed: u32) -> Option<Vec<u8>> {
    let flipped = flipped_bit(stored, computed, data.len())?;
    let mut data = data.to_vec();
    if let Flipped::Data { byte, mask } = flipped {
        data[byte] ^= mask;
    }
    Some(data)
}

/// Returns the CRC difference as it was one byte earlier.
fn retreat(change: u32) -> u32 {
    (0..8).fold(change, |change, _| {
        if change >> 31 == 1 { (change ^ POLYNOMIAL) << 1 | 1 } else { change << 1 }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_checksum_is_the_usual_one_for_every_byte_in_every_place() {
        for at in 0..SHORT_BYTES_MAX {
            for byte in 0..=u8::MAX {
                let mut data = [0x5a; SHORT_BYTES_MAX];
                data[at] = byte;
                assert_eq!(of_short(data), crc32c::crc32c(&data), "{data:?}");
            }
        }
    }

    #[test]
    fn joined_checksums_are_the_checksum_of_the_joined_data() {
        let data: Vec<u8> = (0..5_000_u32).map(|at| (at * at * 31).to_le_bytes()[1]).collect();
        for bytes in 0..=JOINED_BYTES_MAX {
            let whole = &data[..bytes + bytes % 23];
            let (first, second) = whole.split_at(bytes % 23);
            assert_eq!(
                joined(crc32c::crc32c(first), crc32c::crc32c(second), bytes),
                Some(crc32c::crc32c(whole)),
                "{bytes} bytes"
            );
        }
        assert_eq!(
            joined(!0, 0, JOINED_BYTES_MAX),
            Some(crc32c::crc32c_combine(!0, 0, JOINED_BYTES_MAX))
        );
        assert_eq!(joined(1, 2, JOINED_BYTES_MAX + 1), None);
    }

    #[test]
    fn every_flipped_bit_is_found() {
        let data: Vec<u8> = (0..300_u32).map(|at| (at * 31).to_le_bytes()[0]).collect();
        let stored = crc32c::crc32c(&data);
        for bit in 0..data.len() * 8 {
            let byte = bit / 8;
            let mask = 1 << (bit % 8);
            let mut damaged = data.clone();
            damaged[byte] ^= mask;
            assert_eq!(
                flipped_bit(stored, crc32c::crc32c(&damaged), data.len()),
                Some(Flipped::Data { byte, mask })
            );
        }
        for bit in 0..32 {
            assert_eq!(flipped_bit(stored ^ 1 << bit, stored, data.len()), Some(Flipped::Checksum));
        }
    }

    #[test]
    fn two_flipped_bits_are_not_mistaken_for_one() {
        let data = [7; 300];
        for (first, second) in [(0, 1), (5, 2_000), (1_000, 1_001), (3, 2_399)] {
            let mut damaged = data;
            damaged[first / 8] ^= 1 << (first % 8);
            damaged[second / 8] ^= 1 << (second % 8);
            assert_eq!(
                flipped_bit(crc32c::crc32c(&data), crc32c::crc32c(&damaged), data.len()),
                None
            );
        }
    }
}
