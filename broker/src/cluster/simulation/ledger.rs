//! Records the history of a run and checks the safety invariants across all nodes. A violation
//! panics.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use qwerq_core::{Body, Entry};

use super::durability::Durability;
use super::limits::Limits;
use super::runtime::{now, stamp};
use super::shard::number_of;
use crate::cluster::leadership::Leadership;
use crate::cluster::raft::apply_queue::{Committed, Content};
use crate::cluster::raft::types::LogId;
use crate::cluster::turn::Turn;

/// A handle to the ledger. Clones share the same ledger.
#[derive(Clone)]
pub(super) struct Ledger {
    inner: Arc<Mutex<Inner>>,
    prints: bool,
}

/// A message, by its number in the run.
pub(super) type Number = u64;

/// Counts of rare events, to detect one that the simulation never reaches.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Covered {
    pub(super) acknowledged: u64,
    pub(super) deliveries: u64,
    pub(super) settled: u64,
    pub(super) looks: u64,
    pub(super) claims: u64,
    pub(super) late_claims: u64,
    pub(super) duplicates: u64,
    pub(super) leaderships: u64,
    pub(super) deposed: u64,
    pub(super) transfers: u64,
    pub(super) outlived: u64,
    pub(super) crashes: u64,
    pub(super) cuts: u64,
    pub(super) pauses: u64,
    pub(super) clock_steps: u64,
    pub(super) delays: u64,
    pub(super) snapshots: u64,
    pub(super) purges: u64,
    pub(super) healed: u64,
    pub(super) failed_syncs: u64,
    pub(super) slow_disks: u64,
    pub(super) joined: u64,
    pub(super) left: u64,
    pub(super) forced_failovers: u64,
    pub(super) lost_disks: u64,
    pub(super) old_leaders: u64,
    pub(super) full_disks: u64,
    pub(super) refused: u64,
    pub(super) starts_with_kept: u64,
    pub(super) overlapped_syncs: u64,
    pub(super) streamed_appends: u64,
}

impl Covered {
    /// Returns the events that every run of many seeds must reach.
    ///
    /// A turn that outlives its leadership is not among them. Raft takes proposals in order, so the
    /// node would have to lose and win an election between two of Raft's steps. The tests of
    /// `leadership.rs` check that rule.
    fn counts(&self) -> [(&'static str, u64); 30] {
        [
            ("acknowledged", self.acknowledged),
            ("deliveries", self.deliveries),
            ("settled", self.settled),
            ("looks", self.looks),
            ("claims", self.claims),
            ("late claims", self.late_claims),
            ("duplicates", self.duplicates),
            ("leaderships", self.leaderships),
            ("deposed", self.deposed),
            ("transfers", self.transfers),
            ("crashes", self.crashes),
            ("cuts", self.cuts),
            ("pauses", self.pauses),
            ("clock steps", self.clock_steps),
            ("delays", self.delays),
            ("snapshots", self.snapshots),
            ("purges", self.purges),
            ("healed", self.healed),
            ("failed syncs", self.failed_syncs),
            ("slow disks", self.slow_disks),
            ("joined", self.joined),
            ("left", self.left),
            ("forced failovers", self.forced_failovers),
            ("lost disks", self.lost_disks),
            ("old leaders beside an empty disk", self.old_leaders),
            ("full disks", self.full_disks),
            ("refused for a full disk", self.refused),
            ("starts with messages in the journal", self.starts_with_kept),
            ("overlapped syncs", self.overlapped_syncs),
            ("streamed appends", self.streamed_appends),
        ]
    }

    pub(super) fn add(&mut self, other: &Covered) {
        self.acknowledged += other.acknowledged;
        self.deliveries += other.deliveries;
        self.settled += other.settled;
        self.looks += other.looks;
        self.claims += other.claims;
        self.late_claims += other.late_claims;
        self.duplicates += other.duplicates;
        self.leaderships += other.leaderships;
        self.deposed += other.deposed;
        self.transfers += other.transfers;
        self.outlived += other.outlived;
        self.crashes += other.crashes;
        self.cuts += other.cuts;
        self.pauses += other.pauses;
        self.clock_steps += other.clock_steps;
        self.delays += other.delays;
        self.snapshots += other.snapshots;
        self.purges += other.purges;
        self.healed += other.healed;
        self.failed_syncs += other.failed_syncs;
        self.slow_disks += other.slow_disks;
        self.joined += other.joined;
        self.left += other.left;
        self.forced_failovers += other.forced_failovers;
        self.lost_disks += other.lost_disks;
        self.old_leaders += other.old_leaders;
        self.full_disks += other.full_disks;
        self.refused += other.refused;
        self.starts_with_kept += other.starts_with_kept;
        self.overlapped_syncs += other.overlapped_syncs;
        self.streamed_appends += other.streamed_appends;
    }

    /// Checks that every event occurred, because a fault that never occurs tests nothing.
    pub(super) fn check_everything_happened(&self) {
        for (what, count) in self.counts() {
            assert!(count > 0, "never happened: {what}; all: {self:?}");
        }
    }
}

#[derive(Default)]
struct Inner {
    trace: Vec<String>,
    covered: Covered,
    /// The log id and the checksum of the committed entry at each index.
    committed: BTreeMap<u64, (LogId, u32)>,
    durability: Durability,
    /// The node that Raft elected in each term.
    leaders: BTreeMap<u64, u64>,
    /// The node whose shard began to serve in each term.
    leaderships: BTreeMap<u64, u64>,
    /// The ordering key of each message; smaller numbers of a key were published before.
    keys: BTreeMap<Number, u64>,
    /// The true time before which each delayed message must not be delivered.
    not_before: BTreeMap<Number, Duration>,
    acknowledged: BTreeSet<Number>,
    /// The log index at which each message was stored.
    stored: BTreeMap<Number, u64>,
    /// The messages that consumers have asked to settle.
    asked_to_settle: BTreeSet<Number>,
    settled: BTreeSet<Number>,
    /// The lease id of each message's latest delivery.
    latest_leases: BTreeMap<Number, Bytes>,
    /// `None` if the run has no lanes, priorities or limits.
    limits: Option<Limits>,
    /// Its messages are so large that they stay in the journal.
    is_large: bool,
}

impl Inner {
    /// Records the messages that a committed entry stores.
    fn commits(&mut self, log_id: LogId, bytes: &Bytes) {
        let Some(mut turn) = Turn::read(bytes) else { return };
        if !Leadership::counts(turn.term, log_id.leader_id.term) {
            self.covered.outlived += 1;
            return;
        }
        while let Some(next) = turn.next_entry() {
            let (kind, _, payload) = next.expect("it is whole");
            let Body::Publish(publish) = Entry::decode(kind, &payload).expect("an entry").body
            else {
                continue;
            };
            for item in publish.items {
                let number = number_of(
                    &payload
                        [item.stored.end as usize - size_of::<Number>()..item.stored.end as usize],
                );
                let known = *self.stored.entry(number).or_insert(log_id.index);
                assert!(
                    known == log_id.index,
                    "message {number} is stored twice: by entries {known} and {}",
                    log_id.index
                );
            }
        }
    }
}

impl Ledger {
    pub(super) fn new(prints: bool, has_limits: bool) -> Ledger {
        Ledger {
            inner: Arc::new(Mutex::new(Inner {
                limits: has_limits.then(Limits::default),
                ..Inner::default()
            })),
            prints,
        }
    }

    /// Whether the run has lanes, priorities and limits.
    pub(super) fn has_limits(&self) -> bool {
        self.lock().limits.is_some()
    }

    /// Makes the run's messages so large that they stay in the journal.
    pub(super) fn enlarge(&self) {
        self.lock().is_large = true;
    }

    pub(super) fn is_large(&self) -> bool {
        self.lock().is_large
    }

    /// Reports an event to the checker of the limits, if the run has limits.
    pub(super) fn limits(&self, tell: impl FnOnce(&mut Limits)) {
        if let Some(limits) = &mut self.lock().limits {
            tell(limits);
        }
    }

    /// Reports an event to the checker of the disks.
    pub(super) fn durability(&self, tell: impl FnOnce(&mut Durability)) {
        tell(&mut self.lock().durability);
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
    }

    /// Adds a line to the trace. Node 0 is the world.
    pub(super) fn note(&self, node: u64, what: impl AsRef<str>) {
        let line = match node {
            0 => format!("{} world {}", stamp(), what.as_ref()),
            node => format!("{} node {node} {}", stamp(), what.as_ref()),
        };
        if self.prints {
            println!("{line}");
        }
        self.lock().trace.push(line);
    }

    pub(super) fn trace(&self) -> Vec<String> {
        self.lock().trace.clone()
    }

    pub(super) fn covered(&self) -> Covered {
        self.lock().covered
    }

    pub(super) fn count(&self, which: fn(&mut Covered) -> &mut u64) {
        *which(&mut self.lock().covered) += 1;
    }

    /// Records that a node applies an entry, and checks that all nodes agree on it.
    pub(super) fn applies(&self, node: u64, entry: &Committed) {
        let log_id = entry.log_id;
        let bytes = match &entry.content {
            Content::Turn(bytes, _) => bytes,
            Content::Membership(_) | Content::Blank => &Bytes::new(),
        };
        let hash = crc32c::crc32c(bytes);
        let known = {
            let mut inner = self.lock();
            if !inner.committed.contains_key(&log_id.index) {
                inner.durability.commits(node, entry);
                inner.commits(log_id, bytes);
            }
            *inner.committed.entry(log_id.index).or_insert((log_id, hash))
        };
        assert!(
            known == (log_id, hash),
            "node {node} applies {log_id} with checksum {hash:08x} where another one has applied \
             {} with {:08x}",
            known.0,
            known.1
        );
    }

    /// Records that Raft reports a node as the leader of `term`.
    pub(super) fn leads(&self, node: u64, term: u64) {
        let leader = *self.lock().leaders.entry(term).or_insert(node);
        assert_eq!(leader, node, "two nodes lead in term {term}");
    }

    /// Records that a shard begins to serve.
    pub(super) fn leaderships(&self, node: u64, term: u64) {
        self.note(node, format!("begins its leadership of term {term}"));
        let mut inner = self.lock();
        inner.covered.leaderships += 1;
        if let Some(limits) = &mut inner.limits {
            limits.changes_leader();
        }
        let other = *inner.leaderships.entry(term).or_insert(node);
        assert_eq!(other, node, "two nodes serve in term {term}");
    }

    /// Checks that a shard that sends a frame to a client has the newest leadership.
    pub(super) fn serves(&self, node: u64) {
        let newest = self.lock().leaderships.last_key_value().map(|(term, node)| (*term, *node));
        assert!(
            newest.is_some_and(|(_, newest)| newest == node),
            "node {node} serves, and another leadership has begun since: {newest:?}"
        );
    }

    /// Records a new message and its ordering key.
    pub(super) fn registers(&self, number: Number, key: u64) {
        self.lock().keys.insert(number, key);
    }

    /// Records that a publisher is about to send a message with a delay.
    pub(super) fn delays(&self, number: Number, delay: Duration) {
        // Simulated monotonic clocks drift, and a node that was cut off brings its drift along.
        const DRIFT_ALLOWANCE: Duration = Duration::from_secs(2);

        let mut inner = self.lock();
        inner.covered.delays += 1;
        inner.not_before.insert(number, now() + (delay * 19 / 20).saturating_sub(DRIFT_ALLOWANCE));
    }

    /// Records that a publisher has received the acknowledgement of a message.
    pub(super) fn acknowledges(&self, number: Number) {
        let mut inner = self.lock();
        assert!(
            inner.stored.contains_key(&number),
            "message {number} is acknowledged and not committed"
        );
        inner.covered.acknowledged += 1;
        inner.acknowledged.insert(number);
    }

    /// Records a delivery, and checks it against settlements, delays and the order of its key.
    pub(super) fn delivers(&self, node: u64, number: Number, lease_id: &Bytes) {
        let mut inner = self.lock();
        inner.latest_leases.insert(number, lease_id.clone());
        inner.covered.deliveries += 1;
        assert!(
            !inner.settled.contains(&number),
            "node {node} delivers message {number}, whose settlement was confirmed"
        );
        assert!(
            inner.not_before.get(&number).is_none_or(|earliest| now() >= *earliest),
            "node {node} delivers message {number} before its delay is over"
        );

        let key = inner.keys[&number];
        let earlier = inner
            .keys
            .range(..number)
            .filter(|(_, other)| **other == key)
            .map(|(earlier, _)| *earlier);
        let open = earlier.into_iter().find(|earlier| {
            inner.stored.contains_key(earlier) && !inner.asked_to_settle.contains(earlier)
        });
        assert!(
            open.is_none(),
            "node {node} delivers message {number} before {open:?} of the same key {key}, which \
             nobody has settled"
        );
    }

    /// Records that a consumer asks to settle a message.
    pub(super) fn asks_to_settle(&self, number: Number) {
        self.lock().asked_to_settle.insert(number);
    }

    /// Records that a consumer has received the confirmation of a settlement.
    pub(super) fn settles(&self, number: Number, lease_id: &Bytes) {
        let mut inner = self.lock();
        assert!(
            inner.latest_leases[&number] == lease_id,
            "an earlier lease has settled a later delivery of message {number}"
        );
        inner.covered.settled += 1;
        inner.settled.insert(number);
    }

    /// How many messages are stored.
    pub(super) fn stored(&self) -> usize {
        self.lock().stored.len()
    }

    /// Acknowledged messages that no consumer has asked to settle.
    pub(super) fn open(&self) -> Vec<Number> {
        let inner = self.lock();
        inner.acknowledged.difference(&inner.asked_to_settle).copied().collect()
    }

    /// Stored messages that no consumer has asked to settle.
    pub(super) fn undelivered(&self) -> Vec<Number> {
        let inner = self.lock();
        inner
            .stored
            .keys()
            .filter(|number| !inner.asked_to_settle.contains(number))
            .copied()
            .collect()
    }
}
