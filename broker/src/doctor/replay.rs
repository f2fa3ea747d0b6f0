//! Applies what is left of the journal to the state of the store.
//!
//! Records refer to messages by position. After a missing record or a lost row, a position may
//! refer to a different message. From there on, the replay applies additions and skips removals: a
//! message may be redelivered, but none is lost.

use std::path::Path;

use qwerq_core::entry::{Cancelled, Finished, Moved, Origin, Publish};
use qwerq_core::{Body, DecodeError, Entry, Millis, State};
use qwerq_storage::journal::{
    Applied, Flaw, JournalError, Options, Position, Salvage, Salvaged, has_segments, refusal,
};
use qwerq_storage::store::Location;

use super::examination::{Examination, Known};
use super::report::Finding;
use super::{DoctorError, on};
use crate::cluster::Leadership;
use crate::cluster::turn::Turn;
use crate::files::DiskFiles;
use crate::replay::CLUSTER_KINDS;
use crate::replay::apply::apply_entry;

/// The state of the replay.
#[derive(Default)]
pub(super) struct Progress {
    /// Positions are uncertain, so only additions are applied.
    pub(super) only_adds: bool,
    /// Records are missing between the last applied entry and the next one.
    is_after_gap: bool,
    /// The number of missing records.
    pub(super) lost_records: u64,
    /// The journal has the first record that the broker ever wrote.
    pub(super) starts_at_first_record: bool,
    /// The wall-clock time of the first sound entry, and of the last one.
    pub(super) first_time: Option<Millis>,
    last_time: Millis,
    /// The time ranges in which data was lost. The last one may be open-ended.
    gaps: Vec<(Millis, Option<Millis>)>,
    /// The number of missing records that readable records follow.
    skipped: u64,
    /// The number of records that are too damaged to decode.
    undecoded: u64,
    /// The number of skipped acknowledgements and other removals.
    passed_over: u64,
    /// A newer version wrote a record.
    is_newer: bool,
}

impl Progress {
    fn begin_gap(&mut self) {
        self.only_adds = true;
        self.is_after_gap = true;
        if self.gaps.last().is_none_or(|(_, end)| end.is_some()) {
            self.gaps.push((self.last_time, None));
        }
    }

    fn cannot_decode(&mut self) {
        self.begin_gap();
        self.undecoded += 1;
    }

    fn reach(&mut self, time: Millis) {
        self.first_time.get_or_insert(time);
        self.last_time = time;
        if let Some((_, end @ None)) = self.gaps.last_mut() {
            *end = Some(time);
        }
    }
}

impl Examination {
    pub(super) fn read_journal(
        &mut self,
        data_dir: &Path,
        known: Known,
    ) -> Result<(), DoctorError> {
        let directory = data_dir.join("journal");
        let whole = |what: String, lost: Option<String>| Finding {
            file: Some(directory.display().to_string()),
            what,
            lost,
            ..Finding::default()
        };
        self.progress.last_time = self.wall(self.state.clock());
        if !directory.exists() || (known.has_journal && !has_segments(&directory)) {
            self.may_lack_tokens = true;
            let finding = whole(
                "the journal is missing".to_owned(),
                Some("everything since the last checkpoint".to_owned()),
            );
            self.find(finding.published(self.progress.last_time, None));
            return Ok(());
        }

        let Some(id) = self.store.head().id else { return Ok(()) };
        if self.store.head().applied.is_none() {
            self.applied = self.guess_applied(data_dir)?;
            self.progress.only_adds = true;
        }

        // The lock of the store keeps brokers away from the journal, too.
        let files = DiskFiles::unlocked(&directory).map_err(on(&directory))?;
        let options = Options {
            has_begun: known.has_journal,
            kept: self.store.head().kept.clone(),
            ..Options::new(id)
        };
        let refusal = if self.applied_state.is_none() && !self.store.is_gone() {
            refusal(&files, &options, self.applied)
        } else {
            None
        };
        let mut journal = Salvage::open(files, id)?;
        journal.walk(self.applied, known.reached, &mut |salvaged| self.replay(&salvaged))?;
        if self.progress.is_newer || matches!(refusal, Some(JournalError::Version { .. })) {
            return Err(DoctorError::Newer(data_dir.to_owned()));
        }

        match (refusal, journal.flaws()) {
            // The messages pinned in that segment are reported individually.
            (
                Some(
                    refusal
                    @ (JournalError::PinnedSegmentMissing { .. } | JournalError::Cut { .. }),
                ),
                [],
            ) => self.find(whole(refusal.defect(), None)),
            // The readable records are consistent, but startup expects more or different ones.
            (Some(refusal), []) => {
                self.progress.begin_gap();
                let lost = format!(
                    "everything that was written after record {}, if there was anything",
                    journal.last().index
                );
                self.find(whole(refusal.defect(), Some(lost)));
            }
            _ => {}
        }

        self.note_journal_flaws(journal.flaws());
        self.applied = journal.last();
        self.journal = Some(journal);
        Ok(())
    }

    /// Passes every intact entry of a single broker's journal to `each`.
    pub(super) fn skim(
        &self,
        data_dir: &Path,
        each: &mut dyn FnMut(Applied, Entry),
    ) -> Result<(), DoctorError> {
        let directory = data_dir.join("journal");
        let Some(id) = self.store.head().id.filter(|_| directory.exists()) else { return Ok(()) };
        let mut journal =
            Salvage::open(DiskFiles::unlocked(&directory).map_err(on(&directory))?, id)?;
        Ok(journal.walk(
            Applied::default(),
            0,
            &mut |Salvaged { record, crc, is_sound, .. }| {
                if let Some(entry) =
                    Entry::decode(record.kind, record.payload).ok().filter(|_| is_sound)
                {
                    each(Applied { term: record.term, index: record.index, crc }, entry);
                }
            },
        )?)
    }

    /// Estimates the last applied record if the store has lost that information. It picks the last
    /// record that is older than the store's rows.
    fn guess_applied(&self, data_dir: &Path) -> Result<Applied, DoctorError> {
        let mut applied = Applied::default();
        self.skim(data_dir, &mut |at, entry| {
            applied = if entry.now < self.state.clock() { at } else { applied }
        })?;
        Ok(applied)
    }

    fn note_journal_flaws(&mut self, flaws: &[Flaw]) {
        for Flaw { file, offset, what, lost, may_be_more } in flaws {
            self.progress.lost_records += lost;
            let lost = match (*lost, *may_be_more) {
                (0, false) => None,
                (0, true) => {
                    Some("everything after that place; it is not known how much".to_owned())
                }
                (lost, _) => Some(format!(
                    "{lost} records of the journal, with the messages and acknowledgements in them"
                )),
            };
            self.find(Finding {
                file: Some(file.clone()),
                offset: Some(*offset),
                what: what.clone(),
                lost,
                ..Finding::default()
            });
        }

        if self.progress.lost_records > self.progress.skipped
            || flaws.iter().any(|flaw| flaw.may_be_more)
        {
            self.progress.begin_gap();
        }

        let Progress { undecoded, passed_over, .. } = self.progress;
        if undecoded > 0 {
            let what = format!("{undecoded} damaged records of the journal cannot be understood");
            self.find(Finding {
                what,
                lost: Some("the messages and acknowledgements in them".to_owned()),
                ..Finding::default()
            });
        }

        for (from, to) in std::mem::take(&mut self.progress.gaps) {
            self.may_lack_tokens = true;
            let lost = Some("the messages and changes in it".to_owned());
            self.find(
                Finding { what: "the journal has a gap".to_owned(), lost, ..Finding::default() }
                    .published(from, to),
            );
        }

        if passed_over > 0 {
            let what = format!(
                "later records that acknowledge or remove messages are ignored, because positions \
                 are uncertain ({passed_over} in all)"
            );
            let lost = "these acknowledgements: their messages may be delivered again, and later \
                messages may have other positions";
            self.find(Finding { what, lost: Some(lost.to_owned()), ..Finding::default() });
        }
    }

    /// Applies a record of the journal, as far as it can be trusted.
    fn replay(&mut self, salvaged: &Salvaged<'_>) {
        if salvaged.missing > 0 {
            self.progress.skipped += salvaged.missing;
            self.progress.begin_gap();
        }
        let record = salvaged.record;
        let Some(applied_state) = &mut self.applied_state else {
            self.replay_entry(record.kind, record.payload, record.position, salvaged.is_sound);
            self.progress.starts_at_first_record |= record.index == 1 && self.state.epoch() == 1;
            return;
        };

        // A damaged record must not change the members.
        let turn = match if salvaged.is_sound {
            applied_state.follow(&record)
        } else {
            applied_state.clone().follow(&record)
        } {
            Ok(None) if salvaged.is_sound => return,
            Ok(Some(bytes)) => Turn::read(&bytes),
            Ok(None) | Err(_) => None,
        };
        let Some(mut turn) = turn else { return self.progress.cannot_decode() };
        if !Leadership::counts(turn.term, record.term) {
            if !salvaged.is_sound {
                self.progress.cannot_decode();
            }
            return;
        }

        while let Some(next) = turn.next_entry() {
            let Some((kind, at, payload)) = next else { return self.progress.cannot_decode() };
            let offset =
                record.position.offset + u32::try_from(at).expect("a record fits a segment");
            self.replay_entry(
                kind,
                &payload,
                Position { offset, ..record.position },
                salvaged.is_sound,
            );
        }
    }

    /// Applies an entry whose payload begins at `position` of the journal.
    fn replay_entry(&mut self, kind: u8, payload: &[u8], position: Position, is_sound: bool) {
        let (now, mut body) = match Entry::decode(kind, payload) {
            Ok(Entry { now, body }) if is_sound => (now, body),
            // Its messages become dead letters and keep their positions. Nothing else in a damaged
            // record can be trusted.
            Ok(Entry { body: Body::Publish(mut publish), .. }) if self.is_plausible(&publish) => {
                for item in &mut publish.items {
                    (item.dedup, item.delay_key) = (None, None);
                }
                (self.state.clock(), Body::Publish(publish))
            }
            found => {
                self.progress.is_newer |= is_sound
                    && kind < CLUSTER_KINDS
                    && matches!(found, Err(DecodeError::Newer { .. }));
                return self.progress.cannot_decode();
            }
        };
        if std::mem::take(&mut self.progress.is_after_gap) {
            self.move_streams_ahead();
        }
        // The entries of `cluster recover` have no time.
        if is_sound && now > 0 {
            self.progress.reach(self.wall(now));
        }

        if let Body::Epoch { epoch } = &mut body
            && self.applied_state.is_some()
        {
            // The node that proposed this epoch may not have known the previous one.
            *epoch = self.state.epoch() + 1;
        }

        if self.progress.only_adds
            && let Body::Finished(finished) = body
        {
            let Finished { endings, dead_letters, mut records } = *finished;
            records.retain(|record| !record.stored.is_empty());
            if !records.is_empty() {
                let records =
                    Body::Publish(Publish { queue: endings.queue.records(), items: records });
                self.apply_salvaged(now, records, payload, position, is_sound);
            }
            if dead_letters.is_empty() {
                self.progress.passed_over += 1;
                return;
            }
            body = Body::Moved(Moved {
                origin: Origin::Invalid { queue: endings.queue, count: dead_letters.len() },
                items: dead_letters,
            });
        }

        let body =
            if self.progress.only_adds { additions_of(body, &self.state) } else { Some(body) };
        let Some(body) = body else {
            self.progress.passed_over += 1;
            return;
        };
        self.apply_salvaged(now, body, payload, position, is_sound);
    }

    /// Applies an entry or a part of it, and recreates its queue if that was lost.
    fn apply_salvaged(
        &mut self,
        now: Millis,
        body: Body,
        payload: &[u8],
        position: Position,
        is_sound: bool,
    ) {
        match &body {
            Body::Publish(Publish { queue, .. }) => self.state.adopt_queue(now, *queue),
            Body::Moved(Moved { origin: Origin::Invalid { queue, .. }, .. })
                if self.progress.only_adds =>
            {
                self.state.adopt_queue(now, *queue)
            }
            _ => {}
        }
        apply_entry(&mut self.state, &mut self.locations, now, body, |range| {
            let location = Location::within(position, payload, range);
            // Which message of the record is damaged is not known.
            Location { crc: if is_sound { location.crc } else { !location.crc }, ..location }
        });
    }

    /// Returns whether a damaged record still shows its queue and its number of messages.
    fn is_plausible(&self, publish: &Publish) -> bool {
        self.state.queue(publish.queue).is_some()
            && publish.items.iter().all(|item| (item.size as usize) < item.stored.len())
    }
}

/// The part of an entry that is safe to apply after a gap.
fn additions_of(body: Body, state: &State) -> Option<Body> {
    match body {
        Body::Moved(Moved { origin, items }) => Some(match origin {
            Origin::Due { queue, .. }
            | Origin::Redriven { to: queue, .. }
            | Origin::Reported { to: queue, .. } => Body::Publish(Publish { queue, items }),
            Origin::Scheduled(mut run) => {
                // The schedule continues after this run even if earlier runs are lost. The message
                // is kept even if the schedule is lost.
                run.after = run.after.map(|after| {
                    state
                        .schedules()
                        .get(&run.key)
                        .map_or(after, |schedule| schedule.progress.through)
                });
                match state.accepts_run(&run) {
                    true => Body::Moved(Moved { origin: Origin::Scheduled(run), items }),
                    false => Body::Publish(Publish { queue: run.key.0, items }),
                }
            }
            Origin::Failed { queue, .. }
            | Origin::Invalid { queue, .. }
            | Origin::PartsFailed { queue, .. } => {
                Body::Moved(Moved { origin: Origin::Invalid { queue, count: items.len() }, items })
            }
        }),
        Body::GroupCreated { queue, group, name, .. } => {
            Some(Body::GroupCreated { queue, group, name, floor: 0 })
        }
        Body::Settle(_)
        | Body::FilteredOut(_)
        | Body::Rerouted(_)
        | Body::AttemptEnded(_)
        | Body::Leased(_)
        | Body::Claimable(_)
        | Body::Floor { .. }
        | Body::Removed { .. }
        | Body::CopiesHidden { .. }
        | Body::Cancelled { which: Cancelled::At(_), .. }
        | Body::Purged { .. }
        | Body::Sought { .. }
        | Body::SettledThrough { .. }
        | Body::GroupDeleted { .. } => None,
        body => Some(body),
    }
}
