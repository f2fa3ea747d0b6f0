//! Locates a single flipped bit from a wrong CRC-32C.
//!
//! The CRC is linear: a flipped bit changes it by a value that depends on the bit's distance from the end alone. Two bits of data as long as
//! ours never change it alike, so one flipped bit can be put right. Worse damage looks like one flipped bit with a chance of one in 500
//! million for each byte of the data, so long data is given up. A checksum whose bits were all turned on purpose never looks like that.

/// CRC-32C's polynomial, reflected.
const POLYNOMIAL: u32 = 0x82f6_3b78;

/// Longest data in which a bit is looked for.
const BYTES_MAX: usize = 4 << 20;

/// A bit that was flipped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Flipped {
    /// In the data.
    Data {
        /// Which byte.
        byte: usize,
        /// What to XOR it with.
        mask: u8,
    },
    /// In the checksum; the data is right.
    Checksum,
}

/// The bit that was flipped in data of `bytes` bytes, or in its checksum; `None` when it was more than one.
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

/// `data` as it was written, if one bit of it or of its checksum is wrong. `computed` covers `data`, and may cover other bytes before it.
#[must_use]
pub(crate) fn corrected(data: &[u8], stored: u32, computed: u32) -> Option<Vec<u8>> {
    let flipped = flipped_bit(stored, computed, data.len())?;
    let mut data = data.to_vec();
    if let Flipped::Data { byte, mask } = flipped {
        data[byte] ^= mask;
    }
    Some(data)
}

/// What a change of the CRC was one byte earlier.
fn retreat(change: u32) -> u32 {
    (0..8).fold(change, |change, _| if change >> 31 == 1 { (change ^ POLYNOMIAL) << 1 | 1 } else { change << 1 })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_flipped_bit_is_found() {
        let data: Vec<u8> = (0..300_u32).map(|at| (at * 31).to_le_bytes()[0]).collect();
        let stored = crc32c::crc32c(&data);
        for bit in 0..data.len() * 8 {
            let (byte, mask) = (bit / 8, 1 << (bit % 8));
            let mut damaged = data.clone();
            damaged[byte] ^= mask;
            assert_eq!(flipped_bit(stored, crc32c::crc32c(&damaged), data.len()), Some(Flipped::Data { byte, mask }));
        }
        for bit in 0..32 {
            assert_eq!(flipped_bit(stored ^ 1 << bit, stored, data.len()), Some(Flipped::Checksum));
        }
    }

    #[test]
    fn two_flipped_bits_are_no_single_one() {
        let data = [7; 300];
        for (first, second) in [(0, 1), (5, 2_000), (1_000, 1_001), (3, 2_399)] {
            let mut damaged = data;
            damaged[first / 8] ^= 1 << (first % 8);
            damaged[second / 8] ^= 1 << (second % 8);
            assert_eq!(flipped_bit(crc32c::crc32c(&data), crc32c::crc32c(&damaged), data.len()), None);
        }
    }
}
