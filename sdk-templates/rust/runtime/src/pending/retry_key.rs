//! Client-generated idempotency keys, which make it safe to resend publishes after a restart or a
//! failover.
//!
//! The broker tracks these keys separately from user keys, with a little state per client instead
//! of an entry per message. docs/reference/protocol.md defines their format.

use std::collections::VecDeque;
use std::time::Duration;

use qwerq_proto::RETRY_NUMBERS_MAX;

use crate::sync::unpoisoned::Unpoisoned;

/// The prefix of a generated key.
const MARK: u8 = 1;

/// The length of the random client id.
const CLIENT_CHARS: usize = 8;

/// How long a publish whose connection was lost is retried. The broker remembers its key for
/// longer.
pub(crate) const RETRY_BUDGET: Duration = Duration::from_secs(120);

/// The longest key: the mark, the client id, and two 64-bit numbers with a dot between them.
const KEY_BYTES_MAX: usize = 1 + CLIENT_CHARS + 20 + 1 + 20;

/// The brokers to which a message without an idempotency key is resent after a lost connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Resend {
    /// Only to a cluster. A single broker may be down for long, so a caller that waits gets an
    /// error at once, and can use its fallback.
    ToCluster,
    /// Also to a single broker.
    ToAnyBroker,
}

/// Numbers a client's publishes.
#[derive(Debug)]
pub(crate) struct RetryKeys {
    client: [u8; CLIENT_CHARS],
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
    /// The text ends the array, because numbers are written from their last digit.
    bytes: [u8; KEY_BYTES_MAX],
    start: usize,
}

impl RetryKey {
    /// Writes a key without `format!`, which takes longer than encoding the rest of a message.
    fn new(client: [u8; CLIENT_CHARS], number: u64, back: u64) -> RetryKey {
        let mut key = RetryKey { number, bytes: [0; KEY_BYTES_MAX], start: KEY_BYTES_MAX };
        key.prepend_number(back);
        key.prepend(b".");
        key.prepend_number(number);
        key.prepend(&client);
        key.prepend(&[MARK]);
        key
    }

    pub(crate) fn text(&self) -> &[u8] {
        &self.bytes[self.start..]
    }

    fn prepend(&mut self, bytes: &[u8]) {
        self.start -= bytes.len();
        self.bytes[self.start..][..bytes.len()].copy_from_slice(bytes);
    }

    fn prepend_number(&mut self, mut number: u64) {
        loop {
            self.prepend(&[b'0' + u8::try_from(number % 10).expect("it is a digit")]);
            number /= 10;
            if number == 0 {
                return;
            }
        }
    }
}

impl RetryKeys {
    /// Creates a generator with a random client id.
    pub(crate) fn new() -> RetryKeys {
        const ALPHABET: &[u8; 64] =
            b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
        let random: [u8; CLIENT_CHARS] = rand::random();
        RetryKeys {
            client: random.map(|byte| ALPHABET[usize::from(byte) % ALPHABET.len()]),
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
        RetryKey::new(self.client, number, back)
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
        let parts = |key: RetryKey| key.text()[1 + CLIENT_CHARS..].escape_ascii().to_string();
        assert_eq!(keys.take().text(), [&[MARK][..], &keys.client, b"1.0"].concat());
        let longest = RetryKey::new(keys.client, u64::MAX, u64::MAX - 5);
        assert_eq!(parts(longest), format!("{}.{}", u64::MAX, u64::MAX - 5));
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
        for _ in 1..RETRY_NUMBERS_MAX {
            keys.take();
        }
        assert!(keys.is_kept(first));
        keys.take();
        assert!(!keys.is_kept(first) && keys.is_kept(first + 1));
    }
}
