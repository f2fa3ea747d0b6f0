//! Client-generated idempotency keys, which make it safe to resend publishes after a leader change.
//!
//! The broker tracks these keys separately from user keys, with a little state per client instead
//! of an entry per message. docs/reference/protocol.md defines their format.

use std::collections::VecDeque;
use std::time::Duration;

use qwerq_proto::RETRY_NUMBERS_MAX;

use crate::sync::unpoisoned::Unpoisoned;

/// The prefix of a generated key.
const MARK: char = '\u{1}';

/// The length of the random client id.
const CLIENT_CHARS: usize = 8;

/// How long a publish whose connection was lost is retried. The broker remembers its key for
/// longer.
pub(crate) const RETRY_BUDGET: Duration = Duration::from_secs(120);

/// Numbers a client's publishes.
#[derive(Debug)]
pub(crate) struct RetryKeys {
    client: String,
    numbers: Unpoisoned<Numbers>,
}

/// The sequence numbers from the oldest unresolved one to the latest issued.
#[derive(Debug)]
struct Numbers {
    first: u64,
    settled: VecDeque<bool>,
}

/// The key of one publish.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct RetryKey {
    pub(crate) number: u64,
    pub(crate) text: String,
}

impl RetryKeys {
    /// Creates a generator with a random client id.
    pub(crate) fn new() -> RetryKeys {
        const ALPHABET: &[u8; 64] =
            b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
        let random: [u8; CLIENT_CHARS] = rand::random();
        RetryKeys {
            client: random
                .map(|byte| char::from(ALPHABET[usize::from(byte) % ALPHABET.len()]))
                .iter()
                .collect(),
            numbers: Unpoisoned::new(Numbers { first: 1, settled: VecDeque::new() }),
        }
    }

    /// Returns the next key. It includes the distance to the oldest unresolved publish, so that the
    /// broker can forget earlier ones.
    pub(crate) fn take(&self) -> RetryKey {
        let mut numbers = self.numbers.lock();
        let back = numbers.settled.len() as u64;
        let number = numbers.first + back;
        numbers.settled.push_back(false);
        drop(numbers);
        RetryKey { number, text: format!("{MARK}{}{number}.{back}", self.client) }
    }

    /// Marks these publishes as resolved. They will never be resent.
    pub(crate) fn settle(&self, settled: impl Iterator<Item = u64>) {
        let mut numbers = self.numbers.lock();
        for number in settled {
            let at =
                usize::try_from(number - numbers.first).expect("numbers in between are in memory");
            numbers.settled[at] = true;
        }
        while numbers.settled.front() == Some(&true) {
            numbers.settled.pop_front();
            numbers.first += 1;
        }
    }

    /// Whether the broker still knows that number, if it ever saw it.
    pub(crate) fn is_kept(&self, number: u64) -> bool {
        let numbers = self.numbers.lock();
        numbers.first + numbers.settled.len() as u64 - number <= RETRY_NUMBERS_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_retry_key_encodes_the_client_its_number_and_the_distance_to_the_oldest_open_key() {
        let keys = RetryKeys::new();
        let parts = |key: RetryKey| key.text[1 + CLIENT_CHARS..].to_owned();
        assert!(keys.take().text.starts_with(&format!("{MARK}{}", keys.client)));
        assert_eq!((parts(keys.take()), parts(keys.take())), ("2.1".to_owned(), "3.2".to_owned()));
        keys.settle([2].into_iter());
        assert_eq!(parts(keys.take()), "4.3");
        keys.settle([1].into_iter());
        assert_eq!(parts(keys.take()), "5.2");
        keys.settle([3, 5, 4].into_iter());
        assert_eq!(parts(keys.take()), "6.0");
        assert_ne!(keys.client, RetryKeys::new().client);
    }

    #[test]
    fn a_key_outside_the_brokers_retry_window_is_not_retried() {
        let keys = RetryKeys::new();
        let first = keys.take().number;
        (1..RETRY_NUMBERS_MAX).for_each(|_| drop(keys.take()));
        assert!(keys.is_kept(first));
        keys.take();
        assert!(!keys.is_kept(first) && keys.is_kept(first + 1));
    }
}
