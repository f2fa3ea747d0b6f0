//! Reports the messages, contracts, filters and tokens missing from the recovered state. It also
//! adjusts the state so that a broker can start from it, and still requires authentication if it
//! did before.

use std::path::Path;

use prost::Message as _;
use qwerq_contracts::Contract;
use qwerq_core::{Body, Queue, QueueId, SchemaRecord, Space};
use qwerq_proto::{excerpt, wire};
use qwerq_storage::journal::Position;
use qwerq_storage::store::About;

use super::DoctorError;
use super::examination::Examination;
use super::report::Finding;
use super::stored::{ID_BYTES, Index, Stored, numbering};
use crate::replay::damage::Damage;
use crate::token_mark::{LOCK_TOKEN, REGAIN_ACCESS_HINT, TokenMark};

/// The loss that is reported for a damaged message.
const THE_MESSAGE: &str = "the message; it becomes a dead letter with the reason `damaged`";

/// The loss that is reported for a damaged record of a finished message.
const THE_RECORD: &str = "the record of a finished message";

impl Examination {
    pub(super) fn find_losses(
        &mut self,
        data_dir: &Path,
        stored: &Stored,
    ) -> Result<(), DoctorError> {
        self.note_store_flaws(stored);
        self.find_damaged_records();
        self.find_missing(stored);
        self.check_contracts();
        self.check_filters();
        self.check_tokens(data_dir, stored)?;
        self.report.queues = self.state.queue_count();
        let known: u64 = self
            .state
            .queues()
            .map(|queue| queue.messages().count() + queue.delayed().count())
            .sum();
        let damaged = self.damages.keys().filter(|(queue, ..)| !queue.is_records()).count() as u64;
        self.is_inventory_lost |=
            stored.lost().any(|about| *about == About::Messages) && 2 * damaged > known;
        self.report.messages = known.saturating_sub(damaged);
        Ok(())
    }

    fn note_store_flaws(&mut self, stored: &Stored) {
        let index = Index::of(&self.state);
        for flaw in &stored.flaws {
            let mut finding = Finding {
                file: Some(flaw.file.clone()),
                offset: flaw.offset,
                what: flaw.what.clone(),
                ..Finding::default()
            };
            let lost = match &flaw.about {
                About::Message(key) => {
                    let (queue, space) = numbering(*key);
                    // It may have been settled since the checkpoint.
                    if !flaw.mended
                        && index.has(&self.state, *key)
                        && !self.locations.has((queue, space), key.number)
                    {
                        self.lose(
                            (queue, space, key.number),
                            finding,
                            stored.rests.get(key).cloned().unwrap_or_default(),
                        );
                    } else {
                        self.find(Finding {
                            queue: Some(self.name_of(queue)),
                            message: Some(key.number),
                            ..finding
                        });
                    }
                    continue;
                }
                About::Row(key) => {
                    let (queue, lost) = self.name_of_row(key);
                    finding.queue = queue;
                    lost
                }
                About::Messages if self.is_inventory_lost => {
                    // No row identifies the lost messages.
                    finding = finding.published(0, self.progress.first_time);
                    "stored messages; it is not known which".to_owned()
                }
                // The rows identify the messages, so each gets its own finding.
                About::Messages => String::new(),
                About::Rows => {
                    "rows with names and options of queues, groups, contracts, idempotency keys, \
                     tokens or the audit trail; the messages of a queue without a name are in a \
                     queue named recovered-N"
                        .to_owned()
                }
                About::Store => "how much of the journal the store has; messages may be there \
                    twice"
                    .to_owned(),
            };
            self.find(Finding {
                lost: Some(lost).filter(|lost| !flaw.mended && !lost.is_empty()),
                ..finding
            });
        }
    }

    /// Records a message that becomes a dead letter.
    fn lose(
        &mut self,
        (queue, space, number): (QueueId, Space, u64),
        finding: Finding,
        rest: Vec<u8>,
    ) {
        self.damages.insert((queue, space, number), Damage { what: finding.what.clone(), rest });
        let lost = if queue.is_records() { THE_RECORD } else { THE_MESSAGE };
        self.find(Finding {
            queue: Some(self.name_of(queue)),
            message: Some(number),
            lost: Some(lost.to_owned()),
            ..finding
        });
    }

    /// Reports the messages in journal records that fail their checksums.
    fn find_damaged_records(&mut self) {
        let Some(journal) = &self.journal else { return };
        let mut damaged = Vec::new();
        let mut bytes = Vec::new();
        for ((queue, space), number, location) in self.locations.all() {
            bytes.resize(location.len as usize, 0);
            let position = Position { segment: location.segment, offset: location.offset };
            if journal.read_into(position, &mut bytes).is_err() || !location.is_of(&bytes) {
                let file = journal.path_of(location.segment).map(str::to_owned);
                let offset = Some(location.offset.into());
                let what =
                    "a message is in a record of the journal that fails its checksum".to_owned();
                let finding = Finding { file, offset, what, ..Finding::default() };
                damaged.push((
                    (queue, space, number),
                    finding,
                    bytes[..bytes.len().min(ID_BYTES)].to_vec(),
                ));
            }
        }
        damaged.sort_by_key(|(place, ..)| *place);
        for (place, finding, rest) in damaged {
            self.lose(place, finding, rest);
        }
    }

    /// Reports the messages that the state lists, but that neither the store nor the journal holds.
    fn find_missing(&mut self, stored: &Stored) {
        let mut missing = Vec::new();
        for queue in self.state.stored_queues() {
            let live = std::iter::successors(queue.messages().next_at(0), |seq| {
                queue.messages().next_at(seq + 1)
            });
            let delayed = queue.delayed().iter().map(|(key, _)| (Space::Delayed, key.number));
            for (space, number) in live.map(|seq| (Space::Live, seq)).chain(delayed) {
                if !self.locations.has((queue.id, space), number)
                    && !stored.has((queue.id, space), number)
                {
                    missing.push((queue.id, space, number));
                }
            }
        }
        for place in missing {
            let what = "a message is neither in the journal nor in the store".to_owned();
            self.lose(place, Finding { what, ..Finding::default() }, Vec::new());
        }
    }

    /// Deletes contracts that are incomplete or do not compile, because they would prevent startup.
    fn check_contracts(&mut self) {
        let defect = |queue: &Queue| {
            let schemas = queue.schemas();
            let versions = schemas.versions();
            let has_all =
                versions.iter().all(|record| schemas.version(record.version) == Some(record));
            if !versions.is_empty() && (!has_all || schemas.active().is_none()) {
                return Some("a version of the contract is lost".to_owned());
            }
            let defect = |record: &SchemaRecord| {
                Some(format!(
                    "version {} of the contract does not compile: {}",
                    record.version,
                    self.defect_of(record)?
                ))
            };
            versions.iter().find_map(|record| defect(record))
        };
        let broken: Vec<_> =
            self.state.queues().filter_map(|queue| Some((queue.id, defect(queue)?))).collect();
        for (queue, what) in broken {
            let lost = Some("all versions of the contract; register it again".to_owned());
            self.find(Finding {
                queue: Some(self.name_of(queue)),
                what,
                lost,
                ..Finding::default()
            });
            self.decide(Body::SchemaDeleted { queue });
        }
    }

    /// Warns about filters that the damage may have affected. A lost record may have set a filter,
    /// and a filter needs its contract. Both decide which messages a group receives, and which are
    /// deleted.
    fn check_filters(&mut self) {
        let mut findings = Vec::new();
        for queue in self.state.queues() {
            let owner = self.state.queue_named(queue.source_name().unwrap_or(&queue.name));
            let has_contract = owner.is_some_and(|owner| owner.schemas().active().is_some());
            for group in queue.groups().values() {
                let name = &group.name;
                let filter = group.filter().map(|filter| excerpt(&filter.expression));
                let (what, lost) = match filter {
                    Some(_) if !has_contract && self.report.findings.iter().any(|finding| finding.lost.is_some()) => (
                        format!("the filter of group `{name}` has no contract"),
                        "the effect of the filter; the group gets no messages until you register \
                         the contract".to_owned(),
                    ),
                    _ if !has_contract || !self.progress.only_adds => continue,
                    filter => (
                        format!("the damage may have hit a change of the filter of group `{name}`"),
                        format!("any such change; check that its filter is right: {}", filter.as_deref().unwrap_or("none")),
                    ),
                };
                findings.push(Finding {
                    queue: Some(queue.name.to_string()),
                    what,
                    lost: Some(lost),
                    ..Finding::default()
                });
            }
        }
        for finding in findings {
            self.find(finding);
        }
    }

    fn defect_of(&self, record: &SchemaRecord) -> Option<String> {
        if record.contents().any(|hash| self.state.schema_file(hash).is_none()) {
            return Some("a file of it is lost".to_owned());
        }
        let files = record.files.iter().filter_map(|hash| self.state.schema_file(hash));
        let set = qwerq_contracts::descriptor_set(
            &files.map(|file| bytes::Bytes::copy_from_slice(&file.bytes)).collect::<Vec<_>>(),
        );
        let answer = qwerq_contracts::Answer::either(
            record.reply_type.as_deref(),
            record.result_type.as_deref(),
        );
        Contract::restore(&set, &record.message_type, answer).err().map(|error| error.to_string())
    }

    /// Warns if tokens may be lost. A broker without tokens admits everybody, so if all tokens are
    /// lost, this adds one that nobody can present.
    fn check_tokens(&mut self, data_dir: &Path, stored: &Stored) -> Result<(), DoctorError> {
        let lost_row = |is_such: fn(&[u8]) -> bool| {
            stored.lost().any(|about| matches!(about, About::Row(key) if is_such(key)))
        };
        let may_be_token = |key: &[u8]| !matches!(key.first(), Some(b'A' | b'Q' | b'F' | b'S'));
        if !self.may_lack_tokens
            && !lost_row(may_be_token)
            && !stored.lost().any(|about| *about == About::Rows)
        {
            return Ok(());
        }

        let lost = if self.state.tokens().next().is_some() {
            "tokens may be missing, and a token that was revoked or rotated may be valid again. \
             Check `qwer-q token list`. If no admin can get in, start the broker with \
             --auth-token"
                .to_owned()
        } else if lost_row(|key| key.starts_with(b"T")) || self.has_had_tokens(data_dir)? {
            self.decide(Body::Token { name: LOCK_TOKEN.to_owned(), facts: Some(Vec::new()) });
            format!("all tokens. The broker stays closed. {REGAIN_ACCESS_HINT}")
        } else {
            return Ok(());
        };
        let what = "the damage may have hit the tokens".to_owned();
        self.report.findings.insert(0, Finding { what, lost: Some(lost), ..Finding::default() });
        Ok(())
    }

    /// Returns whether the broker ever had tokens. Older versions wrote no marker file, so this
    /// also searches the audit trail and the journal.
    fn has_had_tokens(&self, data_dir: &Path) -> Result<bool, DoctorError> {
        let is_creation = |record| {
            wire::AuditRecord::decode(record)
                .is_ok_and(|record| record.action == "token.create" && record.outcome == "done")
        };
        let mut has_had = TokenMark::is_in(data_dir)
            || self.state.audited_before(u64::MAX).any(|(_, _, record)| is_creation(record));
        if !has_had {
            self.skim(data_dir, &mut |_, entry| {
                has_had |= matches!(entry.body, Body::Token { .. })
            })?;
        }
        Ok(has_had)
    }
}
