//! Collects a queue's outgoing messages into batches, one per PUBLISH frame. Messages are encoded
//! in the caller's task.
//!
//! `session` takes batches as soon as the connection can carry them, so there is no linger timer.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};

use tokio::sync::watch;
use tokio::time::Instant;

use crate::message::{Message, Published};
use crate::pending::publish_frame::Item;
use crate::pending::retry_key::RetryKeys;
use crate::pending::submit::Submit;
use crate::sync::outcome::Outcome;
use crate::sync::unpoisoned::Unpoisoned;

/// The maximum number of messages per PUBLISH frame.
pub(crate) const BATCH_MESSAGES_MAX: usize = 256;

/// The maximum encoded size of a batch, unless a single message is larger.
pub(crate) const BATCH_BYTES_MAX: usize = 256 * 1024;

/// The pending batches for one queue and contract.
#[derive(Debug)]
pub(crate) struct PublishQueue {
    pub(crate) queue: Arc<str>,
    pub(crate) contract: Option<[u8; 32]>,
    /// The contract's encoded descriptors, once a typed handle uses this queue.
    pub(crate) descriptors: OnceLock<&'static [u8]>,
    /// The number of the last session on which the broker has confirmed a publish with them.
    pub(crate) described_in: AtomicU64,
    state: Unpoisoned<Waiting>,
}

#[derive(Debug, Default)]
struct Waiting {
    batches: VecDeque<Batch>,
    /// Whether this queue is on the connection's work list.
    listed: bool,
    /// Each batch holds a clone until it is resolved, so the channel closes when all of them are.
    generation: watch::Sender<()>,
    /// The generations before this one; see [`PublishQueue::unanswered`].
    earlier: Vec<watch::Receiver<()>>,
}

/// One PUBLISH frame's worth of messages.
#[derive(Debug)]
pub(crate) struct Batch {
    /// The `items` fields, encoded.
    pub(crate) items: Vec<u8>,
    pub(crate) entries: Vec<Entry>,
    pub(crate) atomic: bool,
    /// How often the broker has answered `overloaded`.
    pub(crate) refused: u32,
    /// When a connection was first lost on which it may have been stored.
    pub(crate) lost_at: Option<Instant>,
    pub(crate) outcome: Arc<Outcome<Published>>,
    /// The submitted messages, by their places in the outcome.
    submits: Vec<(Range<u32>, Submit)>,
    /// More messages may join.
    open: bool,
    /// The queue's generation when this batch was added.
    generation: Option<watch::Sender<()>>,
}

/// One message of a batch.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Entry {
    /// Where it ends in `items`.
    pub(crate) end: u32,
    /// Its place in the outcome.
    pub(crate) index: u32,
    /// Messages that it took from the window: 1, except in an atomic batch larger than the window.
    pub(crate) window_messages: u32,
    /// Payload bytes that it took from the window.
    pub(crate) window_bytes: u32,
    pub(crate) key: Key,
}

/// The source of the idempotency key that makes a resend safe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Key {
    None,
    Caller,
    /// A client-generated key with this number; see `retry_key`.
    Client(u64),
}

/// The slot for a message's result.
#[derive(Debug, Clone)]
pub(crate) struct Place {
    pub(crate) outcome: Arc<Outcome<Published>>,
    pub(crate) index: u32,
}

impl Waiting {
    fn push_back(&mut self, batch: Batch) {
        self.batches.push_back(Batch { generation: Some(self.generation.clone()), ..batch });
    }
}

impl PublishQueue {
    pub(crate) fn new(queue: String, contract: Option<[u8; 32]>) -> PublishQueue {
        PublishQueue {
            queue: queue.into(),
            contract,
            descriptors: OnceLock::new(),
            described_in: AtomicU64::new(0),
            state: Unpoisoned::default(),
        }
    }

    /// Appends messages and their window costs to batches of at most `frame_room` bytes, calling
    /// `placed` with each result slot. `keys` supplies missing idempotency keys, and `submit` is
    /// set if the caller may ignore the results. Returns whether the queue must be added to the
    /// work list.
    pub(crate) fn push(
        &self,
        messages: impl Iterator<Item = (Message, u32)>,
        frame_room: usize,
        keys: Option<&RetryKeys>,
        submit: Option<&Submit>,
        mut placed: impl FnMut(&Arc<Outcome<Published>>, u32),
    ) -> bool {
        let mut state = self.state.lock();
        let count = messages.size_hint().0;
        for (before, (message, window_bytes)) in messages.enumerate() {
            let item = Item::new(&message, keys);
            let bytes = item.encoded_len();
            if !state.batches.back().is_some_and(|batch| batch.has_room(bytes, frame_room)) {
                state.push_back(Batch::new(false));
            }
            let batch = state.batches.back_mut().expect("one was pushed if there was none");
            if batch.items.capacity() - batch.items.len() < bytes {
                // The other messages are likely to be as large. Growing step by step would copy the
                // batch again and again.
                let coming = count.saturating_sub(before).saturating_mul(bytes);
                batch.items.reserve(coming.min(BATCH_BYTES_MAX.saturating_sub(batch.items.len())));
            }
            let index = batch.append(&item, window_bytes);
            if let Some(submit) = submit {
                batch.mark_submitted(index..index + 1, submit);
            }
            placed(&batch.outcome, index);
        }
        debug_assert!(!state.batches.is_empty());
        !std::mem::replace(&mut state.listed, true)
    }

    /// Appends messages that go out in a frame of their own, all or nothing. Returns whether the
    /// queue must be added to the work list.
    pub(crate) fn push_atomic(&self, batch: Batch) -> bool {
        let mut state = self.state.lock();
        state.push_back(batch);
        !std::mem::replace(&mut state.listed, true)
    }

    /// Puts batches back in front of all others, in input order. Returns whether the queue must be
    /// added to the work list.
    pub(crate) fn push_front(&self, batches: impl DoubleEndedIterator<Item = Batch>) -> bool {
        let mut state = self.state.lock();
        for mut batch in batches.rev() {
            batch.open = false;
            state.batches.push_front(batch);
        }
        !state.batches.is_empty() && !std::mem::replace(&mut state.listed, true)
    }

    /// Returns channels that close once all publishes submitted so far are resolved.
    pub(crate) fn unanswered(&self) -> Vec<watch::Receiver<()>> {
        let mut state = self.state.lock();
        state.earlier.retain(|batches| batches.has_changed().is_ok());
        if state.generation.sender_count() > 1 {
            let batches = std::mem::take(&mut state.generation).subscribe();
            state.earlier.push(batches);
        }
        state.earlier.clone()
    }

    /// Whether nothing waits.
    pub(crate) fn is_empty(&self) -> bool {
        self.state.lock().batches.is_empty()
    }

    /// Whether a waiting batch was sent on an earlier connection.
    pub(crate) fn has_maybe_stored(&self) -> bool {
        self.state.lock().batches.iter().any(|batch| batch.lost_at.is_some())
    }

    /// Removes abandoned messages once they make up at least half of their batch. Also returns
    /// whether the batch was never sent.
    pub(crate) fn take_back(&self, outcome: &Arc<Outcome<Published>>) -> (Option<Batch>, bool) {
        let mut state = self.state.lock();
        let Some(at) = state.batches.iter().position(|batch| Arc::ptr_eq(&batch.outcome, outcome))
        else {
            return (None, false);
        };

        let batch = &state.batches[at];
        let never_sent = batch.lost_at.is_none();
        let given_up =
            batch.entries.iter().filter(|entry| outcome.is_given_up(entry.index)).count();
        if given_up * 2 < batch.entries.len() {
            return (None, never_sent);
        }

        let (wanted, unwanted) = batch.split_given_up();
        match wanted {
            Some(wanted) => state.batches[at] = wanted,
            None => {
                state.batches.remove(at);
            }
        }
        (unwanted, never_sent)
    }

    /// Takes the leading batches that satisfy `wanted`. The queue stays on the work list.
    pub(crate) fn take_while(&self, wanted: impl Fn(&Batch) -> bool) -> Vec<Batch> {
        let mut state = self.state.lock();
        let count = state.batches.iter().take_while(|batch| wanted(batch)).count();
        state.batches.drain(..count).collect()
    }

    /// Takes the next batch; without one it is no longer listed.
    pub(crate) fn take(&self) -> Option<Batch> {
        let mut state = self.state.lock();
        let batch = state.batches.pop_front();
        state.listed = batch.is_some();
        batch
    }
}

impl Batch {
    fn new(atomic: bool) -> Batch {
        Batch {
            items: Vec::new(),
            entries: Vec::new(),
            atomic,
            refused: 0,
            lost_at: None,
            outcome: Arc::new(Outcome::new()),
            submits: Vec::new(),
            open: !atomic,
            generation: None,
        }
    }

    /// A batch that is stored as a whole or not at all.
    pub(crate) fn atomic(
        messages: impl Iterator<Item = Message>,
        keys: Option<&RetryKeys>,
    ) -> Batch {
        let mut batch = Batch::new(true);
        for message in messages {
            batch.append(&Item::new(&message, keys), 0);
        }
        batch
    }

    /// Records the window capacity used by the whole batch.
    pub(crate) fn charge(&mut self, messages: u32, bytes: u32) {
        for (position, entry) in self.entries.iter_mut().enumerate() {
            entry.window_messages = u32::from(position < messages as usize);
            entry.window_bytes = if position == 0 { bytes } else { 0 };
        }
    }

    /// Records that the messages at these places belong to `submit`.
    pub(crate) fn mark_submitted(&mut self, places: Range<u32>, submit: &Submit) {
        match self.submits.last_mut() {
            Some((last, known)) if last.end == places.start && known.is(submit) => {
                last.end = places.end;
            }
            _ => self.submits.push((places, submit.clone())),
        }
    }

    /// Returns the submit of the message at this place.
    pub(crate) fn submit_at(&self, index: u32) -> Option<&Submit> {
        let found = self.submits.iter().find(|(places, _)| places.contains(&index));
        found.map(|(_, submit)| submit)
    }

    /// Returns the numbers of the batch's retry keys.
    pub(crate) fn retry_numbers(&self) -> impl Iterator<Item = u64> {
        self.entries.iter().filter_map(|entry| match entry.key {
            Key::Client(number) => Some(number),
            Key::Caller | Key::None => None,
        })
    }

    fn has_room(&self, bytes: usize, frame_room: usize) -> bool {
        self.open
            && self.entries.len() < BATCH_MESSAGES_MAX
            && self.items.len() + bytes <= BATCH_BYTES_MAX.min(frame_room)
    }

    fn append(&mut self, item: &Item<'_>, window_bytes: u32) -> u32 {
        let index =
            u32::try_from(self.entries.len()).expect("a batch holds far fewer than 4 G messages");
        item.encode(&mut self.items);
        let end = u32::try_from(self.items.len()).expect("a frame is far below 4 GiB");
        self.entries.push(Entry { end, index, window_messages: 1, window_bytes, key: item.key() });
        index
    }

    /// The messages that are wanted, and those whose callers have given up. An atomic batch is one
    /// or the other as a whole.
    pub(crate) fn split_given_up(&self) -> (Option<Batch>, Option<Batch>) {
        let given_up = |entry: &Entry| self.outcome.is_given_up(entry.index);
        let whole = self.atomic && !self.entries.iter().all(given_up);
        (
            self.filter(|_, entry| whole || !given_up(entry)),
            self.filter(|_, entry| !whole && given_up(entry)),
        )
    }

    /// Returns the entries that satisfy `keep` as a new batch with the same result slots.
    pub(crate) fn filter(&self, mut keep: impl FnMut(usize, &Entry) -> bool) -> Option<Batch> {
        let mut part = Batch {
            outcome: Arc::clone(&self.outcome),
            refused: self.refused,
            lost_at: self.lost_at,
            submits: self.submits.clone(),
            open: false,
            generation: self.generation.clone(),
            ..Batch::new(self.atomic)
        };
        let mut start = 0;
        for (position, entry) in self.entries.iter().enumerate() {
            let end = entry.end as usize;
            if keep(position, entry) {
                part.items.extend_from_slice(&self.items[start..end]);
                let end =
                    u32::try_from(part.items.len()).expect("a part is no longer than the whole");
                part.entries.push(Entry { end, ..*entry });
            }
            start = end;
        }
        (!part.entries.is_empty()).then_some(part)
    }
}
