//! Where the connection leaves what arrived for a subscription, and where its holder waits for it.
//! Credit bounds it: the broker sends no more than the prefetch.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker};

use qwerq_proto::wire::Searched;

use crate::error::Error;
use crate::unpoisoned::Unpoisoned;

#[derive(Debug)]
pub(crate) struct SubscriptionBuffer<T> {
    pub(crate) number: u32,
    pub(crate) queue: Arc<str>,
    /// The filter of a tail. Empty: it has none.
    pub(crate) filter: String,
    /// Its holder acknowledges with results, which an older broker would drop.
    pub(crate) returns_results: bool,
    /// Leased messages of different priorities have come, so the holder must sort them.
    has_priorities: AtomicBool,
    state: Unpoisoned<State<T>>,
}

#[derive(Debug)]
struct State<T> {
    items: VecDeque<T>,
    waker: Option<Waker>,
    end: End,
    /// The position after the last item, for readers that keep their own.
    position: Option<u64>,
    /// What the holder wants to have at most, messages and bytes, if it has said so since the
    /// subscription was opened.
    credit: Option<(u32, u64)>,
    /// What the filter could not evaluate.
    unevaluated: Searched,
    /// That of the first leased message.
    priority: Option<u8>,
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
        };
        SubscriptionBuffer {
            number,
            queue,
            filter: String::new(),
            returns_results: false,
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

    /// Ends the buffer: after what is already there comes the error, if there is one, and then
    /// nothing.
    pub(crate) fn end(&self, error: Option<Error>) {
        let mut state = self.state.lock();
        if matches!(state.end, End::Open) {
            state.end = error.map_or(End::Over, End::Failed);
        }
        state.wake();
    }

    /// Removes what nobody has taken yet.
    pub(crate) fn clear(&self) -> VecDeque<T> {
        std::mem::take(&mut self.state.lock().items)
    }

    /// Keeps of what nobody has taken yet only what `keep` says.
    pub(crate) fn retain(&self, keep: impl Fn(&T) -> bool) {
        self.state.lock().items.retain(keep);
    }

    /// The holder has changed how much it wants, which outlives the connection.
    pub(crate) fn set_credit(&self, messages: u32, bytes: u64) {
        self.state.lock().credit = Some((messages, bytes));
    }

    /// What the holder has changed it to.
    pub(crate) fn credit(&self) -> Option<(u32, u64)> {
        self.state.lock().credit
    }

    /// Where a reader that keeps its own position goes on.
    pub(crate) fn position(&self) -> Option<u64> {
        self.state.lock().position
    }

    /// Moves everything that has arrived behind `into`; ready with `None` when the buffer is over,
    /// with an error once before that.
    pub(crate) fn poll_take(
        &self,
        into: &mut VecDeque<T>,
        cx: &Context<'_>,
    ) -> Poll<Option<Result<(), Error>>> {
        let mut state = self.state.lock();
        if !state.items.is_empty() {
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
