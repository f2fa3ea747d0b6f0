//! The buffer between the connection task and a subscription's consumer. The prefetch limit bounds
//! its size.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker};

use qwerq_proto::wire::Searched;

use crate::consume_options::Batching;
use crate::error::Error;
use crate::sync::unpoisoned::Unpoisoned;

#[derive(Debug)]
pub(crate) struct SubscriptionBuffer<T> {
    pub(crate) number: u32,
    pub(crate) queue: Arc<str>,
    /// The filter of a tail. Empty if it has none.
    pub(crate) filter: String,
    /// Its holder acknowledges with results.
    pub(crate) returns_results: bool,
    /// The id of the limit that its worker shares with others, or 0.
    pub(crate) limit_id: u32,
    /// The size of that limit, or 0.
    pub(crate) limit_size: u32,
    /// Its worker's share of the turns under that limit. 0 means 1.
    pub(crate) weight: u32,
    /// Its worker receives the queue's dead letters instead of its messages.
    pub(crate) handles_dead_letters: bool,
    /// Its responder runs a limited number of handlers, rather than the program's own loop.
    pub(crate) limits_handlers: bool,
    /// The id of the app that opens it together with its other subscriptions, or 0.
    pub(crate) app: u32,
    /// How its worker forms batches, if it does.
    pub(crate) batching: Option<Batching>,
    /// Leased messages of different priorities have come, so the holder must sort them.
    has_priorities: AtomicBool,
    state: Unpoisoned<State<T>>,
}

#[derive(Debug)]
struct State<T> {
    items: VecDeque<T>,
    waker: Option<Waker>,
    end: End,
    /// The offset at which a reader without a group resumes.
    position: Option<u64>,
    /// The message and byte limits, if the consumer changed them after subscribing.
    credit: Option<(u32, u64)>,
    /// The messages that the filter could not evaluate.
    unevaluated: Searched,
    /// The priority of the first leased message.
    priority: Option<u8>,
    /// The broker has reported that the backlog waits for the messages of a batch handler.
    is_blocked: bool,
}

#[derive(Debug)]
enum End {
    Open,
    Failed(Error),
    Over,
}

impl<T> SubscriptionBuffer<T> {
    pub(crate) fn new(number: u32, queue: Arc<str>) -> SubscriptionBuffer<T> {
        let state = State {
            items: VecDeque::new(),
            waker: None,
            end: End::Open,
            position: None,
            credit: None,
            unevaluated: Searched::default(),
            priority: None,
            is_blocked: false,
        };
        SubscriptionBuffer {
            number,
            queue,
            filter: String::new(),
            returns_results: false,
            limit_id: 0,
            limit_size: 0,
            weight: 0,
            handles_dead_letters: false,
            limits_handlers: false,
            app: 0,
            batching: None,
            has_priorities: AtomicBool::new(false),
            state: Unpoisoned::new(state),
        }
    }

    /// Looks at the priorities of leased messages before they are added.
    pub(crate) fn note_priorities(&self, mut priorities: impl Iterator<Item = u8>) {
        let mut state = self.state.lock();
        if priorities.any(|priority| *state.priority.get_or_insert(priority) != priority) {
            self.has_priorities.store(true, Ordering::Release);
        }
    }

    /// Whether the order of arrival may differ from that of the priorities.
    pub(crate) fn has_priorities(&self) -> bool {
        self.has_priorities.load(Ordering::Acquire)
    }

    /// Adds what arrived; `position` is the one after the last item.
    pub(crate) fn push(&self, items: impl Iterator<Item = T>, position: Option<u64>) {
        let mut state = self.state.lock();
        if matches!(state.end, End::Open) {
            state.items.extend(items);
            state.position = position.or(state.position);
        }
        state.wake();
    }

    /// Records the broker's report of a blocked backlog. The caller must wake the consumer.
    pub(crate) fn note_blocked(&self) {
        self.state.lock().is_blocked = self.batching.is_some();
    }

    /// Returns whether there was such a report since the last call.
    pub(crate) fn take_blocked(&self) -> bool {
        std::mem::take(&mut self.state.lock().is_blocked)
    }

    /// Adds to the messages that the filter could not evaluate.
    pub(crate) fn add_unevaluated(&self, more: Searched) {
        let sum = &mut self.state.lock().unevaluated;
        if sum.unevaluated == 0 {
            sum.reason = more.reason;
        }
        sum.unevaluated = sum.unevaluated.saturating_add(more.unevaluated);
    }

    pub(crate) fn unevaluated(&self) -> Searched {
        self.state.lock().unevaluated.clone()
    }

    /// Adds one item, or gives it back when the buffer has ended.
    pub(crate) fn offer(&self, item: T) -> Option<T> {
        let mut state = self.state.lock();
        if !matches!(state.end, End::Open) {
            return Some(item);
        }
        state.items.push_back(item);
        state.wake();
        None
    }

    /// Closes the buffer. The consumer receives the remaining items, then `error` if set.
    pub(crate) fn end(&self, error: Option<Error>) {
        let mut state = self.state.lock();
        if matches!(state.end, End::Open) {
            state.end = error.map_or(End::Over, End::Failed);
        }
        state.wake();
    }

    /// Removes all buffered items.
    pub(crate) fn clear(&self) -> VecDeque<T> {
        std::mem::take(&mut self.state.lock().items)
    }

    /// Keeps only the buffered items that satisfy `keep`.
    pub(crate) fn retain(&self, keep: impl Fn(&T) -> bool) {
        self.state.lock().items.retain(keep);
    }

    /// Stores new prefetch limits, to be restored after a reconnect.
    pub(crate) fn set_credit(&self, messages: u32, bytes: u64) {
        self.state.lock().credit = Some((messages, bytes));
    }

    /// Returns the changed prefetch limits, if any.
    pub(crate) fn credit(&self) -> Option<(u32, u64)> {
        self.state.lock().credit
    }

    /// Returns the resume position of a reader without a group.
    pub(crate) fn position(&self) -> Option<u64> {
        self.state.lock().position
    }

    pub(crate) fn set_position(&self, position: u64) {
        self.state.lock().position = Some(position);
    }

    /// Appends all buffered items to `into`. A closed, empty buffer returns its error once, if any,
    /// and then `None`. That of a batch handler is also ready after a report of a blocked backlog.
    pub(crate) fn poll_take(
        &self,
        into: &mut VecDeque<T>,
        cx: &Context<'_>,
    ) -> Poll<Option<Result<(), Error>>> {
        let mut state = self.state.lock();
        if !state.items.is_empty() || state.is_blocked {
            if into.is_empty() {
                std::mem::swap(into, &mut state.items);
            } else {
                into.append(&mut state.items);
            }
            return Poll::Ready(Some(Ok(())));
        }
        match std::mem::replace(&mut state.end, End::Over) {
            End::Over => Poll::Ready(None),
            End::Failed(error) => Poll::Ready(Some(Err(error))),
            End::Open => {
                state.end = End::Open;
                state.waker = Some(cx.waker().clone());
                Poll::Pending
            }
        }
    }
}

impl<T> State<T> {
    fn wake(&mut self) {
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }
}
