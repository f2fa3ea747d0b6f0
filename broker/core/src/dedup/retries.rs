//! Deduplicates the publishes that a client resends after a restart or a failover, as Kafka's
//! idempotent producer does.
//!
//! A publish is remembered by client and number until the client has its reply. That takes little
//! memory, so these keys neither count toward `dedup_max_keys` nor depend on `dedup_window`.
//!
//! A key is text like any idempotency key (docs/reference/protocol.md, "Retried publishes").
//! `dedup/mod.rs` keeps the keys that users choose.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::encoding::codec::{DecodeError, Decoder, put_varint};
use crate::ids::{MessageId, Millis, Seq};

const VERSION: u8 = 1;

/// The first byte of a retry key.
const MARK: u8 = 1;

/// A client that has published nothing for this long is assumed to have stopped retrying.
pub(crate) const KEPT_MS: Millis = 5 * 60_000;

/// The maximum count of numbers kept for one client, however many it reports as unanswered.
pub const RETRY_NUMBERS_MAX: u64 = 65_536;

/// The maximum number of clients that a queue remembers. The least recently active one is evicted
/// first.
const CLIENTS_MAX: usize = 65_536;

/// Identifies a client instance.
pub(crate) type ClientId = [u8; 8];

/// An idempotency key that a client generated for automatic retries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RetryKey {
    pub(crate) client: ClientId,
    pub(crate) number: u64,
    /// The client has the replies for all lower numbers, and never resends them.
    pub(crate) open_from: u64,
}

impl RetryKey {
    /// Parses a key. Returns `None` if it is a user's own key.
    #[must_use]
    pub fn parse(key: &str) -> Option<RetryKey> {
        let (mark, rest) = key.as_bytes().split_first()?;
        if *mark != MARK {
            return None;
        }
        let (client, numbers) = rest.split_first_chunk()?;
        let (number, [b'.', back @ ..]) = leading_number(numbers)? else { return None };
        let (back, []) = leading_number(back)? else { return None };
        Some(RetryKey { client: *client, number, open_from: number.checked_sub(back)? })
    }
}

/// Splits `text` into its leading decimal number and the rest. It accepts the same syntax as
/// `u64::from_str`, so that all versions parse a key alike.
fn leading_number(text: &[u8]) -> Option<(u64, &[u8])> {
    let digits = text.strip_prefix(b"+").unwrap_or(text);
    let mut number = 0_u64;
    let mut rest = digits;
    while let [digit @ b'0'..=b'9', more @ ..] = rest {
        number = number.checked_mul(10)?.checked_add(u64::from(digit - b'0'))?;
        rest = more;
    }
    (rest.len() < digits.len()).then_some((number, rest))
}

/// A map keyed by one client's publish numbers. Nearly all numbers arrive in ascending order, and
/// are appended without a search.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Numbers<T> {
    rising: VecDeque<(u64, T)>,
    /// The numbers that arrived out of order, or for the second time.
    late: BTreeMap<u64, T>,
}

impl<T> Default for Numbers<T> {
    fn default() -> Numbers<T> {
        Numbers { rising: VecDeque::new(), late: BTreeMap::new() }
    }
}

impl<T> Numbers<T> {
    fn highest(&self) -> Option<u64> {
        self.rising.back().map(|(number, _)| *number)
    }

    pub(crate) fn get(&self, number: u64) -> Option<&T> {
        if number > self.highest()? {
            return None;
        }
        let rising = || {
            self.rising
                .binary_search_by_key(&number, |(number, _)| *number)
                .ok()
                .map(|at| &self.rising[at].1)
        };
        self.late.get(&number).or_else(rising)
    }

    pub(crate) fn insert(&mut self, number: u64, value: T) {
        if self.highest().is_none_or(|highest| number > highest) {
            self.rising.push_back((number, value));
        } else {
            self.late.insert(number, value);
        }
    }

    fn forget_before(&mut self, first: u64) {
        while self.rising.pop_front_if(|(number, _)| *number < first).is_some() {}
        while self.late.first_key_value().is_some_and(|(number, _)| *number < first) {
            self.late.pop_first();
        }
        // Release the memory after a burst of unanswered publishes.
        if self.rising.capacity() > 4 * self.rising.len().max(4) {
            self.rising.shrink_to(2 * self.rising.len());
        }
    }

    /// Returns the entries in an order in which [`Numbers::insert`] rebuilds the same map.
    fn iter(&self) -> impl Iterator<Item = (&u64, &T)> {
        self.rising.iter().map(|(number, value)| (number, value)).chain(&self.late)
    }
}

/// The retry keys that a queue remembers.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Retries {
    clients: BTreeMap<ClientId, Client>,
    by_time: BTreeSet<(Millis, ClientId)>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Client {
    published_at: Millis,
    numbers: Numbers<(MessageId, Option<Seq>)>,
}

impl Retries {
    /// Returns the estimated memory, for clients that have few publishes open.
    pub(crate) fn memory_bytes(&self) -> u64 {
        const CLIENT_BYTES: u64 = 400;
        self.clients.len() as u64 * CLIENT_BYTES
    }

    /// Returns the message that was stored under a key.
    pub(crate) fn get(&self, key: &RetryKey, now: Millis) -> Option<(MessageId, Option<Seq>)> {
        let client = self
            .clients
            .get(&key.client)
            .filter(|client| client.published_at.saturating_add(KEPT_MS) > now)?;
        client.numbers.get(key.number).copied()
    }

    /// Records a message, and drops the numbers whose replies the client has.
    pub(crate) fn record(&mut self, key: &RetryKey, now: Millis, id: MessageId, seq: Option<Seq>) {
        let client = self.clients.entry(key.client).or_default();
        if client.published_at != now || client.numbers.highest().is_none() {
            self.by_time.remove(&(client.published_at, key.client));
            self.by_time.insert((now, key.client));
            client.published_at = now;
        }
        client.numbers.insert(key.number, (id, seq));
        let highest = client.numbers.highest().unwrap_or(key.number);
        client
            .numbers
            .forget_before(key.open_from.max(highest.saturating_sub(RETRY_NUMBERS_MAX - 1)));
    }

    /// Evicts idle clients, and those above [`CLIENTS_MAX`]. Returns them, so that their rows can
    /// be deleted.
    pub(crate) fn forget(&mut self, now: Millis) -> Vec<ClientId> {
        let mut forgotten = Vec::new();
        while let Some(&(published_at, client)) = self.by_time.first() {
            if published_at.saturating_add(KEPT_MS) > now && self.clients.len() <= CLIENTS_MAX {
                break;
            }
            self.by_time.pop_first();
            self.clients.remove(&client);
            forgotten.push(client);
        }
        forgotten
    }

    /// Appends the value of a client's row. Returns `false` if the client is unknown.
    pub(crate) fn encode(&self, client: &ClientId, out: &mut Vec<u8>) -> bool {
        let Some(client) = self.clients.get(client) else { return false };
        out.push(VERSION);
        put_varint(out, client.published_at);
        for (number, (id, seq)) in client.numbers.iter() {
            put_varint(out, *number);
            out.extend_from_slice(&id.0);
            put_varint(out, seq.map_or(0, |seq| seq + 1));
        }
        true
    }

    /// Loads a client's row.
    pub(crate) fn decode(
        &mut self,
        client: ClientId,
        from: &mut Decoder<'_>,
    ) -> Result<(), DecodeError> {
        from.version("retry row version", VERSION)?;
        let mut read = Client { published_at: from.varint()?, numbers: Numbers::default() };
        while !from.is_empty() {
            read.numbers
                .insert(from.varint()?, (MessageId(from.array()?), from.varint()?.checked_sub(1)));
        }
        self.by_time.insert((read.published_at, client));
        self.clients.insert(client, read);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(number: u64, back: u64) -> RetryKey {
        RetryKey::parse(&format!("\u{1}client-1{number}.{back}")).expect("a key")
    }

    fn id(number: u64) -> MessageId {
        MessageId(u128::from(number).to_be_bytes())
    }

    #[test]
    fn only_well_formed_text_parses_as_a_retry_key() {
        assert_eq!(key(12, 3), RetryKey { client: *b"client-1", number: 12, open_from: 9 });
        for users_own in [
            "",
            "k",
            "\u{1}",
            "\u{1}client-1",
            "\u{1}client-112",
            "\u{1}client-11.2",
            "\u{1}client-1x.0",
            "client-11.0",
        ] {
            assert_eq!(RetryKey::parse(users_own), None, "{users_own:?}");
        }
    }

    #[test]
    fn numbers_are_read_as_the_standard_library_reads_them() {
        let max = u64::MAX.to_string();
        for text in [
            "0",
            "7",
            "007",
            "+7",
            "++7",
            "+",
            "-0",
            "",
            " 7",
            "7 ",
            "7_0",
            "٧",
            &max,
            "18446744073709551616",
        ] {
            let number = RetryKey::parse(&format!("\u{1}client-1{text}.0")).map(|key| key.number);
            let back = RetryKey::parse(&format!("\u{1}client-1{max}.{text}"))
                .map(|key| key.number - key.open_from);
            assert_eq!((number, back), (text.parse().ok(), text.parse().ok()), "{text:?}");
        }
        assert_eq!(RetryKey::parse("\u{1}client-17.0.0"), None);
    }

    #[test]
    fn out_of_order_numbers_agree_with_a_plain_map() {
        let mut retries = Retries::default();
        let mut map = BTreeMap::new();
        let mut random = 1_u64;
        for step in 0..3_000 {
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            let key = key(
                40 + step / 2 + (random >> 60),
                (random >> 40) % 8 + if step % 200 == 0 { 0 } else { 30 },
            );
            retries.record(&key, step / 100, id(step), None);
            map.insert(key.number, (id(step), None));
            map.retain(|number, _| *number >= key.open_from);
            for number in key.number - 40..key.number + 20 {
                assert_eq!(
                    retries.get(&RetryKey { number, ..key }, 0),
                    map.get(&number).copied(),
                    "{number} at step {step}"
                );
            }

            let mut row = Vec::new();
            let mut loaded = Retries::default();
            retries.encode(b"client-1", &mut row);
            loaded.decode(*b"client-1", &mut Decoder::new(&row)).expect("its own row");
            assert_eq!(loaded, retries, "step {step}");
        }
        retries.record(&key(u64::MAX, u64::MAX), 50, id(0), None);
        assert_eq!(retries.clients[b"client-1"].numbers.iter().count(), 1);
    }

    #[test]
    fn number_is_remembered_until_its_client_has_the_reply() {
        let mut retries = Retries::default();
        for (number, back) in [(1, 0), (2, 1), (3, 2), (5, 2)] {
            retries.record(&key(number, back), 0, id(number), Some(number + 10));
        }
        assert_eq!(retries.get(&key(3, 0), 1), Some((id(3), Some(13))));
        assert_eq!((retries.get(&key(2, 0), 1), retries.get(&key(4, 0), 1)), (None, None));
        let other = RetryKey { client: *b"client-2", ..key(3, 0) };
        assert_eq!(retries.get(&other, 1), None);
    }

    #[test]
    fn idle_client_is_evicted_and_numbers_per_client_are_bounded() {
        let mut retries = Retries::default();
        retries.record(&key(1, 0), 100, id(1), None);
        assert!(
            retries.get(&key(1, 0), 100 + KEPT_MS - 1).is_some()
                && retries.get(&key(1, 0), 100 + KEPT_MS).is_none()
        );
        assert!(retries.forget(100 + KEPT_MS - 1).is_empty());
        assert_eq!(
            (retries.forget(100 + KEPT_MS), retries),
            (vec![*b"client-1"], Retries::default())
        );

        let mut retries = Retries::default();
        (1..=RETRY_NUMBERS_MAX + 1)
            .for_each(|number| retries.record(&key(number, number), 0, id(number), None));
        assert!(retries.get(&key(1, 0), 1).is_none() && retries.get(&key(2, 0), 1).is_some());
    }

    #[test]
    fn client_row_round_trips() {
        let mut retries = Retries::default();
        retries.record(&key(7, 0), 50, id(7), None);
        retries.record(&key(9, 2), 60, id(9), Some(0));
        let mut row = Vec::new();
        let mut loaded = Retries::default();
        assert!(
            retries.encode(b"client-1", &mut row) && !retries.encode(b"client-2", &mut Vec::new())
        );
        loaded.decode(*b"client-1", &mut Decoder::new(&row)).expect("its own row");
        assert_eq!(loaded, retries);
    }
}
