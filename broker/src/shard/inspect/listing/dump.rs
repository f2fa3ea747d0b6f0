//! DUMP: lists each message that a queue had at the first request exactly once, while the queue
//! stays in use.
//!
//! A delayed message that falls due gets a position beyond the end of the dump. The shard therefore
//! records that position for each open dump, and still lists the message among the delayed ones.
//! Only the client's cursor determines a dump's progress, so a request can run again.

use std::collections::{BTreeMap, VecDeque};

use qwerq_core::entry::Origin;
use qwerq_core::{DelayedKey, Group, Queue, QueueId, Seq, SessionId, Space};
use qwerq_proto::mask::Reveal;
use qwerq_proto::{ErrorCode, wire};

use super::{Cursor, Listed, Page};
use crate::limits::LISTED_MAX;
use crate::session::Requester;
use crate::shard::connections::reply::Handled;
use crate::shard::inspect::Reader;
use crate::shard::lookup::{group_of, queue_of};

/// The maximum number of open dumps. A client may abandon its dump, so beyond this the least
/// recently read one ends.
const DUMPS_MAX: usize = 16;

/// The open dumps. The one that was read last is at the back.
#[derive(Default)]
pub(in crate::shard) struct Dumps(VecDeque<Dump>);

struct Dump {
    session: SessionId,
    queue: QueueId,
    /// Messages from this position on, and delayed messages from this number on, arrived after the
    /// dump began.
    end_seq: Seq,
    end_delayed: u64,
    /// The last delayed message that the client has received.
    confirmed: Option<DelayedKey>,
    /// The positions of later delayed messages that have fallen due.
    positions: BTreeMap<DelayedKey, Seq>,
    /// How many messages have fallen due since the beginning.
    fell_due: u64,
}

impl Dumps {
    /// Records delayed messages that have fallen due. `moved` has their indexes in `origin`, and
    /// `first` is the position of the first one.
    pub(in crate::shard) fn moved(&mut self, origin: &Origin, first: Seq, moved: &[usize]) {
        let Origin::Due { queue, keys } = origin else { return };
        for dump in self.0.iter_mut().filter(|dump| dump.queue == *queue) {
            dump.fell_due += moved.len() as u64;
            let positions = moved.iter().map(|at| keys[*at]).zip(first..);
            dump.positions.extend(
                positions.filter(|(key, _)| {
                    key.number < dump.end_delayed && Some(*key) > dump.confirmed
                }),
            );
        }
    }

    pub(in crate::shard) fn closed(&mut self, session: SessionId) {
        self.0.retain(|dump| dump.session != session);
    }

    /// Returns the open dump of a connection. Without a cursor, it begins a new one.
    fn open(
        &mut self,
        session: SessionId,
        queue: &Queue,
        after: Option<Cursor>,
    ) -> Result<&Dump, wire::Error> {
        let former =
            self.0.iter().position(|dump| dump.session == session).and_then(|at| self.0.remove(at));
        let mut dump = match (after, former) {
            (None, _) => {
                let end_seq = queue.next_seq();
                let end_delayed = queue.next_delayed();
                Dump {
                    session,
                    queue: queue.id,
                    end_seq,
                    end_delayed,
                    confirmed: None,
                    positions: BTreeMap::new(),
                    fell_due: 0,
                }
            }
            (Some(_), Some(dump)) if dump.queue == queue.id => dump,
            (Some(_), _) => {
                let text = format!(
                    "this connection has no open dump of `{}`: the connection or the queue is \
                     new, or {DUMPS_MAX} other dumps have begun; begin the dump again",
                    queue.name
                );
                return Err(ErrorCode::InvalidArgument.with(text));
            }
        };
        if let Some(Cursor::Delayed(key)) = after {
            dump.confirmed = Some(key);
            dump.positions = dump.positions.split_off(&key);
            dump.positions.remove(&key);
        }

        if self.0.len() == DUMPS_MAX {
            self.0.pop_front();
        }
        self.0.push_back(dump);
        Ok(self.0.back().expect("just pushed"))
    }
}

impl Dump {
    /// Whether a message is dumped with its unique key. If several messages share a key, only the
    /// last one keeps it, because a load would discard the others as duplicates. Dead letters never
    /// keep theirs.
    fn keeps_unique_key(&self, queue: &Queue, (space, number): (Space, u64)) -> bool {
        let (queued, delayed) = (queue.messages().unique_keys(), queue.delayed().unique_keys());
        let keys = if space == Space::Live { queued } else { delayed };
        let Some(key) = keys.get(number).map(|uniqueness| uniqueness.key) else { return false };
        let last_delayed = delayed.numbers(key).find(|number| *number < self.end_delayed);
        if space == Space::Delayed {
            return last_delayed == Some(number);
        }

        // A delayed message that has fallen due during the dump is beyond its end.
        let is_dumped =
            |seq: Seq| seq < self.end_seq || self.positions.values().any(|it| *it == seq);
        last_delayed.is_none()
            && !queued.numbers(key).take_while(|seq| *seq > number).any(is_dumped)
    }

    fn page(&self, queue: &Queue, group: Option<&Group>, after: Option<Cursor>) -> Page {
        let messages = queue.messages();
        let at = move |seq| {
            let is_left_out = match group {
                Some(group) => group.is_settled(seq),
                None => queue.is_hidden_copy(seq),
            };
            let facts = messages.get(seq).filter(|_| !is_left_out)?;
            Some(Listed {
                stored: (Space::Live, seq),
                size: facts.size,
                expires_at: facts.properties.expires_at,
                omits_unique_key: false,
            })
        };
        let from = match after {
            None => group.map_or(0, Group::ack_floor),
            Some(Cursor::Live(seq)) => seq.saturating_add(1),
            Some(Cursor::Delayed(_)) => self.end_seq,
        };
        let seqs = std::iter::successors(messages.next_at(from), |seq| messages.next_at(seq + 1))
            .take_while(|seq| *seq < self.end_seq);
        let live = seqs.map(|seq| (Cursor::Live(seq), at(seq)));

        // The first page of the merged list is contained in the first pages of the two lists.
        let moved = self.positions.iter().map(|(key, seq)| (*key, at(*seq)));
        let waiting = queue.delayed().behind(self.confirmed);
        let waiting = waiting.map(|(key, message)| {
            (key, (key.number < self.end_delayed).then(|| Listed::delayed(key, message)))
        });
        let mut delayed: Vec<_> =
            moved.take(LISTED_MAX + 1).chain(waiting.take(LISTED_MAX + 1)).collect();
        delayed.sort_by_key(|(key, _)| *key);

        let later = (queue.next_seq() - self.end_seq) + (queue.next_delayed() - self.end_delayed)
            - self.fell_due;
        let places =
            live.chain(delayed.into_iter().map(|(key, listed)| (Cursor::Delayed(key), listed)));
        Page { later, ..Page::of(queue.id, places, LISTED_MAX, super::PAGE_BYTES) }
    }
}

impl Reader<'_> {
    pub(in crate::shard) fn dump(
        &mut self,
        dumps: &mut Dumps,
        requester: Requester,
        request: &wire::Dump,
    ) -> Handled<wire::StoredPage> {
        let queue = queue_of(self.view.state, &request.queue)?;
        let group = match request.group.as_str() {
            "" => None,
            group => Some(&queue.groups()[&group_of(self.view.state, &request.queue, group)?.1]),
        };
        let after = Cursor::parse(&request.after)?;
        // A dump is made to be loaded, so it never has masks.
        let screen = self.view.screen_with(requester, &queue.name, Reveal::Always)?;
        let dump = dumps.open(requester.session, queue, after)?;
        let mut page = dump.page(queue, group, after);
        for (_, listed) in &mut page.messages {
            listed.omits_unique_key = !dump.keeps_unique_key(queue, listed.stored);
        }

        let mut page = self.read_page(page)?;
        if page.messages.iter_mut().any(|stored| super::mask(&screen, &queue.name, stored)) {
            let text = format!(
                "`{}` holds messages with masked fields, so a dump needs the permission `manage` \
                 for it, and for the queues that they come from",
                queue.name
            );
            return Err(ErrorCode::Forbidden.with(text).detail("queue", &queue.name).into());
        }
        Ok(page)
    }
}
