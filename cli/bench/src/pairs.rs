//! Compares two configurations in alternating pairs. Noise that outlasts a pair affects both sides,
//! and the median discards noise that affects only one.

use std::time::Duration;

use crate::load::{Load, Until};

/// Number of pairs in a comparison.
pub(crate) const PAIRS: usize = 11;

/// Returns both sides, in an order that alternates from pair to pair.
pub(crate) fn order<T>(pair: usize, mut sides: [T; 2]) -> [T; 2] {
    if !pair.is_multiple_of(2) {
        sides.reverse();
    }
    sides
}

/// The middle value.
pub(crate) fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

/// A load that is short enough to run many times.
pub(crate) fn short(load: &Load) -> Load {
    let until = match load.until {
        Until::Elapsed(time) => Until::Elapsed(time.min(Duration::from_millis(700))),
        messages @ Until::Messages(_) => messages,
    };
    Load { until, ..load.clone() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pairs_alternate_and_the_median_ignores_outliers() {
        assert_eq!(order(0, ['a', 'b']), ['a', 'b']);
        assert_eq!(order(1, ['a', 'b']), ['b', 'a']);
        assert_eq!(median(vec![1.0, 0.9, 50.0, 1.1, 1.05]), 1.05);
    }
}
