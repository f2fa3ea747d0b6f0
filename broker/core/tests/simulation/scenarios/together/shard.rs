//! Plays the shard: turns proposals into entries, runs the timers, and connects the scenario to the
//! harness.
//!
//! It makes none of the clients' choices. Read on in `ledger.rs`, which sees each applied entry.

use qwerq_core::dispatch::{DeadLetter, Ending, GroupKey, Reason, Verdict};
use qwerq_core::entry::{
    AttemptEnded, Cancelled, Endings, EntryKind, ItemHead, ItemWriter, MOVED_KIND, Origin, Settle,
};
use qwerq_core::record::Outcome;
use qwerq_core::{
    Applied, Body, Dispatch, Entry, GroupId, Millis, Properties, Proposal, QueueId, Seq, State,
};

use super::ledger::{Meaning, Name, stored, takes};
use super::{WORK, World};
use crate::harness::{Batched, Log, Record, Scenario, encode};
use crate::scenarios::unique_keys::is_untouched_after_crash;

/// An entry that is not durable yet.
pub(super) struct Written {
    kind: u8,
    payload: Vec<u8>,
    entry: Entry,
    meaning: Meaning,
}

impl Batched for Written {
    fn record(&self) -> Record {
        (self.kind, self.payload.clone())
    }
}

impl Written {
    fn moves_due(&self) -> bool {
        matches!(&self.entry.body, Body::Moved(moved) if matches!(moved.origin, Origin::Due { .. }))
    }

    /// Whether the next batch may be collected before this entry is applied.
    fn may_overlap(&self) -> bool {
        match &self.entry.body {
            Body::Finished(finished) => finished.dead_letters.is_empty(),
            Body::Publish(_)
            | Body::Settle(_)
            | Body::AttemptEnded(_)
            | Body::Leased(_)
            | Body::FilteredOut(_) => true,
            Body::Cancelled { which, .. } => matches!(which, Cancelled::ByDelayKey(_)),
            _ => self.moves_due(),
        }
    }
}

fn head(size: u32, properties: Properties) -> ItemHead {
    ItemHead { size, properties, due: 0, dedup: None }
}

/// Writing.
impl World {
    pub(super) fn write(&mut self, kind: u8, payload: Vec<u8>, meaning: Meaning) {
        let entry = Entry::decode(kind, &payload).expect("it was just written");
        self.log.batch.push(Written { kind, payload, entry, meaning });
    }

    pub(super) fn enter(&mut self, body: Body, meaning: Meaning) {
        let (kind, payload) = encode(self.now, body);
        self.write(kind, payload, meaning);
    }

    pub(super) fn write_move(&mut self, origin: &Origin, name: Name, properties: Properties) {
        let mut payload = Vec::new();
        ItemWriter::begin_moved(&mut payload, self.now, origin).item(
            &mut payload,
            head(name, properties),
            |out| out.push(0),
        );
        let meaning = match *origin {
            Origin::Failed { queue, group: group @ Some(_), ref seqs } => Meaning::Ended {
                place: (queue, seqs[0], group),
                outcome: Outcome::DeadLettered,
                record: None,
            },
            _ => Meaning::Other,
        };
        self.write(MOVED_KIND, payload, meaning);
    }

    pub(super) fn propose(&mut self, proposal: Proposal) {
        self.propose_as(proposal, None);
    }

    /// `snooze` has the end time and the attempt, if a consumer has snoozed the message.
    pub(super) fn propose_as(&mut self, proposal: Proposal, snooze: Option<(Millis, u32)>) {
        match proposal {
            Proposal::Settle { group: GroupKey { queue, group }, seq, ending } => {
                self.touch(queue, seq);
                let outcome = match ending {
                    Ending::Acked => Outcome::Acked,
                    Ending::Expired => Outcome::Expired,
                    Ending::Dropped | Ending::MadeRoom => Outcome::Dropped,
                };
                self.end(queue, group, seq, outcome);
            }
            Proposal::DeadLetter(dead_letter) => {
                self.touch(dead_letter.queue, dead_letter.seq);
                self.check_room_for(&dead_letter);
                if self.has_room {
                    return self.write_dead_letter(&dead_letter);
                }
                self.dispatch.postpone(&dead_letter, true);
                self.postponed.push_back(*dead_letter);
            }
            Proposal::AttemptEnded { group: GroupKey { queue, group }, ended } => {
                let meaning = Meaning::Returned { place: (queue, ended.seq, Some(group)), snooze };
                self.enter(
                    Body::AttemptEnded(AttemptEnded { queue, group, ended: vec![ended] }),
                    meaning,
                );
            }
            Proposal::FilterOut { group: GroupKey { queue, group }, seqs, unmatched } => {
                self.enter(
                    Body::FilteredOut(Settle { queue, group, seqs }),
                    Meaning::Filtered { unmatched },
                );
            }
            Proposal::Reroute(rerouted) => self.enter(Body::Rerouted(*rerouted), Meaning::Other),
            Proposal::Leased(leased) => self.enter(Body::Leased(*leased), Meaning::Other),
            Proposal::Remove { queue, seqs, .. } => {
                self.enter(Body::Removed { queue, seqs }, Meaning::Taken)
            }
            Proposal::Floor { queue, to } => self.enter(Body::Floor { queue, to }, Meaning::Taken),
            Proposal::DeleteGroup { .. } => panic!("no group expires"),
        }
    }

    fn write_dead_letter(&mut self, dead_letter: &DeadLetter) {
        let DeadLetter { queue, seq, reason, .. } = *dead_letter;
        let group = dead_letter.settling_group();
        match (group, self.queue(queue).messages().get(seq)) {
            (Some(group), Some(_)) => self.end(queue, group, seq, Outcome::DeadLettered),
            (None, Some(facts)) => {
                assert_eq!(reason, Reason::Unmatched, "each queue has a group");
                self.write_move(
                    &Origin::Failed { queue, group, seqs: vec![seq] },
                    facts.size,
                    facts.properties.of_dead_letter(),
                );
                self.log.batch.last_mut().expect("it was just written").meaning =
                    Meaning::Unmatched { group: dead_letter.group };
            }
            (_, None) => {}
        }
    }

    /// Writes the entry by which a group ends a message. The state decides whether that needs the
    /// outcome.
    fn end(&mut self, queue: QueueId, group: GroupId, seq: Seq, outcome: Outcome) {
        self.serial += 1;
        let facts = self.queue(queue).messages().get(seq).expect("what ends is stored");
        let record = (self.queue(queue).keeps_records() && self.has_room).then_some(self.serial);
        let meaning = Meaning::Ended { place: (queue, seq, Some(group)), outcome, record };
        let seqs = vec![seq];
        let dead_letter =
            (outcome == Outcome::DeadLettered).then(|| facts.properties.of_dead_letter());
        match (self.state.needs_outcome(queue, seq), dead_letter) {
            (false, None) => self.enter(Body::Settle(Settle { queue, group, seqs }), meaning),
            (false, Some(properties)) => self.write_move(
                &Origin::Failed { queue, group: Some(group), seqs },
                facts.size,
                properties,
            ),
            (true, _) => {
                let mut payload = Vec::new();
                let mut writer = ItemWriter::begin_finished(
                    &mut payload,
                    self.now,
                    &Endings { queue, group: Some(group), outcome, seqs },
                );
                for properties in dead_letter
                    .into_iter()
                    .chain(record.map(|key| Properties { key, ..Properties::PLAIN }))
                {
                    writer.item(&mut payload, head(facts.size, properties), |out| out.push(0));
                }
                self.write(EntryKind::Finished.byte(), payload, meaning);
            }
        }
    }
}

/// Timers.
impl World {
    /// Lets the filters evaluate up to `verdicts` messages, and runs only the due timers, so that a
    /// missing timer is detected.
    pub(super) fn run_timers(&mut self, verdicts: u64) {
        // A shortage of memory may cost a group its index at any time.
        if self.now.is_multiple_of(7)
            && let Some((_, group)) = self.dispatch.indexes(|_, _| true).largest
        {
            self.dispatch.free_index(&self.state, self.now, group);
        }
        self.dispatch.set_disk_nearly_full(self.is_nearly_full || !self.has_room);
        self.judge(verdicts);
        if self.dispatch.next_deadline().is_some_and(|at| at <= self.now) {
            for proposal in self.dispatch.tick(&self.state, self.now) {
                self.propose(proposal);
            }
        }
        if self.has_room {
            self.resume_dead_letters();
            self.fall_due();
        }
    }

    fn judge(&mut self, mut verdicts: u64) {
        let mut passed_over = Vec::new();
        while verdicts > 0
            && let Some(key) = self.dispatch.next_to_filter(&self.state)
        {
            let work = self.state.queue(WORK).expect("it was created first");
            self.dispatch.filter(&self.state, self.now, key, &mut |seqs| {
                let Some(left) = verdicts.checked_sub(1) else { return Verdict::Later };
                verdicts = left;
                let is_taken = |seq: &Seq| {
                    let size = work.messages().get(*seq).expect("it is not settled").size;
                    takes(&work.groups()[&key.group], size)
                };
                // The shard rejects single messages as well as runs.
                let most = if left.is_multiple_of(2) { 1 } else { usize::MAX };
                let before = passed_over.len();
                passed_over.extend(seqs.take(most).take_while(|seq| !is_taken(seq)));
                match passed_over.len() - before {
                    0 => Verdict::Deliver,
                    rejected => Verdict::Settle(rejected as u64),
                }
            });
        }
        for seq in passed_over {
            self.touch(WORK, seq);
        }
    }

    fn resume_dead_letters(&mut self) {
        while let Some(dead_letter) = self.postponed.pop_front() {
            if self.dispatch.is_postponed(&dead_letter) {
                self.ledger.note("a dead letter has waited for room", true);
                self.write_dead_letter(&dead_letter);
            }
            if self.postponed.is_empty() {
                self.dispatch.resume_expiry();
            }
        }
    }

    fn fall_due(&mut self) {
        let is_moving = self.log.unapplied().any(Written::moves_due);
        if is_moving || self.state.next_due().is_none_or(|at| at > self.now) {
            return;
        }
        for (key, message) in Vec::from_iter(self.queue(WORK).falling_due(self.now)) {
            let work = self.state.queue(WORK).expect("it was created first");
            let (message, _) = work.fall_due(&mut self.log.pending, self.now, key, message);
            self.write_move(
                &Origin::Due { queue: WORK, keys: vec![key] },
                message.size,
                message.properties,
            );
        }
    }

    /// Commits and runs the timers until no work is left.
    pub(super) fn catch_up(&mut self) {
        loop {
            self.commit();
            self.run_timers(u64::MAX);
            if self.log.batch.is_empty() {
                break;
            }
        }
        if self.has_room {
            self.ledger.check_nothing_is_overdue(self.now);
            self.check_nothing_waits_with_room();
        }
    }
}

/// Commits.
impl World {
    pub(super) fn end_turn(&mut self) {
        if !self.log.batch.iter().all(Written::may_overlap) {
            self.commit();
        }
        self.state.check_invariants();
        self.dispatch.check_invariants(&self.state);
    }

    pub(super) fn commit_alone(&mut self, body: Body) {
        self.enter(body, Meaning::Other);
        self.commit();
    }
}

impl Scenario for World {
    type Written = Written;

    fn state_and_log(&mut self) -> (&mut State, &mut Log<Written>) {
        (&mut self.state, &mut self.log)
    }

    fn apply(&mut self, entry: Entry, Written { meaning, .. }: Written) {
        self.ledger.before(&self.state, &meaning);
        let held_back = self.held_back();
        let applied = self.state.apply(entry);
        self.check_held_back(&held_back, &applied);
        if let Applied::FilterSet(_, _, reopened) = &applied {
            let work = self.queue(WORK);
            let seqs = reopened.seqs.iter().filter(|seq| is_untouched_after_crash(work, **seq));
            self.inherited.extend(Vec::from_iter(seqs.copied()));
        }
        self.dispatch.applied(&self.state, self.now, &applied);

        self.ledger.after(&self.state, &meaning, &applied);
        self.acks.applied(&meaning, &applied);
    }

    /// Some of the departed batches have become durable.
    fn before_crash(&mut self) {
        for _ in 0..self.dice.within(0, self.log.under_way.len() as u64) {
            self.arrive();
        }

        // Sometimes an older release wrote the last checkpoint, so it lacks the rows of handled
        // messages. No other row of this scenario begins with `F`.
        if self.dice.one_in(4) {
            self.log.disk.rows.retain(|key, _| !key.starts_with(b"F"));
        }
    }

    fn check_recovered(&mut self) {
        self.ledger.check(&self.state);
    }

    fn restart(&mut self) {
        self.postponed.clear();
        self.untouched.clear();
        self.commit_alone(Body::Epoch { epoch: self.state.epoch() + 1 });
        self.dispatch = Dispatch::beginning_at(&self.state, 1, self.now);

        // Only the leases with receipts survive a crash.
        let work = self.queue(WORK);
        let is_leased = |seq| {
            let mut keys = work.groups().values().map(|it| GroupKey { queue: WORK, group: it.id });
            keys.any(|key| self.dispatch.holding(key, seq).is_some())
        };
        let seqs = stored(work).map(|(seq, _)| seq).filter(|seq| !is_leased(*seq));
        self.inherited = seqs.filter(|seq| is_untouched_after_crash(work, *seq)).collect();
    }
}
