//! Everything that can be read of a data directory, and what cannot.
//!
//! The store's rows and the journal above them make a state, as a start makes it. Where records are missing, those behind them are taken for what
//! they add, not for what they take away: a message may come again then, but none goes.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use prost::Message as _;
use qwerq_contracts::Contract;
use qwerq_core::entry::{Moved, Origin, Publish};
use qwerq_core::stored::key_hash;
use qwerq_core::{Body, Entry, Facts, Millis, Properties, QueueId, RowChange, Space, State, facts_key, facts_row};
use qwerq_proto::wire;

use super::report::{Finding, Report};
use super::{DoctorError, on};
use crate::cluster::turn::Turn;
use crate::cluster::{self, KnownMembers, Leadership, Mark};
use crate::files::DiskFiles;
use crate::journal::{Flaw, Options, Position, Salvage, Salvaged, has_segments, refusal, store_of};
use crate::shard::{Damage, Locations, apply_entry};
use crate::store::{Applied, Commit, FILE, Location, MessageKey, Piece, StoreFlaw, StoreSalvage};

/// A data directory as it was found.
pub(super) struct Examination {
    pub(super) report: Report,
    pub(super) state: State,
    /// The store's rows, those made anew included.
    pub(super) rows: BTreeMap<Vec<u8>, Vec<u8>>,
    /// Where the messages are that only the journal has.
    pub(super) locations: Locations,
    pub(super) journal: Option<Salvage<DiskFiles>>,
    /// The last record that the state includes.
    pub(super) applied: Applied,
    /// Messages that are lost.
    pub(super) damages: BTreeMap<(QueueId, Space, u64), Damage>,
    /// The commit of the store that it is based on.
    pub(super) commit: Commit,
    /// Messages, records and rows that are lost.
    loss: u64,
    /// What a node of a cluster has in its store besides; `None`: the broker ran alone.
    pub(super) mark: Option<Mark>,
    /// Records are missing: those behind them only add.
    has_hole: bool,
    /// Records that are too damaged.
    undecoded: u64,
    /// Acknowledgements and the like that are not taken for granted.
    passed_over: u64,
    /// There has been a journal.
    has_journal: bool,
}

/// What is said to be lost with a message.
const THE_MESSAGE: &str = "the message; it becomes a dead letter with the reason `damaged`";

/// Bytes of a stored message in which its id is.
const ID_BYTES: usize = 64;

/// What a later commit of the store knows of the journal.
#[derive(Clone, Copy, Default)]
struct Known {
    /// A record that it had.
    reached: u64,
    /// There has been one.
    has_journal: bool,
}

/// What the store has, besides its rows.
struct Stored {
    numbers: Numbers,
    flaws: Vec<StoreFlaw>,
    /// The beginnings of damaged messages.
    rests: BTreeMap<MessageKey, Vec<u8>>,
}

/// Numbers of messages that the store has, in order.
#[derive(Default)]
struct Numbers(BTreeMap<(u32, u8), Vec<Range<u64>>>);

impl Numbers {
    fn add(&mut self, key: MessageKey) {
        let runs = self.0.entry((key.queue, key.space)).or_default();
        match runs.last_mut() {
            Some(run) if run.end == key.number => run.end += 1,
            _ => runs.push(key.number..key.number + 1),
        }
    }

    fn has(&self, queue: u32, space: u8, number: u64) -> bool {
        let Some(runs) = self.0.get(&(queue, space)) else { return false };
        let after = runs.partition_point(|run| run.start <= number);
        after.checked_sub(1).is_some_and(|at| runs[at].contains(&number))
    }
}

impl Examination {
    /// Examines the directory as of the store's last commit. If something is lost with that, the commit before it may lose less: the journal
    /// goes back so far, unless its segments have been used again.
    pub(super) fn of(data_dir: &Path) -> Result<Examination, DoctorError> {
        let last = Examination::at(data_dir, Commit::Last, Known::default())?;
        if last.loss == 0 {
            return Ok(last);
        }
        let Examination { report, loss, journal, applied, has_journal, .. } = last;
        // It holds the journal's directory.
        drop(journal);
        let mut before = Examination::at(data_dir, Commit::BeforeLast, Known { reached: applied.index, has_journal })?;
        if before.loss >= loss {
            drop(before);
            return Examination::at(data_dir, Commit::Last, Known::default());
        }
        let damaged = report.findings.into_iter().filter(|finding| finding.file.as_ref().is_some_and(|file| file.ends_with(FILE)));
        before.report.findings.extend(damaged.map(|finding| Finding { lost: None, ..finding }));
        Ok(before)
    }

    /// The directory as of a commit.
    fn at(data_dir: &Path, commit: Commit, mut known: Known) -> Result<Examination, DoctorError> {
        let (store_dir, journal_dir) = (data_dir.join("store"), data_dir.join("journal"));
        let store = StoreSalvage::open(&store_dir, commit).map_err(on(&store_dir))?;
        if store.head().is_newer {
            return Err(DoctorError::Newer(data_dir.to_owned()));
        }
        let mut examination = Examination {
            report: Report::default(),
            state: State::default(),
            rows: BTreeMap::new(),
            locations: Locations::default(),
            journal: None,
            applied: store.head().applied.unwrap_or_default(),
            damages: BTreeMap::new(),
            commit,
            loss: 0,
            mark: None,
            has_hole: false,
            undecoded: 0,
            passed_over: 0,
            has_journal: false,
        };
        let Stored { numbers, flaws, rests } = examination.read_store(&store).map_err(on(&store_dir))?;
        if examination.mark.is_none() && KnownMembers::of(data_dir).is_some() {
            examination.mark = Some(Mark::default());
        }
        examination.load();
        known.has_journal |= store.head().has_journal;
        examination.has_journal = known.has_journal;
        examination.read_journal(&store, &journal_dir, known)?;
        let file = store_dir.join(FILE).display().to_string();
        flaws.iter().for_each(|flaw| examination.note_store_flaw(&file, flaw, &rests));
        examination.find_damaged_records();
        examination.find_missing(&numbers);
        examination.check_contracts();
        examination.sum_up();
        Ok(examination)
    }

    fn find(&mut self, finding: Finding) {
        self.loss += u64::from(finding.lost.is_some());
        self.report.findings.push(finding);
    }

    fn read_store(&mut self, store: &StoreSalvage<'_>) -> std::io::Result<Stored> {
        let (mut numbers, mut rests) = (Numbers::default(), BTreeMap::new());
        let rows = &mut self.rows;
        let flaws = store.read(&mut |piece| match piece {
            Piece::Row(key, value) => drop(rows.insert(key.to_vec(), value.to_vec())),
            Piece::Message(key, _) => numbers.add(key),
            Piece::Damaged(key, rest) => {
                numbers.add(key);
                // A message begins with its id.
                rests.insert(key, rest[..rest.len().min(ID_BYTES)].to_vec());
            }
        })?;
        // A broker without tokens lets everybody in. One that cannot be read lets nobody in.
        let lost = flaws.iter().filter(|flaw| !flaw.mended).filter_map(|flaw| flaw.row.as_ref());
        for token in lost.filter(|row| row.starts_with(b"T")) {
            self.rows.entry(token.clone()).or_default();
        }
        let has_lost_rows = flaws.iter().any(|flaw| !flaw.mended && flaw.message.is_none());
        if has_lost_rows {
            self.make_rows_anew(store, &numbers)?;
        }
        if let Some(key) = self.rows.keys().find(|key| cluster::is_own(key)).cloned() {
            self.mark = self.rows.remove(&key).map(|mark| Mark::read(&mark).unwrap_or_default());
        }
        Ok(Stored { numbers, flaws, rests })
    }

    /// What is known of messages may be lost while they are there.
    fn make_rows_anew(&mut self, store: &StoreSalvage<'_>, numbers: &Numbers) -> std::io::Result<()> {
        let mut wanted = BTreeSet::new();
        for ((queue, space), runs) in &numbers.0 {
            for seq in runs.iter().cloned().flatten().filter(|_| *space == MessageKey::LIVE) {
                let key = facts_key(QueueId(*queue), seq);
                if !self.rows.contains_key(&key) {
                    wanted.insert(key);
                }
            }
        }
        let mut facts: BTreeMap<Vec<u8>, Vec<(u64, Facts)>> = BTreeMap::new();
        store.read(&mut |piece| {
            let Piece::Message(key, stored) = piece else { return };
            let row = facts_key(QueueId(key.queue), key.number);
            if key.space == MessageKey::LIVE && wanted.contains(&row) {
                facts.entry(row).or_default().push((key.number, facts_of(stored)));
            }
        })?;
        for (row, messages) in facts {
            let Some(queue) = queue_of_row(&row) else { continue };
            if let Some(RowChange::Put { key, value }) = facts_row(queue, &messages) {
                self.rows.insert(key, value);
            }
        }
        Ok(())
    }

    /// Makes a state of the rows.
    fn load(&mut self) {
        let mut unreadable = Vec::new();
        for (key, value) in &self.rows {
            if let Some(queue) = queue_of_row(key)
                && self.state.queue(queue).is_none()
                && key.get(5) != Some(&0)
            {
                self.state.adopt_queue(now(), queue, &format!("recovered-{}", queue.0));
            }
            if let Err(error) = self.state.load(key, value) {
                unreadable.push((key.clone(), error.to_string()));
            }
        }
        for (key, error) in unreadable {
            self.rows.remove(&key);
            let (queue, what) = self.name_of_row(&key);
            self.find(Finding { queue, what: format!("a row cannot be read: {error}"), lost: Some(what), ..Finding::default() });
        }
        self.state.mend(now());
        self.state.loaded();
    }

    fn read_journal(&mut self, store: &StoreSalvage<'_>, directory: &Path, known: Known) -> Result<(), DoctorError> {
        if !directory.exists() || (known.has_journal && !has_segments(directory)) {
            let lost = Some("everything since the last checkpoint".to_owned());
            self.find(Finding {
                file: Some(directory.display().to_string()),
                what: "the journal is missing".to_owned(),
                lost,
                ..Finding::default()
            });
            return Ok(());
        }
        let files = DiskFiles::open(directory).map_err(on(directory))?;
        let Some(id) = store.head().id.map_or_else(|| store_of(&files), |id| Ok(Some(id)))? else { return Ok(()) };
        let mut options = Options::new(id);
        options.has_begun = known.has_journal;
        let refusal = if self.mark.is_none() && !store.is_gone() { refusal(&files, &options, self.applied) } else { None };
        let mut journal = Salvage::open(files, id)?;
        journal.walk(self.applied, known.reached, &mut |salvaged| self.replay(&salvaged))?;
        if store.is_gone() {
            let file = Some(directory.with_file_name("store").join(FILE).display().to_string());
            let lost = (!journal.flaws().is_empty()).then(|| "everything that is no longer in the journal".to_owned());
            self.find(Finding { file, what: "the store is missing".to_owned(), lost, ..Finding::default() });
        }
        if let (Some(refusal), []) = (refusal, journal.flaws()) {
            // What can be read holds together, and a start has a reason to expect more or something else.
            let lost = Some(format!("everything that was written after record {}, if there was anything", journal.last().index));
            self.find(Finding { file: Some(directory.display().to_string()), what: refusal.defect(), lost, ..Finding::default() });
        }
        for Flaw { file, offset, what, lost, may_be_more } in journal.flaws() {
            self.loss += lost;
            let lost = match (*lost, *may_be_more) {
                (0, false) => None,
                (0, true) => Some("everything after that place; it is not known how much".to_owned()),
                (lost, _) => Some(format!("{lost} records of the journal, with the messages and acknowledgements in them")),
            };
            self.find(Finding { file: Some(file.clone()), offset: Some(*offset), what: what.clone(), lost, ..Finding::default() });
        }
        if self.undecoded > 0 {
            let what = format!("{} damaged records of the journal cannot be understood", self.undecoded);
            self.find(Finding { what, lost: Some("the messages and acknowledgements in them".to_owned()), ..Finding::default() });
        }
        if self.passed_over > 0 {
            let what = format!("after the missing records, {} others acknowledge or remove something; they are ignored", self.passed_over);
            let lost = Some(
                "messages that were acknowledged since then may be delivered again, and those that were published since then may have a \
                 lower position"
                    .to_owned(),
            );
            self.find(Finding { what, lost, ..Finding::default() });
        }
        self.applied = journal.last();
        self.journal = Some(journal);
        Ok(())
    }

    /// Applies a record of the journal, as far as it can be trusted.
    fn replay(&mut self, salvaged: &Salvaged<'_>) {
        self.has_hole |= salvaged.missing > 0;
        let record = salvaged.record;
        let Some(mark) = &mut self.mark else {
            return self.replay_entry(record.kind, record.payload, record.position, salvaged.is_sound);
        };
        let turn = match mark.follow(&record) {
            Ok(None) => return,
            Ok(Some(bytes)) => Turn::read(&bytes),
            Err(_) => None,
        };
        let Some(mut turn) = turn else { return self.cannot_decode() };
        if !Leadership::counts(turn.term, record.term) {
            return;
        }
        while let Some(next) = turn.next_entry() {
            let Some((kind, at, payload)) = next else { return self.cannot_decode() };
            let offset = record.position.offset + u32::try_from(at).expect("a record fits a segment");
            self.replay_entry(kind, &payload, Position { offset, ..record.position }, salvaged.is_sound);
        }
    }

    fn cannot_decode(&mut self) {
        self.has_hole = true;
        self.undecoded += 1;
    }

    /// Applies an entry whose payload begins at `position` of the journal.
    fn replay_entry(&mut self, kind: u8, payload: &[u8], position: Position, is_sound: bool) {
        let Ok(Entry { now, mut body }) = Entry::decode(kind, payload) else { return self.cannot_decode() };
        if !is_sound && matches!(body, Body::Skipped { .. }) {
            // The damage may be in the kind.
            return self.cannot_decode();
        }
        if let Body::Epoch { epoch } = &mut body
            && self.mark.is_some()
        {
            // Whoever proposed it may not have known the last one.
            *epoch = self.state.epoch() + 1;
        }
        let body = if self.has_hole || !is_sound { what_it_adds(body) } else { Some(body) };
        let Some(body) = body else {
            self.passed_over += 1;
            return;
        };
        if let Body::Publish(publish) = &body
            && self.state.queue(publish.queue).is_none()
        {
            self.state.adopt_queue(now, publish.queue, &format!("recovered-{}", publish.queue.0));
        }
        apply_entry(&mut self.state, &mut self.locations, now, body, |range| {
            let location = Location::within(position, payload, range);
            // Which message of the record is damaged is not known.
            Location { crc: if is_sound { location.crc } else { !location.crc }, ..location }
        });
    }

    fn note_store_flaw(&mut self, file: &str, flaw: &StoreFlaw, rests: &BTreeMap<MessageKey, Vec<u8>>) {
        let (mut queue, mut message, mut lost) = (None, None, None);
        if let Some(key) = flaw.message {
            queue = Some(self.name_of(QueueId(key.queue)));
            message = Some(key.number);
            if !flaw.mended {
                let space = if key.space == MessageKey::LIVE { Space::Live } else { Space::Delayed };
                let rest = rests.get(&key).cloned().unwrap_or_default();
                self.damages.insert((QueueId(key.queue), space, key.number), Damage { what: flaw.what.clone(), rest });
                lost = Some(THE_MESSAGE.to_owned());
            }
        } else if let Some(row) = &flaw.row {
            let (named, what) = self.name_of_row(row);
            (queue, lost) = (named, (!flaw.mended).then_some(what));
        } else if !flaw.mended {
            lost = Some("the content of that page; messages and rows to which it leads are listed below".to_owned());
        }
        self.find(Finding { file: Some(file.to_owned()), offset: Some(flaw.offset), queue, message, what: flaw.what.clone(), lost });
    }

    /// Messages in records that fail their checksums.
    fn find_damaged_records(&mut self) {
        let Some(journal) = &self.journal else { return };
        let mut damaged = Vec::new();
        let mut bytes = Vec::new();
        for ((queue, space), number, location) in self.locations.all() {
            bytes.resize(location.len as usize, 0);
            let position = Position { segment: location.segment, offset: location.offset };
            if journal.read_into(position, &mut bytes).is_err() || !location.is_of(&bytes) {
                damaged.push(((queue, space, number), bytes[..bytes.len().min(ID_BYTES)].to_vec()));
            }
        }
        for (place, rest) in damaged {
            let what = "a message is in a record of the journal that fails its checksum".to_owned();
            let (queue, message, lost) = (Some(self.name_of(place.0)), Some(place.2), Some(THE_MESSAGE.to_owned()));
            self.find(Finding { queue, message, what: what.clone(), lost, ..Finding::default() });
            self.damages.insert(place, Damage { what, rest });
        }
    }

    /// Messages that the state knows of and nobody has.
    fn find_missing(&mut self, numbers: &Numbers) {
        let mut missing = Vec::new();
        for queue in self.state.queues() {
            let live = std::iter::successors(queue.messages().next_at(0), |seq| queue.messages().next_at(seq + 1));
            let live = live.map(|seq| (Space::Live, MessageKey::LIVE, seq));
            let delayed = queue.delayed().iter().map(|(key, _)| (Space::Delayed, MessageKey::DELAYED, key.number));
            for (space, stored_space, number) in live.chain(delayed) {
                if !self.locations.has((queue.id, space), number) && !numbers.has(queue.id.0, stored_space, number) {
                    missing.push((queue.name.to_string(), (queue.id, space, number)));
                }
            }
        }
        for (queue, place) in missing {
            let what = "a message is neither in the journal nor in the store".to_owned();
            self.damages.insert(place, Damage { what: what.clone(), rest: Vec::new() });
            let (message, lost) = (Some(place.2), Some(THE_MESSAGE.to_owned()));
            self.find(Finding { queue: Some(queue), message, what, lost, ..Finding::default() });
        }
    }

    /// A contract that does not compile keeps the broker from starting.
    fn check_contracts(&mut self) {
        let mut broken = BTreeMap::new();
        for queue in self.state.queues() {
            for record in queue.schemas().versions() {
                let files: Option<Vec<_>> = record.files.iter().map(|hash| self.state.schema_file(hash)).collect();
                let reason = match files {
                    None => Some("a file of it is lost".to_owned()),
                    Some(files) => {
                        let files: Vec<_> = files.into_iter().map(|file| bytes::Bytes::copy_from_slice(&file.bytes)).collect();
                        let set = qwerq_contracts::descriptor_set(&files);
                        Contract::restore(&set, &record.message_type, record.reply_type.as_deref()).err().map(|error| error.to_string())
                    }
                };
                if let Some(reason) = reason {
                    broken.insert(queue.id, (queue.name.to_string(), record.version, reason));
                }
            }
        }
        for (id, (queue, version, reason)) in broken {
            let what = format!("version {version} of the contract does not compile: {reason}");
            let lost = Some("all versions of the contract; register it again".to_owned());
            self.find(Finding { queue: Some(queue), what, lost, ..Finding::default() });
            let now = self.state.clock();
            apply_entry(&mut self.state, &mut self.locations, now, Body::SchemaDeleted { queue: id }, |_| Location::GAP);
        }
    }

    fn sum_up(&mut self) {
        self.report.queues = self.state.queue_count();
        self.report.messages = self.state.queues().map(|queue| queue.messages().count() + queue.delayed().count()).sum();
    }

    fn name_of(&self, id: QueueId) -> String {
        self.state.queue(id).map_or_else(|| format!("number {}", id.0), |queue| queue.name.to_string())
    }

    /// What a row is, for people; its format is documented in the core's `row.rs`.
    fn name_of_row(&self, key: &[u8]) -> (Option<String>, String) {
        let queue = queue_of_row(key).map(|id| self.name_of(id));
        let what = match (key.first(), key.get(5)) {
            (Some(b'S'), _) => "counters, which are counted again",
            (Some(b'F'), _) => "a file of a contract",
            (Some(b'Q'), Some(0)) => "the name and the options of a queue; its messages are in a queue named recovered-N",
            (Some(b'Q'), Some(1 | 30)) => "a part of the queue's contract",
            (Some(b'Q'), Some(2)) => "a consumer group and what it had acknowledged",
            (Some(b'Q'), Some(3)) => "times to live of up to 1,024 messages; the rest is restored",
            (Some(b'Q'), Some(4 | 6)) => "idempotency keys",
            (Some(b'Q'), Some(5)) => "a delayed message",
            (Some(b'T'), _) => "a token, which is no longer valid; create it again",
            _ => "a row that this version does not know",
        };
        (queue, what.to_owned())
    }
}

fn queue_of_row(key: &[u8]) -> Option<QueueId> {
    let id = key.strip_prefix(b"Q")?.first_chunk::<4>()?;
    Some(QueueId(u32::from_be_bytes(*id)))
}

/// What the state keeps of a message, from its stored form. When it expires is not in there.
fn facts_of(stored: &[u8]) -> Facts {
    let message = wire::Delivered::decode(stored).unwrap_or_default();
    let headers = message.headers.iter().map(|header| header.name.len() + header.value.len()).sum::<usize>();
    let size = u32::try_from(message.payload.len() + headers).unwrap_or(u32::MAX - 1);
    Facts { size, properties: Properties { key: key_hash(&message.ordering_key), expires_at: 0 }, at: message.published_at_ms }
}

/// The part of an entry that is right whatever came before it.
fn what_it_adds(body: Body) -> Option<Body> {
    match body {
        Body::Moved(Moved { origin, items }) => Some(match origin {
            Origin::Due { queue, .. } | Origin::Redriven { to: queue, .. } => Body::Publish(Publish { queue, items }),
            Origin::Failed { queue, .. } | Origin::Invalid { queue, .. } => {
                Body::Moved(Moved { origin: Origin::Invalid { queue, count: items.len() }, items })
            }
        }),
        Body::Settle(_)
        | Body::AttemptEnded(_)
        | Body::Floor { .. }
        | Body::Removed { .. }
        | Body::Purged { .. }
        | Body::Sought { .. }
        | Body::SettledThrough { .. }
        | Body::GroupDeleted { .. } => None,
        body => Some(body),
    }
}

fn now() -> Millis {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| u64::try_from(since.as_millis()).unwrap_or(0))
}
