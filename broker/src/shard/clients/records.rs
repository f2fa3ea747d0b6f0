//! The bounded table of the clients of the last 30 days, with one record for each build and use.
//!
//! `eviction.rs` chooses the records to drop when the table is full, and `stored.rs` writes the
//! rows.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use qwerq_core::{ClientKey, Millis};
use rustc_hash::FxHashSet;

use super::eviction;
use super::seen::{ClientName, Use};
use super::tokens::TokenNames;

pub(super) const DAY_MS: Millis = 24 * 60 * 60 * 1_000;

/// How long a disconnected client is remembered.
pub(super) const REMEMBERED_MS: Millis = 30 * DAY_MS;

/// The maximum number of records.
pub(super) const REMEMBERED_MAX: usize = 10_000;

/// How many records a full table drops at once, so that it rarely has to search for them.
const EVICTED_AT_ONCE: usize = REMEMBERED_MAX / 10;

/// One use of a queue by one build of a client.
pub(super) type Build = (Use, ClientName);

/// What the broker knows about a [`Build`].
#[derive(Debug, Default)]
pub(super) struct Record {
    /// When it was last seen. For a connected client, this may be up to a day behind.
    pub(super) last_ms: Millis,
    /// Whether it was connected at `last_ms`.
    pub(super) is_connected: bool,
    /// When it was last seen on a connection that has since closed.
    pub(super) gone_ms: Option<Millis>,
    /// Whether its last connection had a subscription, and did not only fetch.
    pub(super) is_subscriber: bool,
    pub(super) tokens: TokenNames,
    /// The key of its row, or `None` before the first write.
    pub(super) key: Option<ClientKey>,
}

#[derive(Debug, Default)]
pub(super) struct Records {
    pub(super) all: BTreeMap<Build, Record>,
    /// The records whose rows must be written.
    pub(super) unwritten: BTreeSet<Build>,
    /// The keys of the rows of dropped records. No journal entry deletes a row, so new records
    /// overwrite these, which bounds the number of stored rows.
    spare_keys: Vec<ClientKey>,
    /// The keys of all records, and the spare ones.
    taken_keys: FxHashSet<ClientKey>,
    /// When a client that no other build supersedes last had to be forgotten.
    pub(super) forgotten: Option<Millis>,
    /// Whether the row with `forgotten` must be written.
    pub(super) is_forgotten_unwritten: bool,
}

/// How and when a build was seen.
#[derive(Debug, Clone, Copy)]
pub(super) struct Seen<'a> {
    pub(super) at: Millis,
    pub(super) token: Option<&'a Arc<str>>,
    pub(super) is_connected: bool,
    pub(super) is_subscriber: bool,
}

impl Records {
    /// Notes a use. Its row is written once a day, and once more for each further token.
    pub(super) fn saw(&mut self, build: Build, seen: Seen<'_>, now: Millis) {
        // A publisher may stay connected for months after its last publish.
        if is_expired(seen.at, now) {
            return;
        }
        let is_new = !self.all.contains_key(&build);
        if is_new && self.all.len() >= REMEMBERED_MAX {
            self.make_room(now);
        }

        let record = self.all.entry(build.clone()).or_default();
        let is_new_day = seen.at / DAY_MS > record.last_ms / DAY_MS;
        let is_new_token = seen.token.is_some_and(|token| record.tokens.saw(token, seen.at));
        record.last_ms = record.last_ms.max(seen.at);
        record.is_connected = seen.is_connected;
        record.is_subscriber = seen.is_subscriber;
        if !seen.is_connected {
            record.gone_ms = record.gone_ms.max(Some(seen.at));
        }
        if is_new || is_new_day || is_new_token {
            self.unwritten.insert(build);
        }
    }

    /// Adds the record of a stored row. If a build has several rows, the latest one counts.
    pub(super) fn restore(&mut self, build: Build, record: Record) {
        self.taken_keys.extend(record.key);
        let is_outdated = self.all.get(&build).is_some_and(|known| known.last_ms > record.last_ms);
        let spare = if is_outdated { Some(record) } else { self.all.insert(build, record) };
        self.spare_keys.extend(spare.and_then(|record| record.key));
    }

    /// Returns a key for a new row: a spare one, or else the first free one from `preferred` on.
    pub(super) fn take_key(&mut self, preferred: ClientKey) -> ClientKey {
        if let Some(key) = self.spare_keys.pop() {
            return key;
        }
        let mut number = u128::from_be_bytes(preferred);
        while !self.taken_keys.insert(number.to_be_bytes()) {
            number = number.wrapping_add(1);
        }
        number.to_be_bytes()
    }

    /// Drops the records that are older than 30 days. The core deletes their rows by itself.
    pub(super) fn expire(&mut self, now: Millis) {
        for (build, record) in self.all.extract_if(.., |_, it| is_expired(it.last_ms, now)) {
            self.unwritten.remove(&build);
            if let Some(key) = record.key {
                self.taken_keys.remove(&key);
            }
        }
    }

    /// Notes that the table lacks a client which was seen at that time.
    pub(super) fn forgot(&mut self, at: Millis) {
        if self.forgotten.is_none_or(|known| known / DAY_MS < at / DAY_MS) {
            self.is_forgotten_unwritten = true;
        }
        self.forgotten = self.forgotten.max(Some(at));
    }

    /// Whether a client of the last 30 days may be missing.
    pub(super) fn has_forgotten(&self, now: Millis) -> bool {
        self.forgotten.is_some_and(|at| !is_expired(at, now))
    }

    /// Drops expired records, or else superseded builds. Only if there are neither does it lose
    /// information.
    fn make_room(&mut self, now: Millis) {
        self.expire(now);
        if self.all.len() < REMEMBERED_MAX {
            return;
        }

        // Earlier releases may have stored more rows than the limit.
        let count = self.all.len() - REMEMBERED_MAX + EVICTED_AT_ONCE;
        let mut evicted = eviction::superseded(&self.all, count, now);
        if evicted.is_empty() {
            evicted = eviction::least_needed(&self.all, count, now);
            self.forgot(now);
        }
        for build in evicted {
            self.unwritten.remove(&build);
            self.spare_keys.extend(self.all.remove(&build).and_then(|record| record.key));
        }
    }
}

/// Whether a client that was last seen at `last_ms` is no longer remembered.
pub(super) fn is_expired(last_ms: Millis, now: Millis) -> bool {
    last_ms.saturating_add(REMEMBERED_MS) <= now
}

/// Whether both times fall on the same day of the logical clock.
pub(super) fn is_same_day(one: Millis, other: Millis) -> bool {
    one / DAY_MS == other / DAY_MS
}

#[cfg(test)]
mod tests {
    use qwerq_core::QueueId;

    use super::*;
    use crate::shard::clients::seen::Role;

    fn build(name: &str, version: usize, queue: u32) -> Build {
        let role = Role::Consume("g".to_owned());
        let what = Use { queue: QueueId(queue), role, contract: None, reads: None };
        let version = version.to_string().into();
        (what, ClientName { name: name.into(), version, ..ClientName::default() })
    }

    fn left(records: &mut Records, build: Build, token: Option<&str>, at: Millis) {
        let token = token.map(Arc::from);
        records.saw(
            build,
            Seen { at, token: token.as_ref(), is_connected: false, is_subscriber: false },
            at,
        );
    }

    /// Deploys a worker with 80 job types until the table has overflowed. `change` edits each build.
    fn deploy(records: &mut Records, token: Option<&str>, change: impl Fn(&mut Build, usize)) {
        for version in 1..=150 {
            for queue in 0..80 {
                let mut build = build("worker", version, queue);
                change(&mut build, version);
                left(records, build, token, 10 + version as u64);
            }
        }
        assert!(records.all.len() <= REMEMBERED_MAX);
        assert!(records.unwritten.iter().all(|build| records.all.contains_key(build)));
    }

    #[test]
    fn only_a_build_that_differs_in_nothing_but_its_version_is_superseded() {
        let differences: [fn(&mut Build); 7] = [
            |(_, who)| who.name = "weekly".into(),
            |(_, who)| who.application = "weekly".into(),
            |(what, _)| what.queue = QueueId(99),
            |(what, _)| what.role = Role::Publish,
            |(what, _)| what.role = Role::Consume("weekly".to_owned()),
            |(what, _)| what.contract = Some([7; 32]),
            |(what, _)| what.reads = Some(["id".to_owned()].into()),
        ];
        let mut records = Records::default();
        let mut kept = vec![build("worker", 0, 1)];
        left(&mut records, build("worker", 0, 1), Some("weekly"), 1);
        left(&mut records, build("worker", 0, 2), None, 1);
        kept.push(build("worker", 0, 2));
        for difference in differences {
            let mut build = build("worker", 0, 0);
            difference(&mut build);
            left(&mut records, build.clone(), Some("jobs"), 1);
            kept.push(build);
        }
        let token = Arc::from("jobs");
        let connected =
            Seen { at: 1, token: Some(&token), is_connected: true, is_subscriber: false };
        records.saw(build("worker", 0, 3), connected, 1);
        kept.push(build("worker", 0, 3));
        left(&mut records, build("worker", 0, 0), Some("jobs"), 2);

        deploy(&mut records, Some("jobs"), |_, _| {});
        for build in &kept {
            assert!(records.all.contains_key(build), "{build:?}");
        }
        assert!(!records.all.contains_key(&build("worker", 0, 0)));
        assert!(records.all.contains_key(&build("worker", 149, 0)), "recent builds remain");
        assert_eq!(records.forgotten, None, "the list is still complete");
    }

    #[test]
    fn deploys_that_supersede_nothing_push_out_their_own_records() {
        let changes: [fn(&mut Build, usize); 3] = [
            |(what, _), version| what.contract = Some([u8::try_from(version).unwrap(); 32]),
            |(what, _), version| what.role = Role::Consume(format!("pod-{version}")),
            |(_, who), version| who.name = format!("worker-{version}").into(),
        ];
        for change in changes {
            let mut records = Records::default();
            let weekly = [build("weekly", 0, 0), build("weekly", 0, 1)];
            for build in &weekly {
                left(&mut records, build.clone(), None, 1);
            }
            deploy(&mut records, None, change);
            assert!(weekly.iter().all(|build| records.all.contains_key(build)));
            assert!(records.forgotten.is_some());
        }
    }

    #[test]
    fn oldest_services_are_forgotten_if_each_has_one_record() {
        let mut records = Records::default();
        for number in 0..=REMEMBERED_MAX as u64 {
            left(&mut records, build(&format!("client {number}"), 0, 0), None, number);
        }
        let oldest = records.all.values().map(|record| record.last_ms).min();
        assert_eq!(oldest, Some(EVICTED_AT_ONCE as u64));
        assert_eq!(records.forgotten, Some(REMEMBERED_MAX as u64));
    }

    #[test]
    fn row_is_queued_once_a_day_and_never_after_it_has_expired() {
        let mut records = Records::default();
        for (at, is_queued) in [(5 * DAY_MS, true), (6 * DAY_MS - 1, false), (6 * DAY_MS, true)] {
            left(&mut records, build("shop", 0, 0), None, at);
            assert_eq!(records.unwritten.pop_first().is_some(), is_queued, "{at}");
        }

        let now = 6 * DAY_MS + REMEMBERED_MS;
        records.expire(now);
        let idle = Seen { at: 6 * DAY_MS, token: None, is_connected: true, is_subscriber: false };
        records.saw(build("shop", 0, 0), idle, now);
        assert!(records.all.is_empty() && records.unwritten.is_empty());
    }

    #[test]
    fn new_row_takes_the_key_of_a_duplicate_and_never_that_of_another_record() {
        let mut records = Records::default();
        for (key, last_ms) in [(1, 20), (2, 10)] {
            let record = Record { last_ms, key: Some([key; 16]), ..Record::default() };
            records.restore(build("shop", 0, 0), record);
        }
        assert_eq!(records.all[&build("shop", 0, 0)].last_ms, 20);
        assert_eq!(records.take_key([9; 16]), [2; 16]);
        assert_ne!(records.take_key([1; 16]), [1; 16]);
    }
}
