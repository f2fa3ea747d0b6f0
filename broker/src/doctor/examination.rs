//! Reads as much of a data directory as possible and records the damage, without writing anything.
//!
//! The state is rebuilt as at startup, from the store's rows (`stored.rs`) and the later journal
//! entries (`replay.rs`). `losses.rs` reports what is missing. The store file holds several
//! commits; this module picks the one that loses the least data.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use qwerq_core::{Body, Millis, QueueId, Space, State};
use qwerq_storage::journal::Salvage;
use qwerq_storage::store::{Applied, Commit, FILE, Location, StoreSalvage};

use super::delays::DelayLosses;
use super::replay::Progress;
use super::report::{Finding, Report};
use super::{DoctorError, on};
use crate::cluster::AppliedState;
use crate::files::DiskFiles;
use crate::replay::apply::apply_entry;
use crate::replay::damage::Damage;
use crate::replay::locations::Locations;

/// A data directory as it was found.
pub(super) struct Examination {
    pub(super) report: Report,
    pub(super) state: State,
    pub(super) store: StoreSalvage,
    /// The store's rows that can be read.
    pub(super) rows: BTreeMap<Vec<u8>, Vec<u8>>,
    /// The locations of the messages that exist only in the journal.
    pub(super) locations: Locations,
    pub(super) journal: Option<Salvage<DiskFiles>>,
    /// The last record that the state includes.
    pub(super) applied: Applied,
    /// Messages that are lost.
    pub(super) damages: BTreeMap<(QueueId, Space, u64), Damage>,
    /// Delayed messages that are readable, but may not be safe to deliver.
    pub(super) delay_losses: DelayLosses,
    /// The delayed messages that were made due at once, by queue and number.
    pub(super) lost_due_times: BTreeSet<(QueueId, u64)>,
    /// The streams that continue at a higher offset.
    pub(super) moved_streams: BTreeSet<QueueId>,
    /// The Raft state in the store of a cluster node, or `None` for a single broker.
    pub(super) applied_state: Option<AppliedState>,
    pub(super) progress: Progress,
    /// The lost data may include the creation or revocation of a token.
    pub(super) may_lack_tokens: bool,
    /// It is unknown which messages the store had.
    pub(super) is_inventory_lost: bool,
}

/// The facts about the journal that are recorded in the commit that LMDB would use.
#[derive(Clone, Copy, Default)]
pub(super) struct Known {
    /// The index of a record that the journal is known to have reached.
    pub(super) reached: u64,
    /// Whether the store has ever had a journal.
    pub(super) has_journal: bool,
}

/// Rates a commit by how much data it recovers.
#[derive(Clone, Copy)]
struct Score {
    is_inventory_lost: bool,
    /// The number of missing journal records, then the number of findings with data loss. Lower is
    /// better.
    losses: (u64, usize),
    sound_messages: u64,
}

impl Score {
    fn is_whole(self) -> bool {
        self.losses == (0, 0)
    }

    /// An old commit may have more messages, because it has those that were settled since. So that
    /// number counts only if the inventory is lost.
    fn beats(self, other: Score) -> bool {
        self.is_whole()
            || if other.is_inventory_lost {
                self.sound_messages > other.sound_messages
            } else {
                !self.is_inventory_lost && self.losses < other.losses
            }
    }
}

impl Examination {
    /// Examines the directory as of the commit that LMDB would use. If that loses data, it also
    /// tries older commits: the journal reaches back further, unless its segments have been reused.
    pub(super) fn of(data_dir: &Path) -> Result<Examination, DoctorError> {
        let store_dir = data_dir.join("store");
        let mut commits = StoreSalvage::commits(&store_dir).map_err(on(&store_dir))?.into_iter();
        let open = |commit| StoreSalvage::open(&store_dir, commit).map_err(on(&store_dir));
        let usual = commits.next().unwrap_or(Commit::NONE);
        let first = Examination::at(data_dir, usual, open(usual)?, Known::default())?;
        if first.score().is_whole() {
            return Ok(first);
        }

        let known = Known {
            reached: first.store.head().applied.unwrap_or_default().index,
            has_journal: first.store.head().has_journal,
        };
        let mut best = first;
        let mut passed_over = None;
        let found = StoreSalvage::search(&store_dir).map_err(on(&store_dir))?;
        for commit in commits.chain(found).chain([Commit::NONE]).filter(|commit| *commit != usual) {
            let store = open(commit)?;
            // An older commit that the journal does not continue loses more, unless almost nothing
            // else is left.
            let is_older =
                store.head().applied.is_some_and(|applied| applied.index < known.reached);
            if is_older && !store.is_continued() && !best.is_inventory_lost {
                continue;
            }
            let other = Examination::at(data_dir, commit, store, known)?;
            if other.score().beats(best.score()) {
                passed_over.get_or_insert(std::mem::replace(&mut best, other).report.findings);
            }
            if best.score().is_whole() {
                break;
            }
        }

        if let Some(findings) = passed_over {
            best.note_passed_over(findings, &store_dir.join(FILE));
        }
        Ok(best)
    }

    /// Examines the directory as of `commit`.
    fn at(
        data_dir: &Path,
        commit: Commit,
        store: StoreSalvage,
        known: Known,
    ) -> Result<Examination, DoctorError> {
        if store.head().is_newer {
            return Err(DoctorError::Newer(data_dir.to_owned()));
        }
        let known = Known { has_journal: known.has_journal || store.head().has_journal, ..known };
        let mut examination = Examination {
            report: Report::default(),
            state: crate::replay::empty_state(),
            applied: store.head().applied.unwrap_or_default(),
            store,
            rows: BTreeMap::new(),
            locations: Locations::default(),
            journal: None,
            damages: BTreeMap::new(),
            delay_losses: DelayLosses::new(),
            lost_due_times: BTreeSet::new(),
            moved_streams: BTreeSet::new(),
            applied_state: None,
            progress: Progress::default(),
            may_lack_tokens: false,
            is_inventory_lost: false,
        };
        let stored = examination.read_store(data_dir)?;
        examination.read_journal(data_dir, known)?;
        if commit == Commit::NONE {
            examination.note_missing_store(&data_dir.join("store").join(FILE));
        }
        examination.find_losses(data_dir, &stored)?;
        examination.move_streams_after_loss();
        Ok(examination)
    }

    fn score(&self) -> Score {
        let losses = self.report.findings.iter().filter(|finding| finding.lost.is_some()).count();
        Score {
            is_inventory_lost: self.is_inventory_lost,
            losses: (self.progress.lost_records, losses),
            sound_messages: self.report.messages,
        }
    }

    /// Reports that the store is unusable, so that the state comes from the journal alone.
    fn note_missing_store(&mut self, file: &Path) {
        let is_whole = self.progress.starts_at_first_record;
        self.is_inventory_lost |= !is_whole;
        self.may_lack_tokens |= !is_whole;
        if self.store.is_gone() || !is_whole {
            let what = if self.store.is_gone() {
                "the store is missing"
            } else {
                "nothing of the store can be read"
            };
            let lost =
                (!is_whole).then(|| "everything that is no longer in the journal".to_owned());
            let finding = Finding {
                file: Some(file.display().to_string()),
                what: what.to_owned(),
                lost,
                ..Finding::default()
            };
            self.report.findings.insert(0, finding.published(0, self.progress.first_time));
        }
    }

    /// Reports the findings of the commit that LMDB would use as harmless, because this commit
    /// replaces it.
    fn note_passed_over(&mut self, findings: Vec<Finding>, file: &Path) {
        let file = Some(file.display().to_string());
        let own: BTreeSet<_> = self
            .report
            .findings
            .iter()
            .filter(|own| own.file == file)
            .map(|own| own.offset)
            .collect();
        let others = findings
            .into_iter()
            .filter(|finding| finding.file == file && !own.contains(&finding.offset));
        self.report.findings.extend(others.map(|finding| Finding {
            lost: None,
            published: None,
            ..finding
        }));
        if self.report.findings.is_empty() {
            self.find(Finding {
                file,
                what: "the last commit does not match the store's meta pages".to_owned(),
                ..Finding::default()
            });
        }
    }

    pub(super) fn find(&mut self, finding: Finding) {
        self.report.findings.push(finding);
    }

    /// Applies an entry without messages that the repair has synthesised.
    pub(super) fn decide(&mut self, body: Body) {
        let now = self.state.clock();
        apply_entry(&mut self.state, &mut self.locations, now, body, |_| Location::GAP);
    }

    /// Converts a logical time to wall-clock time. The time must not precede the last clock step.
    pub(super) fn wall(&self, now: Millis) -> Millis {
        now.saturating_add_signed(self.state.wall_clock().last().map_or(0, |(_, ahead)| *ahead))
    }

    pub(super) fn name_of(&self, id: QueueId) -> String {
        self.state
            .queue(id)
            .map_or_else(|| format!("number {}", id.0), |queue| queue.name.to_string())
    }
}
