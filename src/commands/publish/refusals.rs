//! Reports lines that were not published, collapsing repeats of the same error.

use std::collections::HashMap;

use crate::failure::Failure;

/// Maximum number of distinct errors to track. Lines with further errors are each reported in full.
const REASONS_MAX: usize = 1_000;

/// Refused lines by their reason.
#[derive(Debug)]
pub(super) struct Refusals {
    /// How often the same error is printed in full.
    repeats_max: usize,
    reasons: HashMap<String, Reason>,
    pub(super) count: u64,
}

#[derive(Debug)]
struct Reason {
    first: u64,
    printed: usize,
    /// Lines that were only counted.
    more: Ranges,
}

impl Refusals {
    pub(super) fn new(repeats_max: usize) -> Refusals {
        Refusals { repeats_max, reasons: HashMap::new(), count: 0 }
    }

    /// Records a failed line, and returns the text to print immediately, if any.
    pub(super) fn add(&mut self, line: u64, failure: &Failure) -> Option<String> {
        self.count += 1;
        let report = || Some(failure.report_at(&format!("line {line}")).trim_end().to_owned());
        let key = failure.report();
        match self.reasons.get_mut(&key) {
            Some(reason) if reason.printed >= self.repeats_max => {
                reason.more.add(line);
                None
            }
            Some(reason) => {
                reason.printed += 1;
                report()
            }
            None => {
                if self.reasons.len() < REASONS_MAX {
                    self.reasons
                        .insert(key, Reason { first: line, printed: 1, more: Ranges::default() });
                }
                report()
            }
        }
    }

    /// Returns the closing summary of lines whose error was already reported.
    pub(super) fn rest(&self) -> Vec<String> {
        let mut reasons: Vec<&Reason> =
            self.reasons.values().filter(|reason| !reason.more.is_empty()).collect();
        reasons.sort_by_key(|reason| reason.first);
        reasons
            .iter()
            .map(|reason| {
                format!("error: {}: the same as line {}", reason.more.words(), reason.first)
            })
            .collect()
    }
}

/// Maximum number of ranges to list. Further lines are only counted.
const RANGES_MAX: usize = 10;

/// A set of line numbers, with consecutive ones merged into ranges.
#[derive(Debug, Default)]
pub(super) struct Ranges {
    first: Vec<(u64, u64)>,
    more: u64,
    last: Option<u64>,
}

impl Ranges {
    /// Adds a line, and returns whether it starts a new range.
    pub(super) fn add(&mut self, line: u64) -> bool {
        let follows = self.last.replace(line).is_some_and(|last| last + 1 == line);
        let has_room = self.first.len() < RANGES_MAX;
        match self.first.last_mut() {
            Some((_, last)) if follows && self.more == 0 => *last = line,
            _ if has_room => self.first.push((line, line)),
            _ => self.more += 1,
        }
        !follows
    }

    pub(super) fn is_empty(&self) -> bool {
        self.first.is_empty()
    }

    /// Formats the ranges, such as `lines 3 to 5, line 9`. After the tenth range it appends text
    /// such as ` and 70 more up to line 200`.
    pub(super) fn words(&self) -> String {
        let range = |(first, last): &(u64, u64)| {
            if first == last { format!("line {first}") } else { format!("lines {first} to {last}") }
        };
        let first = self.first.iter().map(range).collect::<Vec<_>>().join(", ");
        match self.last {
            Some(last) if self.more > 0 => {
                format!("{first} and {} more up to line {last}", self.more)
            }
            _ => first,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_error_is_summarized_as_ranges_after_the_limit() {
        let mut refusals = Refusals::new(2);
        let printed: Vec<u64> = [1, 2, 3, 4, 7]
            .into_iter()
            .filter(|line| refusals.add(*line, &Failure::failed("x")).is_some())
            .collect();
        assert_eq!(printed, [1, 2]);
        assert_eq!(refusals.add(5, &Failure::failed("y")).as_deref(), Some("error: line 5: y"));
        assert_eq!(
            (refusals.count, refusals.rest()),
            (6, vec!["error: lines 3 to 4, line 7: the same as line 1".to_owned()])
        );
    }

    #[test]
    fn lines_after_the_tenth_range_are_only_counted() {
        let mut ranges = Ranges::default();
        assert!((1..=10).all(|number| ranges.add(2 * number)));
        assert!(!ranges.add(21), "the tenth range goes on");
        let first = "line 2, line 4, line 6, line 8, line 10, line 12, line 14, line 16, line 18, \
            lines 20 to 21";
        assert_eq!(ranges.words(), first);
        assert_eq!([23, 24, 99].map(|line| ranges.add(line)), [true, false, true]);
        assert_eq!(ranges.words(), format!("{first} and 3 more up to line 99"));
    }
}
