//! [`Column`]: one number for each message of a chunk. A full chunk uses frame-of-reference
//! encoding.

use std::fmt::Debug;

/// Numbers indexed by position.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Column {
    /// All numbers are equal.
    Same(u32),
    /// The minimum, and an 8-bit offset from it for each number.
    Bytes(u32, Box<[u8]>),
    /// The minimum, and a 16-bit offset from it for each number.
    Shorts(u32, Box<[u16]>),
    /// Uncompressed. Only this form can grow.
    Words(Vec<u32>),
}

impl Default for Column {
    fn default() -> Column {
        Column::Words(Vec::new())
    }
}

impl Column {
    /// Returns the number at a position, which must exist.
    pub(crate) fn get(&self, at: usize) -> u32 {
        match self {
            Column::Same(number) => *number,
            Column::Bytes(least, above) => least + u32::from(above[at]),
            Column::Shorts(least, above) => least + u32::from(above[at]),
            Column::Words(numbers) => numbers[at],
        }
    }

    pub(crate) fn push(&mut self, number: u32) {
        match self {
            Column::Words(numbers) => numbers.push(number),
            _ => panic!("nothing comes behind a full chunk"),
        }
    }

    /// Returns the bytes that the column has allocated.
    pub(crate) fn memory_bytes(&self) -> usize {
        match self {
            Column::Same(_) => 0,
            Column::Bytes(_, above) => above.len(),
            Column::Shorts(_, above) => 2 * above.len(),
            Column::Words(numbers) => 4 * numbers.capacity(),
        }
    }

    /// Compresses the column. Nothing may be pushed afterwards.
    pub(crate) fn finish(&mut self) {
        let Column::Words(numbers) = self else { return };
        let (Some(&least), Some(&most)) = (numbers.iter().min(), numbers.iter().max()) else {
            return;
        };
        *self = match most - least {
            0 => Column::Same(least),
            1..=0xff => Column::Bytes(least, above(least, numbers)),
            0x100..=0xffff => Column::Shorts(least, above(least, numbers)),
            _ => return,
        };
    }
}

/// Returns the offset of each number from `least`.
fn above<T: TryFrom<u32, Error: Debug>>(least: u32, numbers: &[u32]) -> Box<[T]> {
    numbers
        .iter()
        .map(|number| T::try_from(number - least).expect("the caller has looked at the largest"))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the bytes per number.
    fn width(column: &Column) -> usize {
        match column {
            Column::Same(_) => 0,
            Column::Bytes(..) => 1,
            Column::Shorts(..) => 2,
            Column::Words(_) => 4,
        }
    }

    #[test]
    fn finished_column_uses_the_narrowest_width() {
        let cases: [(&[u32], usize); 6] = [
            (&[7, 7, 7], 0),
            (&[0, 255], 1),
            (&[70_255, 70_000], 1),
            (&[1, 257], 2),
            (&[0, u32::MAX], 4),
            (&[], 4),
        ];
        for (numbers, expected) in cases {
            let mut column = Column::default();
            for number in numbers {
                column.push(*number);
            }
            column.finish();
            assert_eq!(width(&column), expected, "{numbers:?}");
            assert!((0..).zip(numbers).all(|(at, number)| column.get(at) == *number), "{column:?}");
        }
    }
}
