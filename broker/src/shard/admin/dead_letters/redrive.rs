//! Lists, counts, purges and redrives dead letters, selected by group, id, reason, error, time and
//! a filter. Each request reads a bounded number of them and returns where to continue, so that a
//! large dead letter queue does not block the shard.
//!
//! A queue may have dead letters in a named queue and in its `.dlq`. A request reads one of the
//! two; `inspect/dead_letters.rs` joins them.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::successors;
use std::time::Duration;

use prost::Message;
use qwerq_contracts::Unknown;
use qwerq_core::dispatch::Reason;
use qwerq_core::entry::{ItemHead, MESSAGES_PER_ENTRY_MAX, Origin};
use qwerq_core::stored::{self, Content, key_hash, split_attachment};
use qwerq_core::{
    Body, GroupId, MessageId, NewMessage, Properties, Queue, QueueId, Seq, Space, UniqueKey,
};
use qwerq_proto::error_kind::{ErrorKind, Tally};
use qwerq_proto::{ErrorCode, name, secret, wire};

use super::redrive_cursors::Continuation;
use super::{stream_copies, unique_keys};
use crate::dead_letter::{
    CONTRACT_QUEUE, ERROR, FAILED_AT, GROUP, PAYLOAD_IS_INTACT, REASON, SOURCE_QUEUE, SOURCE_SEQ,
};
use crate::limits::{LISTED_BYTES_MAX, LISTED_MAX};
use crate::metrics::{Sender, Sent};
use crate::replay::MovedMessage;
use crate::session::item::priority_of;
use crate::session::{Action, Requester};
use crate::shard::Fault;
use crate::shard::admin::committer::Committer;
use crate::shard::admin::{Admin, Planner};
use crate::shard::audit::value;
use crate::shard::connections::reply::Handled;
use crate::shard::dead_letters::{is_kept, version_in_source};
use crate::shard::filters::search::Search;
use crate::shard::find_field::hashes_in;
use crate::shard::inspect::View;
use crate::shard::inspect::dead_letters::source_name;
use crate::shard::lookup::{group_of, queue_of};
use crate::shard::publish::lane::{assign_lane, check_lane};
use crate::shard::screen::Screen;
use crate::written_version::{Versioned, version_owner};
use crate::{runtime, timestamp};

/// The default number of dead letters that DEAD_LETTERS returns.
const LISTED_DEFAULT: u32 = 100;

/// The maximum number of dead letters whose idempotency keys a full purge forgets.
const KEYS_FORGOTTEN_MAX: usize = 10_000;

/// The maximum time that one request spends redriving into a queue with value rules or filters. The
/// next request continues.
pub(in crate::shard::admin) const RULES_TIME: Duration = Duration::from_millis(10);

/// An admitted message, and its only recipient group if it has one.
pub(in crate::shard::admin) type Admitted = (Option<GroupId>, MovedMessage);

/// A message that is to move into a queue.
#[derive(Clone, Copy)]
pub(super) struct Transfer<'a> {
    pub(super) message: &'a wire::Delivered,
    pub(super) from: QueueId,
    pub(super) to: QueueId,
    /// The queue whose contract version the message keeps if `to` has no contract.
    pub(super) contract: Option<&'a str>,
    /// If `false`, only the group that dead-lettered the message receives it.
    pub(super) for_all_groups: bool,
    /// Whether only the hash of its unique key is stored, because no mask would cover the text.
    pub(super) omits_key_text: bool,
}

/// Whether a scan that begins in a named dead letter queue continues in `QUEUE.dlq`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Scope {
    OneQueue,
    BothQueues,
}

/// The dead letters that a request selected, and where to continue.
struct Chosen {
    queue: QueueId,
    /// The offset that turns a `seq` of that queue into a position. `end`, `next` and `next_page`
    /// are positions.
    base: Seq,
    /// Where the redrive or purge ends.
    end: Seq,
    dead_letters: Vec<(Seq, Properties, wire::Delivered)>,
    /// Where to continue, or `None` if the scan is complete or the request has reached its `max`.
    next: Option<Seq>,
    /// Where the next page begins.
    next_page: Option<Seq>,
    /// The statistics of the request's filter, if it has one.
    searched: Option<wire::Searched>,
}

pub(in crate::shard::admin) fn header<'a>(
    dead_letter: &'a wire::Delivered,
    name: &str,
) -> Option<&'a str> {
    dead_letter.header(name)
}

/// Returns the original position and the id of a dead letter's message, or `None` if it never
/// entered its queue.
fn source_of(dead_letter: &wire::Delivered) -> Option<(Seq, MessageId)> {
    Some((
        header(dead_letter, SOURCE_SEQ)?.parse().ok()?,
        MessageId(dead_letter.id.as_ref().try_into().ok()?),
    ))
}

fn matches(wanted: &wire::DeadLetters, dead_letter: &wire::Delivered) -> bool {
    (wanted.id.is_empty() || wanted.id == dead_letter.id)
        && (wanted.group.is_empty() || header(dead_letter, GROUP) == Some(&wanted.group))
        && (wanted.reason.is_empty() || header(dead_letter, REASON) == Some(&wanted.reason))
        && wanted.since_ms.is_none_or(|since| {
            header(dead_letter, FAILED_AT) >= Some(timestamp::format_ms(since).as_str())
        })
        && wanted.until_ms.is_none_or(|until| {
            header(dead_letter, FAILED_AT) < Some(timestamp::format_ms(until).as_str())
        })
}

/// Whether a dead letter has the kind of error that a request selects, if it selects one.
fn is_of_kind(kind: Option<&ErrorKind>, error: impl FnOnce() -> String) -> bool {
    kind.is_none_or(|kind| kind.includes(&error()))
}

/// The kind of error that a request selects and its filter, for its audit record.
fn audited_choice(
    view: View<'_>,
    wanted: &wire::DeadLetters,
) -> impl Iterator<Item = wire::AuditValue> + use<> {
    let kind = wanted
        .error
        .as_deref()
        .map(|error| value("error", "", secret::hidden(&ErrorKind::of(error).to_string())));
    kind.into_iter().chain(
        (!wanted.filter.is_empty())
            .then(|| value("where", "", view.audited_filter(&wanted.queue, &wanted.filter))),
    )
}

/// Builds the audit record of a redrive that moved `count` dead letters.
fn redrive_record(view: View<'_>, redrive: &wire::Redrive, count: u64) -> wire::AuditRecord {
    let wanted = redrive.letters.as_ref();
    let mut values = vec![value("letters", count, "")];
    values.extend(wanted.into_iter().flat_map(|wanted| audited_choice(view, wanted)));
    if let (Some(payload), Some(wanted)) = (&redrive.payload, wanted) {
        let id = MessageId(wanted.id.as_ref().try_into().expect("a dead letter has this id"));
        values.push(value("payload", "", format!("of {id} replaced by {} bytes", payload.len())));
    }

    wire::AuditRecord {
        action: Action::Redrive.name().to_owned(),
        queue: wanted.map(|wanted| wanted.queue.clone()).unwrap_or_default(),
        subject: redrive.to.clone(),
        values,
        ..wire::AuditRecord::default()
    }
}

/// A redrive may replace the payload of only one message. Replacing many with the same payload
/// would be a mistake.
fn check_payload(redrive: &wire::Redrive, wanted: &wire::DeadLetters) -> Result<(), wire::Error> {
    match redrive.payload.is_some() && wanted.id.is_empty() {
        false => Ok(()),
        true => Err(ErrorCode::InvalidArgument
            .with("a redrive with another payload is for one message; name it by its id")),
    }
}

impl Admin<'_> {
    pub(in crate::shard) fn dead_letters(
        &mut self,
        screen: &Screen,
        wanted: &wire::DeadLetters,
    ) -> Handled<wire::Fetched> {
        let wanted = wire::DeadLetters {
            max: if wanted.max == 0 { LISTED_DEFAULT } else { wanted.max },
            ..wanted.clone()
        };
        let Chosen { queue, base, mut dead_letters, next_page, searched, .. } =
            self.choose(screen, &wanted, Seq::MAX, Scope::BothQueues)?;
        let letters = dead_letters.iter_mut().map(|(.., dead_letter)| dead_letter);
        self.warn_of_misreads(&wanted, queue, letters);
        let holder = &self.view.affected_queue(queue).name;
        for (seq, _, dead_letter) in &mut dead_letters {
            dead_letter.seq = *seq;
            screen.message(holder, dead_letter);
        }
        self.planner().translate_versions(queue, source_name(&wanted.queue), &mut dead_letters);
        let messages = dead_letters
            .into_iter()
            .map(|(seq, _, dead_letter)| wire::Delivered { seq: base + seq, ..dead_letter })
            .collect();
        Ok(wire::Fetched { messages, next_seq: next_page, searched, skipped: 0 })
    }

    pub(in crate::shard) fn dead_letters_by_error(
        &mut self,
        screen: &Screen,
        wanted: &wire::DeadLetters,
    ) -> Handled<wire::DeadLetterKinds> {
        let chosen = self.choose(screen, wanted, Seq::MAX, Scope::BothQueues)?;
        let holder = &self.view.affected_queue(chosen.queue).name;
        let mut tally = Tally::default();
        for (_, _, dead_letter) in &chosen.dead_letters {
            let [reason, at] =
                [REASON, FAILED_AT].map(|name| header(dead_letter, name).unwrap_or_default());
            let reason = reason.to_owned();
            let error = screen.error_of(holder, dead_letter, &dead_letter.payload);
            let at_ms = timestamp::parse_ms(at).unwrap_or_default();
            tally.add(wire::DeadLetterKind {
                reason,
                example: error.clone(),
                error,
                count: 1,
                first_ms: at_ms,
                last_ms: at_ms,
            });
        }

        Ok(wire::DeadLetterKinds {
            kinds: tally.finish().0,
            next_seq: chosen.next,
            searched: chosen.searched,
        })
    }

    /// Adds entries that forget the idempotency keys of these messages. Their dead letters are
    /// purged, so clients may publish them again.
    fn forget_keys(&mut self, source: &str, messages: &BTreeSet<(Seq, MessageId)>) {
        let Some(queue) = self.view.state.queue_named(source) else { return };
        let remembered = queue.remembered_among(messages);
        let queue = queue.id;
        for seqs in remembered.chunks(MESSAGES_PER_ENTRY_MAX) {
            self.log
                .push(self.view.clock.now(), Body::KeysForgotten { queue, seqs: seqs.to_vec() });
        }
    }

    /// Forgets the idempotency keys of the dead letters in `dlq` below `end`. Skips those older than
    /// the deduplication window, and reads a bounded number.
    pub(in crate::shard::admin) fn forget_keys_of_dead_letters(
        &mut self,
        dlq: QueueId,
        end: Seq,
    ) -> Result<(), Fault> {
        let dead_letters = self.view.state.queue(dlq).expect("just looked up");
        let Some(source) =
            dead_letters.source_name().and_then(|source| self.view.state.queue_named(source))
        else {
            return Ok(());
        };

        if !source.remembers_keys() {
            return Ok(());
        }
        let name = source.name.to_string();
        let now = self.view.clock.now();
        let first_within = |ms| dead_letters.messages().first_since(now.saturating_sub(ms));
        let recent = first_within(source.options.dedup_window.min_ms()).unwrap_or(end).min(end);
        let oldest = first_within(source.keys_last_ms(now)).unwrap_or(end);

        // The letters with old keys must not use up the reads of the recent ones.
        let mut messages = BTreeSet::new();
        for seqs in [recent..end, oldest..recent] {
            let stored = dead_letters.messages();
            let letters = successors(stored.next_at(seqs.start), |seq| stored.next_at(seq + 1));
            for seq in letters.take_while(|seq| *seq < seqs.end).take(KEYS_FORGOTTEN_MAX) {
                let source = |stored: &[u8]| {
                    source_of(
                        &wire::Delivered::decode(stored).expect("what is stored was encoded by us"),
                    )
                };
                messages
                    .extend(self.reader.read_message((dlq, Space::Live), seq, source)?.flatten());
            }
        }
        self.forget_keys(&name, &messages);
        Ok(())
    }

    /// Admits the stored message at a position, with its payload and its attachment.
    pub(super) fn admit_unchanged(
        &mut self,
        seq: Seq,
        transfer: Transfer<'_>,
    ) -> Result<Result<Admitted, wire::Error>, Fault> {
        let Transfer { message, from, .. } = transfer;
        let damaged = || {
            ErrorCode::InvalidArgument
                .with("the disk has damaged this message: redrive it with its original payload")
        };
        let facts = self
            .view
            .state
            .queue(from)
            .and_then(|queue| queue.messages().get(seq))
            .expect("the caller has just read it");
        let known = message.payload.len()
            + message.unique_key.len()
            + message
                .headers
                .iter()
                .map(|header| header.name.len() + header.value.len())
                .sum::<usize>();
        let is_intact = header(message, ERROR).is_some_and(|it| it.ends_with(PAYLOAD_IS_INTACT));
        let attachment = match header(message, REASON) {
            Some(reason) if reason == Reason::Damaged.word() && !is_intact => None,
            _ if facts.size as usize > known => {
                self.reader.read_message((from, Space::Live), seq, |stored| {
                    split_attachment(stored).0.to_vec()
                })?
            }
            _ => Some(Vec::new()),
        };
        let Some(attachment) = attachment else { return Ok(Err(damaged())) };
        let admitted = self.admit_dead_letter(
            transfer,
            &attachment,
            facts.properties,
            message.published_at_ms + 1,
        );
        Ok(admitted.map_err(|error| match error.known_code() {
            Some(ErrorCode::SchemaViolation) if message.schema_version == 0 => {
                let advice = "it was stored without a contract, so consume it and publish it again";
                wire::Error { message: format!("{}; {advice}", error.message), ..error }
            }
            _ => error,
        }))
    }

    /// Admits a dead letter with its attachment. `now_ms` is the `now` of value rules.
    fn admit_dead_letter(
        &mut self,
        transfer: Transfer<'_>,
        attachment: &[u8],
        properties: Properties,
        now_ms: u64,
    ) -> Result<Admitted, wire::Error> {
        let Transfer { message: dead_letter, from, to, contract, for_all_groups, omits_key_text } =
            transfer;
        let queue = self.view.state.queue(to).expect("just looked up");
        let only =
            if for_all_groups { None } else { self.planner().failed_group(queue, dead_letter)? };
        let schema_version = self.planner().version_after_move(from, queue, dead_letter)?;
        let warning =
            self.planner().check_values(queue, &dead_letter.payload, schema_version, now_ms)?;
        let mut lane = dead_letter.lane.clone();
        let priority = priority_of(dead_letter.priority);
        assign_lane(self.view.deps, queue, schema_version, &dead_letter.payload, &mut lane)?;
        check_lane(queue, &lane, priority)?;

        let kept = || dead_letter.headers.iter().filter(|header| is_kept(&header.name));
        let size = dead_letter.payload.len()
            + kept().map(|header| header.name.len() + header.value.len()).sum::<usize>();
        let message = NewMessage { size: size as u64, lane: &lane, idempotency_key: "" };
        let id = <[u8; 16]>::try_from(dead_letter.id.as_ref())
            .map(MessageId)
            .expect("a stored id has 16 bytes");

        let mut stored = Vec::with_capacity(dead_letter.payload.len() + 64);
        stored::attachment(&mut stored, attachment);
        let contract =
            contract.filter(|_| schema_version == 0).map(|queue| (CONTRACT_QUEUE, queue));
        let mut added = stream_copies::marks(queue, only, dead_letter);
        added.extend(contract);
        let content = Content {
            id,
            published_at: dead_letter.published_at_ms,
            schema_version: if contract.is_some() {
                dead_letter.schema_version
            } else {
                schema_version
            },
            headers: kept()
                .map(|header| (header.name.as_str(), header.value.as_str()))
                .chain(added.iter().copied()),
            ordering_key: &dead_letter.ordering_key,
            lane: &lane,
            priority,
            delay_key: "",
            payload: &dead_letter.payload,
        };
        content.encode(&mut stored);
        let unique_key = unique_keys::key_in(queue, dead_letter);
        let key_text = if omits_key_text { "" } else { unique_key };
        stored::unique_key(&mut stored, key_text);

        let find = hashes_in(self.view.deps, queue, &stored);
        let properties =
            Properties { lane: key_hash(&lane), priority, expires_at: 0, find, ..properties };
        self.planner().check_reaches_a_group(queue, only, &stored)?;
        let key = UniqueKey::of(unique_key);
        key.map_or(Ok(()), |key| self.check_key_is_free(queue, key, id))?;
        self.admit(to, &message, id)?;
        let uniqueness = key.map(|key| self.take_key(queue, only, key, id, properties));
        if let Some(warning) = warning {
            self.note_broken_rule(to, &warning, &dead_letter.payload);
        }

        let added: usize = added.iter().map(|(name, value)| name.len() + value.len()).sum();
        let size = size + attachment.len() + key_text.len() + added;
        let size = u32::try_from(size).expect("a message fits a frame");
        let head = ItemHead { size, properties, due: 0, dedup: None };
        Ok((only, MovedMessage { head, stored, uniqueness }))
    }

    /// Records that a redriven payload violates a rule which its target queue only warns about.
    fn note_broken_rule(&self, to: QueueId, warning: &wire::Error, payload: &[u8]) {
        let session = self.context.session.and_then(|session| self.view.sessions.get(session));
        let sender = session.map_or_else(Sender::default, |session| Sender {
            client: &session.client,
            from: &session.caller.peer,
        });
        let queue = &self.view.state.queue(to).expect("just looked up").name;
        let sent = Sent { queue, exists: true, sender };
        self.view.deps.metrics.note_broken_rules(sent, &[(warning, payload)]);
    }

    /// Returns the end position that the scan's first request fixed, and this request's cursor. A
    /// queue without dead letters has no cursor.
    fn take_cursor(
        &mut self,
        requester: Requester,
        wanted: &wire::DeadLetters,
    ) -> (Seq, Option<Continuation>) {
        let Some((dlq, _)) = self.view.holder(&wanted.queue, 0) else { return (0, None) };
        let request =
            Continuation { session: requester.session, dlq: dlq.id, from_seq: wanted.from_seq };
        (self.redrive_cursors.resume(request).unwrap_or(Seq::MAX), Some(request))
    }

    /// Saves the end position if the scan continues at `next`.
    fn save_cursor(&mut self, request: Option<Continuation>, next: Option<Seq>, end: Seq) {
        if let Some((request, from_seq)) = request.zip(next) {
            self.redrive_cursors.pause(Continuation { from_seq, ..request }, end);
        }
    }

    /// Selects the dead letters below the position `end` that match a request, up to the limits of
    /// one request.
    fn choose(
        &mut self,
        screen: &Screen,
        wanted: &wire::DeadLetters,
        end: Seq,
        scope: Scope,
    ) -> Handled<Chosen> {
        let source = source_name(&wanted.queue);
        self.planner().check_names_source(&wanted.queue)?;

        // A queue without dead letters has none to choose from.
        let (dlq, base) = self
            .view
            .holder(&wanted.queue, wanted.from_seq)
            .map_or((None, 0), |(dlq, base)| (Some(dlq), base));
        let id = dlq.map_or_else(|| queue_of(self.view.state, source), Ok)?.id;
        let holder = &*self.view.affected_queue(id).name;
        let mut search = (!wanted.filter.is_empty())
            .then(|| self.reader.begin_search(screen, source, &wanted.filter))
            .transpose()?;
        if let (Some(search), Some(dlq)) = (&mut search, dlq) {
            search.matcher.set_holder(dlq);
        }

        // A scan that continues from the named queue into the `.dlq` gets a new end here.
        let end = dlq.map_or(0, Queue::next_seq).min(end.checked_sub(base).unwrap_or(Seq::MAX));
        let is_shared = dlq.is_some_and(|dlq| !dlq.is_dlq());
        let mut next = dlq
            .and_then(|dlq| dlq.messages().next_at(wanted.from_seq - base))
            .filter(|seq| *seq < end);
        let max = if wanted.max == 0 { usize::MAX } else { wanted.max as usize };
        let kind = wanted.error.as_deref().map(ErrorKind::of);
        let mut dead_letters = Vec::<(_, _, wire::Delivered)>::new();
        let affordable = self.view.deps.metrics.headroom.for_payloads();
        let mut kept_bytes = 0;
        let mut examined = 0;
        let mut bytes = 0;
        while let Some(seq) = next.filter(|_| {
            examined < LISTED_MAX && bytes < LISTED_BYTES_MAX && dead_letters.len() < max
        }) {
            let messages = self.view.state.queue(id).expect("just found").messages();
            let facts = messages.get(seq).expect("a stored message has facts");
            // The memory limit counts only matches, so that a search reads as far as without it.
            let is_full = bytes + facts.size as usize > LISTED_BYTES_MAX
                || kept_bytes + u64::from(facts.size) > affordable;
            if !dead_letters.is_empty() && is_full || search.as_ref().is_some_and(Search::must_end)
            {
                break;
            }

            next = messages.next_at(seq + 1).filter(|seq| *seq < end);
            examined += 1;
            let dead_letter = self.reader.read_message((id, Space::Live), seq, |stored| {
                let dead_letter =
                    wire::Delivered::decode(stored).expect("what is stored was encoded by us");
                let is_its_own = !is_shared || header(&dead_letter, SOURCE_QUEUE) == Some(source);
                let is_wanted = is_its_own
                    && matches(wanted, &dead_letter)
                    && is_of_kind(kind.as_ref(), || {
                        screen.error_of(holder, &dead_letter, &dead_letter.payload)
                    });
                search
                    .as_mut()
                    .map_or(is_wanted, |search| search.takes(stored, is_wanted))
                    .then_some(dead_letter)
            })?;
            let dead_letter = dead_letter.flatten();

            // A rare kind of error would otherwise let one step read a thousand large payloads.
            if dead_letter.is_some() || kind.is_some() || is_shared {
                bytes += facts.size as usize;
            }
            if let Some(dead_letter) = dead_letter {
                kept_bytes += u64::from(facts.size);
                dead_letters.push((seq, facts.properties, dead_letter));
            }
        }

        let searched =
            search.map(|search| self.reader.end_search(search, next.map_or(0, |next| end - next)));
        let next_holder = self
            .view
            .next_holder_at(&wanted.queue, wanted.from_seq)
            .filter(|_| scope == Scope::BothQueues);
        let next_page = next.map(|seq| base + seq).or(next_holder);
        if let Some(from_seq) =
            next_page.filter(|_| next.is_none() && dead_letters.is_empty() && searched.is_none())
        {
            return self.choose(
                screen,
                &wire::DeadLetters { from_seq, ..wanted.clone() },
                Seq::MAX,
                scope,
            );
        }
        let next = next_page.filter(|_| dead_letters.len() < max);
        Ok(Chosen { queue: id, base, end: base + end, next, dead_letters, next_page, searched })
    }
}

impl Committer<'_> {
    /// Handles DEAD_LETTERS_PURGE. Purges only the dead letters that existed at the scan's first
    /// request.
    pub(in crate::shard) fn dead_letters_purge(
        &mut self,
        requester: Requester,
        wanted: &wire::DeadLetters,
    ) -> Handled<wire::Purged> {
        self.commit()?;
        let screen = self.view().screen(requester, &wanted.queue)?;
        let (end, cursor) = self.admin().take_cursor(requester, wanted);
        // `QUEUE.dlq` may hold the only copy of an invalid message, so a purge must name that queue
        // or the message.
        let scope = if wanted.id.is_empty() { Scope::OneQueue } else { Scope::BothQueues };
        let Chosen { queue, dead_letters, end, next, searched, .. } =
            self.admin().choose(&screen, wanted, end, scope)?;
        self.admin().save_cursor(cursor, next, end);
        let messages = dead_letters.len() as u64;
        if !dead_letters.is_empty() {
            let sources = dead_letters
                .iter()
                .filter_map(|(_, _, dead_letter)| source_of(dead_letter))
                .collect();
            self.admin().forget_keys(source_name(&wanted.queue), &sources);
            self.push(Body::Removed {
                queue,
                seqs: dead_letters.into_iter().map(|(seq, ..)| seq).collect(),
            });
            self.push_record(wire::AuditRecord {
                action: Action::DeadLettersPurge.name().to_owned(),
                queue: wanted.queue.clone(),
                values: [value("letters", messages, "")]
                    .into_iter()
                    .chain(audited_choice(self.view(), wanted))
                    .collect(),
                ..wire::AuditRecord::default()
            });
            self.commit()?;
        }
        Ok(wire::Purged { messages, next_seq: next, searched })
    }

    pub(in crate::shard) fn redrive(
        &mut self,
        requester: Requester,
        redrive: &wire::Redrive,
    ) -> Handled<wire::Redriven> {
        // Commit first, to include pending dead letters, and pending publishes that count against
        // the target's limits.
        self.commit()?;
        let wanted = redrive.letters.clone().unwrap_or_default();
        // A redrive in steps may take hours and many connections, so its client keeps the end
        // position.
        let end_seq = redrive.end_seq;
        let (end, cursor) =
            end_seq.map_or_else(|| self.admin().take_cursor(requester, &wanted), |end| (end, None));
        check_payload(redrive, &wanted)?;
        let to = self.planner().redrive_target(if redrive.to.is_empty() {
            source_name(&wanted.queue)
        } else {
            &redrive.to
        })?;
        let screen = self.view().screen(requester, &wanted.queue)?;
        let mut chosen = self.admin().choose(&screen, &wanted, end, Scope::BothQueues)?;
        let holder = &self.view().affected_queue(chosen.queue).name;
        let target = &self.view().affected_queue(to).name;
        for (seq, _, dead_letter) in &chosen.dead_letters {
            match &redrive.payload {
                Some(edited) => screen.permit_edit(holder, dead_letter, target, edited)?,
                None => screen.permit_move(holder, (*seq, dead_letter), target)?,
            }
        }
        if end_seq.is_some() {
            chosen.next = chosen.next_page;
        }

        let end = chosen.end;
        let mut outcome = self.redrive_all(&screen, redrive, to, chosen)?;
        if let Some(refusal) = outcome.refusal.as_mut().filter(|_| redrive.payload.is_none()) {
            screen.violation(refusal);
        }
        self.admin().save_cursor(cursor, outcome.next_seq, end);
        Ok(wire::Redriven { end_seq: end_seq.map(|_| end), ..outcome })
    }

    fn redrive_all(
        &mut self,
        screen: &Screen,
        redrive: &wire::Redrive,
        to: QueueId,
        mut chosen: Chosen,
    ) -> Result<wire::Redriven, Fault> {
        // Many dead letters may share an id, and each gets the new payload. One request moves only
        // as many as fit into a batch.
        let fitting = redrive
            .payload
            .as_ref()
            .map_or(usize::MAX, |payload| (LISTED_BYTES_MAX / payload.len().max(1)).max(1));
        chosen.next =
            chosen.dead_letters.get(fitting).map(|(seq, ..)| chosen.base + seq).or(chosen.next);
        chosen.dead_letters.truncate(fitting);
        let mut outcome = wire::Redriven {
            next_seq: chosen.next,
            searched: chosen.searched,
            ..wire::Redriven::default()
        };
        let began = self.planner().evaluates_arrivals(to).then(runtime::now);
        let mut by_group: BTreeMap<Option<GroupId>, (Vec<Seq>, Vec<MovedMessage>)> =
            BTreeMap::new();
        let from = chosen.queue;
        let for_all_groups = redrive.all_groups || !redrive.to.is_empty();
        for (seq, properties, mut dead_letter) in chosen.dead_letters {
            if outcome.redriven + outcome.refused > 0
                && began.is_some_and(|began| runtime::since(began) >= RULES_TIME)
            {
                outcome.next_seq = Some(chosen.base + seq);
                break;
            }

            let admitted = match &redrive.payload {
                None => {
                    let masked = self.planner().masking_queue(from, &dead_letter);
                    let contract = header(&dead_letter, CONTRACT_QUEUE).or(masked.as_deref());
                    let transfer = Transfer {
                        message: &dead_letter,
                        from,
                        to,
                        contract,
                        for_all_groups,
                        omits_key_text: false,
                    };
                    self.admin().admit_unchanged(seq, transfer)?
                }
                Some(payload) => {
                    let holder = &self.view().affected_queue(from).name;
                    let omits_key_text = screen.has_secret_unique_key(holder, &dead_letter);

                    // No version of the contract has accepted the new payload, and the attachment
                    // may describe the old one.
                    dead_letter.payload = payload.clone();
                    dead_letter.schema_version = 0;
                    let transfer = Transfer {
                        message: &dead_letter,
                        from,
                        to,
                        contract: None,
                        for_all_groups,
                        omits_key_text,
                    };
                    // Rounded up, as for a publish.
                    let now_ms = self.clock().wall() + 1;
                    self.planner().check_new_payload(to, payload).and_then(|()| {
                        self.admin().admit_dead_letter(transfer, &[], properties, now_ms)
                    })
                }
            };
            match admitted {
                Ok((only, message)) => {
                    let (seqs, messages) = by_group.entry(only).or_default();
                    seqs.push(seq);
                    messages.push(message);
                    outcome.redriven += 1;
                    if redrive.payload.is_none() {
                        self.planner().warn_of_type(from, to, &dead_letter, &mut outcome.warnings);
                    }
                }
                Err(error) => {
                    outcome.refused += 1;
                    outcome.refusal.get_or_insert(error);
                }
            }
        }

        if by_group.keys().any(Option::is_some) {
            self.hide_later_copies(to);
        }
        for (only, (seqs, messages)) in by_group {
            self.admin()
                .push_moved(Origin::Redriven { from: chosen.queue, seqs, to, only }, messages);
        }
        if outcome.redriven > 0 {
            self.push_record(redrive_record(self.view(), redrive, outcome.redriven));
        }
        self.commit()?;
        Ok(outcome)
    }
}

impl Planner<'_> {
    /// Returns the queue whose masks a dead letter in `holder` keeps in a queue without a contract.
    fn masking_queue(&self, holder: QueueId, dead_letter: &wire::Delivered) -> Option<String> {
        let owner = version_owner(self.view.affected_queue(holder), dead_letter);
        let mut queues = owner.into_iter().chain(header(dead_letter, SOURCE_QUEUE));
        queues.find(|queue| self.view.deps.registry.with_masks(queue).is_some()).map(str::to_owned)
    }

    /// Refuses the name of a `.dlq` in place of its source. It is allowed only if the source has a
    /// named dead letter queue, to address the dead letters that remain in the `.dlq`.
    fn check_names_source(&self, given: &str) -> Result<(), wire::Error> {
        let source = self.view.state.queue_named(source_name(given));
        let has_named_dlq =
            source.is_some_and(|source| !source.options.dead_letter_queue.is_empty());
        if name::is_dlq(given) && !has_named_dlq {
            let source = given.trim_end_matches(".dlq");
            return Err(ErrorCode::InvalidArgument
                .with(format!("name the queue that the letters come from: `{source}`")));
        }
        Ok(())
    }

    /// Translates the contract versions of dead letters in a named queue to those of `source`,
    /// because clients read them with that contract.
    fn translate_versions(
        &self,
        holder: QueueId,
        source: &str,
        dead_letters: &mut [(Seq, Properties, wire::Delivered)],
    ) {
        let state = self.view.state;
        let Some((holder, source)) = state.queue(holder).zip(state.queue_named(source)) else {
            return;
        };
        for (.., message) in dead_letters {
            message.schema_version = version_in_source(source, holder, message);
        }
    }

    /// Looks up the group of `queue` that dead-lettered a message, if its headers name one.
    fn failed_group(
        &self,
        queue: &Queue,
        dead_letter: &wire::Delivered,
    ) -> Result<Option<GroupId>, wire::Error> {
        let found = match header(dead_letter, GROUP) {
            None => return Ok(None),
            Some("") => Err(ErrorCode::InvalidArgument
                .with("all groups had finished this message before it was damaged")),
            Some(group) => group_of(self.view.state, &queue.name, group).map(|(_, id)| Some(id)),
        };
        found.map_err(|error| wire::Error {
            message: format!("{}; redrive for all groups or to another queue", error.message),
            ..error
        })
    }

    /// Whether a queue has value rules or filters, which must be evaluated for each message that
    /// moves into it.
    fn evaluates_arrivals(&self, id: QueueId) -> bool {
        self.view.state.queue(id).is_some_and(|queue| {
            let has_rules = self
                .view
                .deps
                .registry
                .get(&queue.name)
                .is_some_and(|contract| contract.rules_version().is_some());
            has_rules || queue.groups().values().any(|group| group.filter().is_some())
        })
    }

    /// Looks up the target queue of a redrive.
    pub(in crate::shard::admin) fn redrive_target(&self, to: &str) -> Result<QueueId, wire::Error> {
        if name::is_dlq(to) {
            return Err(ErrorCode::ReservedQueue
                .with(format!(
                    "`{to}` holds dead letters, and only the broker writes to it; \
                    redrive to another queue"
                ))
                .detail("queue", to));
        }
        Ok(queue_of(self.view.state, to)?.id)
    }

    /// Validates the payload that replaces a dead letter's as strictly as a publish.
    fn check_new_payload(&self, to: QueueId, payload: &[u8]) -> Result<(), wire::Error> {
        let Some(queue) = self.view.state.queue(to) else { return Ok(()) };
        let contract = self.view.deps.registry.get(&queue.name);
        let Some(active) = contract.as_ref().and_then(|contract| contract.active()) else {
            return Ok(());
        };
        let checked =
            active.contract.validate(payload, self.view.deps.policies.unknown(&queue.name));
        checked.map_err(|violation| violation.to_error(active.version))
    }

    /// Checks a valid payload of `version` against the target's value rules. Returns a violation
    /// that the queue only warns about, if there is one.
    fn check_values(
        &self,
        queue: &Queue,
        payload: &[u8],
        version: u32,
        now_ms: u64,
    ) -> Result<Option<wire::Error>, wire::Error> {
        let Some(contract) = self
            .view
            .deps
            .registry
            .get(&queue.name)
            .filter(|contract| contract.rules_version().is_some())
        else {
            return Ok(None);
        };
        contract.version(version).map_or(Ok(None), |version| {
            contract.check_stored(version, payload, Unknown::Accept, now_ms)
        })
    }
}
