//! Shortens a stack trace to the length that the broker keeps.
//!
//! The error is at one end of a stack trace, and its root cause is often at the other. So the cut
//! is in the middle, and a line marks it.

use std::borrow::Cow;

/// The line that replaces omitted lines.
const CUT: &str = "\n[... lines omitted by the broker ...]\n";

/// Begins each further exception of a chain on the JVM.
const CAUSE: &str = "\nCaused by";

/// Returns at most `bytes_max` bytes of a stack trace: its beginning, its end and its last cause.
#[must_use]
#[inline]
pub fn shortened(stack: &str, bytes_max: usize) -> Cow<'_, str> {
    if stack.len() <= bytes_max {
        return Cow::Borrowed(stack);
    }
    Cow::Owned(kept_parts(stack, bytes_max.saturating_sub(2 * CUT.len())).join(CUT))
}

/// Returns whether [`shortened`] has omitted a part of this text.
#[must_use]
pub fn is_shortened(text: &str) -> bool {
    text.contains(CUT)
}

fn kept_parts(stack: &str, room: usize) -> Vec<&str> {
    let head = first_lines(stack, room / 3);
    let rest = &stack[head.len()..];
    let room = room - head.len();
    let tail = last_lines(rest, room);
    match rest.rfind(CAUSE).map(|at| &rest[at + 1..]) {
        Some(cause) if cause.len() > tail.len() => {
            let beginning = first_lines(cause, room / 2);
            vec![head, beginning, last_lines(cause, room - beginning.len())]
        }
        // Without a final line that fits, the beginning gets all the room.
        _ if tail.is_empty() => vec![first_lines(stack, head.len() + room), ""],
        _ => vec![head, tail],
    }
}

/// Returns the first lines that fit, or else a part of the first line.
fn first_lines(text: &str, bytes_max: usize) -> &str {
    let fitting = &text[..text.floor_char_boundary(bytes_max)];
    fitting.rsplit_once('\n').map_or(fitting, |(lines, _)| lines)
}

/// Returns the last lines that fit. It never begins within a line, because masks recognize a secret
/// by its beginning.
fn last_lines(text: &str, bytes_max: usize) -> &str {
    let fitting = &text[text.ceil_char_boundary(text.len().saturating_sub(bytes_max))..];
    fitting.split_once('\n').map_or("", |(_, lines)| lines)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn frames(class: &str, count: usize) -> String {
        (0..count).map(|line| format!("\n\tat shop.{class}.run({class}.java:{line})")).collect()
    }

    #[test]
    fn a_long_stack_keeps_its_error_its_last_cause_and_its_end() {
        for (outer, inner, cuts) in [(150, 3, 1), (10, 150, 1), (150, 150, 2)] {
            let stack = format!(
                "BillingException: no tax{}\nCaused by: SocketException: reset{}\n\t... 9 more",
                frames("Billing", outer),
                frames("Tax", inner)
            );
            let short = shortened(&stack, 4_096);
            assert!((3_900..=4_096).contains(&short.len()), "{short}");
            assert!(short.starts_with("BillingException: no tax\n\tat "), "{short}");
            assert!(short.contains("\nCaused by: SocketException: reset\n\tat "), "{short}");
            assert!(short.ends_with(")\n\t... 9 more"), "{short}");
            assert_eq!(short.matches(CUT).count(), cuts, "{short}");
        }
    }

    #[test]
    fn one_long_line_keeps_only_its_beginning() {
        let line = format!("{}the end of a secret", "a".repeat(500));
        assert_eq!(shortened(&line, 200), format!("{}{CUT}", "a".repeat(200 - 2 * CUT.len())));
    }

    proptest! {
        #[test]
        fn a_stack_is_marked_exactly_if_it_exceeds_the_limit(
            stack in "(\n|\nCaused by|ä{1,40}|字|x{1,90}){0,30}",
        ) {
            let short = shortened(&stack, 300);
            prop_assert!(short.len() <= 300);
            prop_assert_eq!(is_shortened(&short), stack.len() > 300);
        }
    }
}
