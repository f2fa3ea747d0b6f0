//! MESSAGES_PURGE: removes the messages of one lane, or those that match a filter. Each request is
//! one bounded step, and the client keeps the cursor. With `finished` it purges the queue's records
//! instead.
//!
//! Delayed messages are scanned first. A message that falls due before it is read gets a position,
//! and is found there.

use prost::Message as _;
use qwerq_core::entry::{Cancelled, MESSAGES_PER_ENTRY_MAX};
use qwerq_core::options::Mode;
use qwerq_core::record::Record;
use qwerq_core::stored::{Fields, key_hash};
use qwerq_core::{Body, DelayedKey, MessageId, Queue, QueueId, Seq, Space};
use qwerq_proto::mask::MASK;
use qwerq_proto::{ErrorCode, secret, wire};

use crate::session::Action;
use crate::shard::Fault;
use crate::shard::admin::committer::Committer;
use crate::shard::admin::{Admin, Planner};
use crate::shard::audit::value;
use crate::shard::connections::reply::Handled;
use crate::shard::filters::search::Search;
use crate::shard::lookup::queue_of;
use crate::shard::screen::Screen;

/// The maximum number of messages that one step examines. Checking a lane needs no read, because it
/// is in memory.
const EXAMINED_MAX: usize = 100_000;

/// The maximum number of messages, and of bytes, that one step reads and removes.
const READ_MAX: usize = MESSAGES_PER_ENTRY_MAX;
const READ_BYTES_MAX: usize = 8 << 20;

/// A purge step in progress.
struct PurgeStep {
    queue: QueueId,
    lane: Option<u64>,
    search: Option<Search>,
    cursor: wire::PurgeCursor,
    examined: usize,
    read: usize,
    read_bytes: usize,
    delayed: Vec<(DelayedKey, Option<MessageId>)>,
    seqs: Vec<Seq>,
}

impl PurgeStep {
    fn must_end(&self) -> bool {
        self.examined >= EXAMINED_MAX
            || self.read >= READ_MAX
            || self.read_bytes >= READ_BYTES_MAX
            || self.search.as_ref().is_some_and(Search::must_end)
    }

    /// Counts a message as examined, and returns whether it is in the selected lane.
    fn is_in_lane(&mut self, lane: u64) -> bool {
        self.examined += 1;
        let is_in_lane = self.lane.is_none_or(|wanted| wanted == lane);
        self.read += usize::from(is_in_lane);
        is_in_lane
    }

    fn matches(&mut self, stored: &[u8]) -> bool {
        self.read_bytes += stored.len();
        self.search.as_mut().is_none_or(|search| search.takes(stored, true))
    }

    /// Whether a record is in the lane and matches the filter. Only its stored form has the lane.
    fn selects_record(&mut self, stored: &[u8]) -> bool {
        self.read_bytes += stored.len();
        let is_in_lane =
            self.lane.is_none_or(|wanted| wanted == key_hash(Fields::of(stored).lane()));
        let Some(search) = &mut self.search else { return is_in_lane };
        Record::decode(stored).is_ok_and(|record| search.takes_record(&record, stored, is_in_lane))
    }
}

fn check(queue: &Queue, request: &wire::MessagesPurge) -> Result<(), wire::Error> {
    let name = &queue.name;
    if let Some(source) = queue.source_name() {
        let text =
            format!("`{name}` holds dead letters; select some with `qwer-q dlq purge {source}`");
        return Err(ErrorCode::ReservedQueue.with(text).detail("queue", name));
    }
    match (&request.lane, request.filter.is_empty()) {
        (None, true) => Err(ErrorCode::InvalidArgument
            .with("give a lane or an expression, or purge the whole queue")),
        (Some(_), _) if queue.options.mode == Mode::Stream => Err(ErrorCode::WrongMode.with(
            format!("`{name}` is a stream, which has no lanes; select its messages with a filter"),
        )),
        _ => Ok(()),
    }
}

impl Committer<'_> {
    pub(in crate::shard) fn messages_purge(
        &mut self,
        screen: &Screen,
        request: &wire::MessagesPurge,
    ) -> Handled<wire::MessagesPurged> {
        // Commit first, so that the purge includes all earlier publishes.
        self.commit()?;
        let Some(mut step) = self.admin().begin_purge(screen, request)? else {
            return Ok(wire::MessagesPurged::default());
        };

        self.admin().choose_delayed(&mut step)?;
        self.admin().choose_queued(&mut step)?;
        let queue = self.planner().purged_queue(&step);
        let left = match step.cursor.until_seq {
            Some(until) => until.saturating_sub(step.cursor.from_seq),
            None => queue.stored_messages().max(1),
        };
        let messages = (step.delayed.len() + step.seqs.len()) as u64;
        let searched = step.search.take().map(|search| self.reader().end_search(search, left));
        let next = (left > 0).then_some(step.cursor);
        if messages > 0 && !request.dry_run {
            self.remove_chosen(step, request)?;
        }
        Ok(wire::MessagesPurged { messages, next, searched })
    }

    /// Removes the selected messages and their idempotency keys, so that clients can publish them
    /// again.
    fn remove_chosen(&mut self, step: PurgeStep, request: &wire::MessagesPurge) -> Handled<()> {
        let remembers_keys = self.planner().purged_queue(&step).remembers_keys();
        let PurgeStep { queue, delayed, seqs, .. } = step;
        let (action, noun) = if request.finished {
            (Action::RecordsPurge, "records")
        } else {
            (Action::MessagesPurge, "messages")
        };
        let mut values = vec![value(noun, delayed.len() + seqs.len(), "")];
        let is_secret = self.view().plain_screen(&request.queue).has_secret_lanes();
        let lane = request.lane.as_deref().map(|lane| if is_secret { MASK } else { lane });
        values.extend(lane.map(|lane| value("lane", "", secret::hidden(lane))));
        values.extend((!request.filter.is_empty()).then(|| {
            value("where", "", self.view().audited_filter(&request.queue, &request.filter))
        }));
        if remembers_keys && !delayed.is_empty() {
            self.push(Body::DelayedKeysForgotten {
                queue,
                ids: delayed.iter().filter_map(|(_, id)| *id).collect(),
            });
        }

        for (key, _) in delayed {
            self.push(Body::Cancelled { queue, which: Cancelled::At(key) });
        }
        if remembers_keys && !seqs.is_empty() {
            self.push(Body::KeysForgotten { queue, seqs: seqs.clone() });
        }

        if !seqs.is_empty() {
            self.push(Body::Removed { queue, seqs });
        }
        let action = action.name().to_owned();
        self.push_record(wire::AuditRecord {
            action,
            queue: request.queue.clone(),
            values,
            ..wire::AuditRecord::default()
        });
        Ok(self.commit()?)
    }
}

impl Admin<'_> {
    /// Begins a step. Returns `None` for the records of a queue that keeps none.
    fn begin_purge(
        &self,
        screen: &Screen,
        request: &wire::MessagesPurge,
    ) -> Result<Option<PurgeStep>, wire::Error> {
        let queue = queue_of(self.view.state, &request.queue)?;
        check(queue, request)?;
        if request.lane.is_some() && screen.has_secret_lanes() {
            screen.permit_search_by(&queue.options.lane_by)?;
        }
        let lane = request
            .lane
            .as_deref()
            .map(|name| key_hash(&self.planner().lane_of_messages(queue, name)));
        let search = (!request.filter.is_empty())
            .then(|| self.reader.begin_search(screen, &queue.name, &request.filter))
            .transpose()?;

        let purged = if request.finished { self.view.state.records(queue) } else { Some(queue) };
        let Some(queue) = purged else { return Ok(None) };
        let cursor = request.cursor.unwrap_or_else(|| wire::PurgeCursor {
            began_ms: self.view.clock.wall(),
            end_seq: queue.next_seq(),
            end_delayed: queue.next_delayed(),
            ..wire::PurgeCursor::default()
        });
        Ok(Some(PurgeStep {
            queue: queue.id,
            lane,
            search,
            cursor,
            examined: 0,
            read: 0,
            read_bytes: 0,
            delayed: Vec::new(),
            seqs: Vec::new(),
        }))
    }

    fn choose_delayed(&mut self, step: &mut PurgeStep) -> Result<(), Fault> {
        while step.cursor.until_seq.is_none() && !step.must_end() {
            let queue = self.planner().purged_queue(step);
            let after =
                Some(DelayedKey { due: step.cursor.after_due, number: step.cursor.after_number })
                    .filter(|key| key.due > 0);
            let Some((key, message)) = queue.delayed().behind(after).next() else {
                step.cursor.until_seq = Some(queue.next_seq());
                break;
            };

            step.cursor.after_due = key.due;
            step.cursor.after_number = key.number;
            if !step.is_in_lane(message.properties.lane) || key.number >= step.cursor.end_delayed {
                continue;
            }
            let at = (step.queue, Space::Delayed);
            match self.reader.read_message(at, key.number, |stored| {
                (step.matches(stored), Fields::of(stored).id().map(MessageId))
            })? {
                Some((true, id)) => step.delayed.push((key, id)),
                // A damaged message has a lane, and matches no filter.
                None if step.search.is_none() => step.delayed.push((key, None)),
                _ => {}
            }
        }
        Ok(())
    }

    fn choose_queued(&mut self, step: &mut PurgeStep) -> Result<(), Fault> {
        let Some(until) = step.cursor.until_seq else { return Ok(()) };
        while !step.must_end() {
            let messages = self.planner().purged_queue(step).messages();
            let Some(seq) = messages.next_at(step.cursor.from_seq).filter(|seq| *seq < until)
            else {
                step.cursor.from_seq = until;
                break;
            };

            step.cursor.from_seq = seq + 1;
            if step.queue.is_records() {
                step.read += 1;
                let is_chosen =
                    self.reader.read_message((step.queue, Space::Live), seq, |stored| {
                        step.selects_record(stored)
                    })? == Some(true);
                step.seqs.extend(is_chosen.then_some(seq));
                continue;
            }

            if !step
                .is_in_lane(messages.get(seq).expect("a stored message has facts").properties.lane)
            {
                continue;
            }

            let was_queued = seq < step.cursor.end_seq;
            let began_ms = step.cursor.began_ms;
            let is_chosen = was_queued && step.search.is_none()
                || self.reader.read_message((step.queue, Space::Live), seq, |stored| {
                    (was_queued
                        || wire::Delivered::decode(stored)
                            .is_ok_and(|it| it.published_at_ms < began_ms))
                        && step.matches(stored)
                })? == Some(true);
            step.seqs.extend(is_chosen.then_some(seq));
        }
        Ok(())
    }
}

impl<'a> Planner<'a> {
    fn purged_queue(&self, step: &PurgeStep) -> &'a Queue {
        self.view.state.queue(step.queue).expect("this step has found it")
    }
}
