//! EXPLAIN: why a message, a key or a group is not making progress. The core determines the
//! obstacle. To find a message by its id, or its dead letters, the shard must read stored messages,
//! so that search runs as a job.
//!
//! The sentences are in `explanation.rs`. `causes/next_step.rs` adds the problems and the next
//! step.

use std::collections::BTreeMap;

use prost::Message;
use qwerq_core::dispatch::{GroupKey, Head, KeyHolder, Obstacle};
use qwerq_core::stored::{Fields, key_hash};
use qwerq_core::{Candidates, DelayedKey, MessageId, Probe, Queue, QueueId, Seq, Space};
use qwerq_proto::mask::MASK;
use qwerq_proto::{ErrorCode, MESSAGE_ID_BYTES, Opcode, UNIQUE_KEY_BYTES_MAX, wire};

use super::explanation::{DeadLetter, Explainer, finished, with_progress};
use crate::dead_letter::{GROUP, REASON, SOURCE_QUEUE, SOURCE_SEQ};
use crate::limits::KEY_BYTES_MAX;
use crate::session::Requester;
use crate::shard::Fault;
use crate::shard::connections::reply::{self, Handled};
use crate::shard::inspect::{Reader, Step, View, records};
use crate::shard::jobs::budget::Meter;
use crate::shard::lookup::{group_of, queue_of};
use crate::shard::screen::Screen;

/// The maximum number of records in one reply.
const RECORDS_MAX: usize = 100;

/// An EXPLAIN that is searching for its message.
#[derive(Debug)]
pub(in crate::shard) struct ExplainJob {
    requester: Requester,
    screen: Screen,
    request: wire::Explain,
    cursor: Cursor,
    delayed: Option<DelayedKey>,
    seq: Option<Seq>,
    dead_letters: Vec<DeadLetter>,
    /// The records with the requested id, newest first, without their messages' contents.
    records: Vec<wire::Tracked>,
    /// Bytes read that the budget has not counted yet.
    bytes: usize,
}

/// The position at which the search resumes.
#[derive(Debug, Clone, Copy)]
enum Cursor {
    /// After this delayed message.
    Delayed(Option<DelayedKey>),
    /// At this message of the queue.
    Live(Seq),
    /// At this dead letter.
    DeadLetters(Seq),
    /// Below this record.
    Records(Seq),
    /// The search is complete.
    Done,
}

impl ExplainJob {
    /// Counts the bytes of a stored message, and returns whether it has the requested id.
    fn is_match(&mut self, stored: &[u8]) -> bool {
        self.bytes += stored.len();
        has_id(stored, &self.request.id)
    }
}

impl View<'_> {
    pub(in crate::shard) fn explain(
        &self,
        requester: Requester,
        request: wire::Explain,
    ) -> Handled<ExplainJob> {
        self.check_explain(&request)?;
        let cursor = match (request.seq, request.id.is_empty()) {
            (None, false) => Cursor::Delayed(None),
            (Some(seq), _) => self.after_message(&request, seq),
            (None, true) => Cursor::Done,
        };
        let job = ExplainJob {
            requester,
            screen: self.screen(requester, &request.queue)?,
            seq: request.seq,
            request,
            cursor,
            delayed: None,
            dead_letters: Vec::new(),
            records: Vec::new(),
            bytes: 0,
        };
        Ok(job)
    }

    fn check_explain(&self, request: &wire::Explain) -> Result<(), wire::Error> {
        if request.group.is_empty() {
            queue_of(self.state, &request.queue)?;
        } else {
            group_of(self.state, &request.queue, &request.group)?;
        }

        let subjects = usize::from(!request.id.is_empty())
            + usize::from(request.seq.is_some())
            + usize::from(!request.ordering_key.is_empty())
            + usize::from(!request.unique_key.is_empty());
        if subjects > 1 {
            return Err(ErrorCode::InvalidArgument.with(
                "ask about a message by its id or its position, about an ordering key or \
                    about a unique key, not about several",
            ));
        }

        for (noun, key, max) in [
            ("an ordering key", &request.ordering_key, KEY_BYTES_MAX),
            ("a unique key", &request.unique_key, UNIQUE_KEY_BYTES_MAX),
        ] {
            if key.len() > max {
                let text = format!("{noun} has at most {max} bytes, this one {}", key.len());
                return Err(ErrorCode::InvalidArgument.with(text));
            }
        }

        if !request.id.is_empty() && request.id.len() != MESSAGE_ID_BYTES {
            return Err(ErrorCode::InvalidArgument.with(format!(
                "a message id has {MESSAGE_ID_BYTES} bytes, this one {}",
                request.id.len()
            )));
        }
        Ok(())
    }

    /// Returns where the search continues once the message's position is known. Only a settled
    /// message can have a dead letter.
    fn after_message(&self, request: &wire::Explain, seq: Seq) -> Cursor {
        let Ok(queue) = queue_of(self.state, &request.queue) else { return Cursor::Done };
        let mut groups = queue
            .groups()
            .values()
            .filter(|group| request.group.is_empty() || request.group == group.name);
        let is_gone =
            queue.messages().get(seq).is_none() || groups.any(|group| group.is_settled(seq));
        if is_gone && seq < queue.next_seq() { Cursor::DeadLetters(0) } else { Cursor::Done }
    }

    /// Returns the obstacle of each requested group, by group name.
    fn heads(&self, id: QueueId, search: &ExplainJob) -> BTreeMap<String, Head> {
        let now = self.clock.now();
        let state = self.state;
        let dispatch = self.dispatch;
        let request = &search.request;
        let head = |key| match search.seq {
            Some(seq) => {
                Head { seq: Some(seq), obstacle: dispatch.explain_message(state, now, key, seq) }
            }
            None if request.ordering_key.is_empty() => dispatch.explain_group(state, now, key),
            None => dispatch.explain_key(state, now, key, key_hash(&request.ordering_key)),
        };
        let groups = state.queue(id).expect("just looked up").groups().values();
        let asked = groups.filter(|group| request.group.is_empty() || request.group == group.name);
        asked
            .map(|group| (group.name.clone(), head(GroupKey { queue: id, group: group.id })))
            .collect()
    }

    fn explanations(
        &self,
        id: QueueId,
        search: &ExplainJob,
        heads: &BTreeMap<String, Head>,
        lanes: &BTreeMap<Seq, String>,
    ) -> Vec<wire::Explanation> {
        let queue = self.state.queue(id).expect("just looked up");
        let request = &search.request;
        let client = |session| self.sessions.get(session).map_or("", |session| &*session.client);
        let explainer =
            Explainer { queue, now: self.clock.now(), clock: self.clock, client: &client, lanes };
        if let Some(key) = search.delayed {
            return vec![explainer.delayed(key)];
        }

        if search.seq.is_none() && !request.id.is_empty() {
            return self.explain_finished(&explainer, search);
        }
        if heads.is_empty() {
            return vec![self.explain_without_group(&explainer, queue, search)];
        }
        heads
            .iter()
            .map(|(name, head)| self.explain_in_group(&explainer, search, name, head))
            .collect()
    }

    /// Explains an id that is no longer in the queue, from its records and dead letters.
    fn explain_finished(
        &self,
        explainer: &Explainer<'_>,
        search: &ExplainJob,
    ) -> Vec<wire::Explanation> {
        let request = &search.request;
        let is_requested = |group: &str| request.group.is_empty() || request.group == group;
        let dead_letters = search
            .dead_letters
            .iter()
            .filter(|dead_letter| dead_letter.group.as_deref().is_none_or(is_requested));
        let has_dead_letter = |record: &wire::Tracked| {
            search.dead_letters.iter().any(|letter| {
                letter.source_seq == seq_of(record)
                    && letter.group.as_deref().unwrap_or_default() == record.group
            })
        };
        let records = search.records.iter().rev().filter(|record| !has_dead_letter(record));
        let mut explanations: Vec<_> = records
            .map(finished)
            .chain(dead_letters.map(|dead_letter| explainer.dead_lettered(dead_letter)))
            .collect();

        if explanations.is_empty() {
            let mut unknown = explainer.unknown(&request.group, "with that id");
            let note = self.record_retention_note(explainer.queue);
            unknown.text.extend(note.map(|note| format!("; {note}")));
            explanations.push(unknown);
        }
        explanations
    }

    /// Explains the obstacle of the requested message, key or group in the group `name`.
    fn explain_in_group(
        &self,
        explainer: &Explainer<'_>,
        search: &ExplainJob,
        name: &str,
        head: &Head,
    ) -> wire::Explanation {
        let queue = explainer.queue;
        let group = queue.group(name).expect("just listed");
        let key = GroupKey { queue: queue.id, group: group.id };
        let ordering_key = &search.request.ordering_key;
        let Some(seq) = search.seq else {
            return if ordering_key.is_empty() {
                explainer.group(name, head, self.dispatch.group_stats(key), queue.lag(group))
            } else {
                let mut told = explainer.key(name, ordering_key, head);
                if head.seq.is_none() && search.screen.is_masking() {
                    told.text +=
                        ", unless that key comes from a masked field, which needs --reveal";
                }
                told
            };
        };

        if !matches!(head.obstacle, Obstacle::Settled) {
            let holding = self.dispatch.holding(key, seq);
            let progress = holding.and_then(|holding| self.progress.of(&holding));
            return with_progress(explainer.message(name, seq, &head.obstacle), progress);
        }

        let is_of_group =
            |letter: &&DeadLetter| letter.group.as_deref().is_none_or(|group| group == name);
        if let Some(dead_letter) = search.dead_letters.iter().find(is_of_group) {
            return explainer.dead_lettered(dead_letter);
        }
        let record = search
            .records
            .iter()
            .find(|record| record.group == name && seq_of(record) == Some(seq));
        record.map_or_else(|| explainer.message(name, seq, &Obstacle::Settled), finished)
    }

    /// Explains a request about a queue that has no group.
    fn explain_without_group(
        &self,
        explainer: &Explainer<'_>,
        queue: &Queue,
        search: &ExplainJob,
    ) -> wire::Explanation {
        match (search.seq, search.dead_letters.first()) {
            (Some(_), Some(dead_letter)) => explainer.dead_lettered(dead_letter),
            (Some(seq), None) if queue.messages().get(seq).is_none() => {
                explainer.unknown("", &format!("at position {seq}"))
            }
            (seq, _) => explainer.no_group(seq),
        }
    }
}

impl Reader<'_> {
    /// Runs one step of the job, and returns its reply once the search has ended.
    pub(in crate::shard) fn explain_step(
        &mut self,
        mut search: Box<ExplainJob>,
        meter: &mut Meter,
    ) -> Result<Step<ExplainJob>, Fault> {
        let id = match queue_of(self.view.state, &search.request.queue) {
            Ok(queue) => queue.id,
            Err(error) => {
                return Ok(Step::Done(reply::error(search.requester, &error)));
            }
        };
        loop {
            search.cursor = match search.cursor {
                Cursor::Delayed(after) => self.look_at_delayed(id, after, &mut search)?,
                Cursor::Live(seq) => self.look_at_message(id, seq, &mut search)?,
                Cursor::DeadLetters(seq) => match self.look_at_dead_letter(id, seq, &mut search)? {
                    Cursor::Done => Cursor::Records(Seq::MAX),
                    next => next,
                },
                Cursor::Records(end) => self.look_at_records(id, end, &mut search)?,
                Cursor::Done => break,
            };
            meter.count(std::mem::take(&mut search.bytes));
            if meter.should_yield() {
                return Ok(Step::Continue(search));
            }
        }

        let explanations = if search.request.unique_key.is_empty() {
            self.explain_found(id, &search)?
        } else {
            self.explain_unique_key(id, &mut search)?
        };
        Ok(Step::Done(reply::frame(
            search.requester,
            Opcode::Explained,
            &wire::Explained { explanations },
        )))
    }

    /// Explains the message that holds the requested unique key, and names it.
    fn explain_unique_key(
        &mut self,
        id: QueueId,
        search: &mut ExplainJob,
    ) -> Result<Vec<wire::Explanation>, Fault> {
        let Some(found) = self.key_holder(id, &search.screen, &search.request.unique_key)? else {
            let mut text =
                format!("no message of queue `{}` holds that unique key", search.request.queue);
            if search.screen.is_masking() {
                text += ", unless the key comes from a masked field, which needs --reveal";
            }
            let cause = Obstacle::NotFound.name().to_owned();
            return Ok(vec![wire::Explanation { cause, text, ..wire::Explanation::default() }]);
        };
        match found.holder {
            KeyHolder::Queued(_, seq) => search.seq = Some(seq),
            KeyHolder::Delayed(_, place) => search.delayed = Some(place),
        }

        let holder = found.holder.id();
        let mut explanations = self.explain_found(id, search)?;
        for explanation in &mut explanations {
            explanation.text = format!("{holder} holds the unique key: {}", explanation.text);
            explanation.details.insert("id".to_owned(), holder.to_string());
        }
        Ok(explanations)
    }

    /// Builds the explanations of a search that has ended.
    fn explain_found(
        &mut self,
        id: QueueId,
        search: &ExplainJob,
    ) -> Result<Vec<wire::Explanation>, Fault> {
        let mut heads = self.view.heads(id, search);
        self.hide_secret_key(id, search, &mut heads)?;
        let lanes = self.lanes_of(id, &search.screen, &heads)?;
        let mut explanations = self.view.explanations(id, search, &heads, &lanes);
        let is_about_groups = search.seq.is_none()
            && search.request.id.is_empty()
            && search.request.ordering_key.is_empty()
            && search.request.unique_key.is_empty();
        self.add_next_steps(id, &mut explanations, (&heads, &lanes), is_about_groups)?;
        if let (Some(waiting), [explanation]) = (search.delayed, &mut explanations[..]) {
            let delay_key = self.delay_key(id, &search.screen, waiting)?;
            self.view.explain_set(
                self.view.state.queue(id).expect("just looked up"),
                (waiting, &delay_key),
                explanation,
            );
        }
        Ok(explanations)
    }

    fn look_at_delayed(
        &mut self,
        id: QueueId,
        after: Option<DelayedKey>,
        search: &mut ExplainJob,
    ) -> Result<Cursor, Fault> {
        let queue = self.view.state.queue(id).expect("just looked up");
        let Some(key) = queue.delayed().after(after) else { return Ok(Cursor::Live(0)) };
        if self.read_message((id, Space::Delayed), key.number, |stored| search.is_match(stored))?
            != Some(true)
        {
            return Ok(Cursor::Delayed(Some(key)));
        }
        search.delayed = Some(key);
        Ok(Cursor::Done)
    }

    fn look_at_message(
        &mut self,
        id: QueueId,
        from: Seq,
        search: &mut ExplainJob,
    ) -> Result<Cursor, Fault> {
        let Some(seq) = self.view.state.queue(id).expect("just looked up").messages().next_at(from)
        else {
            return Ok(Cursor::DeadLetters(0));
        };
        if self.read_message((id, Space::Live), seq, |stored| search.is_match(stored))?
            != Some(true)
        {
            return Ok(Cursor::Live(seq + 1));
        }
        search.seq = Some(seq);
        Ok(self.view.after_message(&search.request, seq))
    }

    fn look_at_dead_letter(
        &mut self,
        source: QueueId,
        from: Seq,
        search: &mut ExplainJob,
    ) -> Result<Cursor, Fault> {
        let source = self.view.state.queue(source).expect("just looked up");
        let Some((dlq, base)) = self.view.holder(&source.name, from).filter(|_| !source.is_dlq())
        else {
            return Ok(Cursor::Done);
        };

        let source = source.name.to_string();
        let queue = dlq.name.to_string();
        let Some(seq) = dlq.messages().next_at(from - base) else {
            return Ok(self
                .view
                .next_holder_at(&source, from)
                .map_or(Cursor::Done, Cursor::DeadLetters));
        };

        let decode = |stored: &[u8]| {
            let may_match = search.is_match(stored) || search.seq.is_some();
            may_match
                .then(|| wire::Delivered::decode(stored).expect("what is stored was encoded by us"))
        };
        if let Some(delivered) = self.read_message((dlq.id, Space::Live), seq, decode)?.flatten() {
            let header = |name: &str| {
                delivered
                    .headers
                    .iter()
                    .find(|header| header.name == name)
                    .map(|header| header.value.clone())
            };
            let source_seq = header(SOURCE_SEQ).and_then(|text| text.parse().ok());
            if header(SOURCE_QUEUE) == Some(source)
                && (search.seq.is_none() || source_seq == search.seq)
            {
                let group = header(GROUP);
                let reason = header(REASON).unwrap_or_default();
                let error = search.screen.error_of(&queue, &delivered, &delivered.payload);
                search.dead_letters.push(DeadLetter {
                    queue,
                    seq,
                    source_seq,
                    group,
                    reason,
                    error,
                });
            }
        }
        Ok(Cursor::DeadLetters(base + seq + 1))
    }

    /// Reads the newest record below `end` that may have the id, if its chunk has one.
    fn look_at_records(
        &mut self,
        id: QueueId,
        end: Seq,
        search: &mut ExplainJob,
    ) -> Result<Cursor, Fault> {
        let wanted = <[u8; MESSAGE_ID_BYTES]>::try_from(search.request.id.as_ref())
            .ok()
            .filter(|_| search.records.len() < RECORDS_MAX);
        let stream = self.view.state.records(self.view.state.queue(id).expect("just looked up"));
        let found = stream.zip(wanted).and_then(|(stream, wanted)| {
            stream.messages().candidates(0..end, 0, &Probe::for_id(MessageId(wanted)))
        });
        let Some(Candidates { from, seqs }) = found else { return Ok(Cursor::Done) };
        let Some(&number) = seqs.last() else { return Ok(Cursor::Records(from)) };
        let read = |stored: &[u8]| {
            search.is_match(stored).then(|| records::tracked(number, stored)).flatten()
        };
        let record = self.read_message((id.records(), Space::Live), number, read)?.flatten();
        if let Some(mut record) = record.filter(|record| {
            search.request.group.is_empty()
                || ["", search.request.group.as_str()].contains(&record.group.as_str())
        }) {
            search.screen.record(&mut record);
            let message = record
                .message
                .as_ref()
                .map(|message| wire::Delivered { seq: message.seq, ..wire::Delivered::default() });
            search.records.push(wire::Tracked {
                message,
                result: None,
                failures: Vec::new(),
                ..record
            });
        }
        Ok(Cursor::Records(number))
    }

    /// Treats a requested ordering key as unused if it comes from a masked field. Otherwise the
    /// reply would confirm a guess.
    fn hide_secret_key(
        &mut self,
        id: QueueId,
        search: &ExplainJob,
        heads: &mut BTreeMap<String, Head>,
    ) -> Result<(), Fault> {
        let wire::Explain { queue, ordering_key, .. } = &search.request;
        for head in heads.values_mut().filter(|_| !ordering_key.is_empty()) {
            let Some(seq) = head.seq else { continue };
            let key = |stored: &[u8]| search.screen.keys(queue, seq, stored).ordering_key;
            if self.read_message((id, Space::Live), seq, key)?.is_some_and(|key| key == MASK) {
                *head = Head { seq: None, obstacle: Obstacle::NotFound };
            }
        }
        Ok(())
    }

    /// Reads the lane names of the messages that the explanations mention. Only their stored forms
    /// have them.
    fn lanes_of(
        &mut self,
        id: QueueId,
        screen: &Screen,
        heads: &BTreeMap<String, Head>,
    ) -> Result<BTreeMap<Seq, String>, Fault> {
        let mut lanes = BTreeMap::new();
        for head in heads.values() {
            let Some(seq) = (if let Obstacle::KeyBlocked { by, .. } = head.obstacle {
                Some(by)
            } else {
                head.seq
            }) else {
                continue;
            };
            let facts = self.view.state.queue(id).and_then(|queue| queue.messages().get(seq));
            let has_lane =
                facts.is_some_and(|it| it.properties.lane != 0 || screen.has_secret_lanes());
            if has_lane && !lanes.contains_key(&seq) {
                let holder = &self.view.affected_queue(id).name;
                let name = self.read_message((id, Space::Live), seq, |stored| {
                    screen.keys(holder, seq, stored).lane
                })?;
                lanes.extend(name.map(|name| (seq, name)));
            }
        }
        Ok(lanes)
    }
}

/// The position that the message of a record had.
fn seq_of(record: &wire::Tracked) -> Option<Seq> {
    record.message.as_ref().map(|message| message.seq)
}

/// Whether a stored form has this id.
fn has_id(stored: &[u8], id: &[u8]) -> bool {
    Fields::of(stored).id().is_some_and(|found| found == *id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use qwerq_core::stored::Content;

    #[test]
    fn a_stored_form_begins_with_its_id() {
        let mut stored = Vec::new();
        let headers = std::iter::empty::<(&str, &str)>();
        let id = MessageId([7; 16]);
        Content {
            id,
            published_at: 1,
            schema_version: 0,
            headers,
            ordering_key: "",
            lane: "",
            priority: qwerq_core::Priority::DEFAULT,
            delay_key: "",
            payload: &[8; 16],
        }
        .encode(&mut stored);
        assert!(has_id(&stored, &[7; 16]) && !has_id(&stored, &[8; 16]));
    }
}
