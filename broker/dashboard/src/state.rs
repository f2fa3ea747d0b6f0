//! The states by which a queue's page lists messages, and their counts. To add a state, add a
//! variant, an entry in `ALL`, and a list in `queue.rs`.

use qwerq_broker::quantity::count;
use qwerq_proto::{name, op, wire};

use super::queue_head::QueueHead;
use super::visit::Visit;

/// Maximum number of steps to count the dead letters of a queue that has or is a named dead letter
/// queue. Each of the two queues that may hold them takes at least one.
const COUNTING_STEPS_MAX: usize = 4;

/// A stage in a message's lifecycle.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum State {
    Delayed,
    /// Ready to be delivered to a group.
    Waiting,
    /// Present in the queue, whatever its state in each group. Streams and dead letter queues show
    /// this instead of `Waiting`.
    Stored,
    InFlight,
    /// Failed or snoozed, with the next attempt not yet due.
    Retrying,
    Dead,
    /// Settled by a group, with a record kept.
    Finished,
}

/// All states, in lifecycle order.
const ALL: [State; 7] = [
    State::Delayed,
    State::Waiting,
    State::Stored,
    State::InFlight,
    State::Retrying,
    State::Dead,
    State::Finished,
];

/// A page opens with the first of these states that has messages.
const MOST_URGENT_FIRST: [State; 7] = [
    State::Retrying,
    State::Dead,
    State::Waiting,
    State::Stored,
    State::InFlight,
    State::Delayed,
    State::Finished,
];

/// The display strings for a state.
pub(super) struct Words {
    /// The name used in URLs and as a CSS class.
    pub(super) name: &'static str,
    pub(super) title: &'static str,
    /// The text shown for an empty list.
    pub(super) none: &'static str,
}

impl State {
    pub(super) fn words(self) -> Words {
        let (name, title, none) = match self {
            State::Delayed => ("delayed", "Delayed", "No delayed messages."),
            State::Waiting => ("waiting", "Waiting", "No message is waiting."),
            State::Stored => ("stored", "Stored", "No stored messages from here on."),
            State::InFlight => ("in-flight", "In flight", "No message is in flight."),
            State::Retrying => ("retrying", "Retrying", "No message is retrying."),
            State::Dead => ("dead", "Dead", "No dead letters."),
            State::Finished => ("finished", "Finished", "No records of finished messages."),
        };
        Words { name, title, none }
    }

    /// Parses a state name from a URL.
    pub(super) fn named(name: &str, head: &QueueHead) -> Option<State> {
        match name {
            "waiting" if !State::Waiting.applies_to(head) => Some(State::Stored),
            "snoozed" => Some(State::Retrying),
            _ => ALL.into_iter().find(|state| state.words().name == name),
        }
    }

    pub(super) fn applies_to(self, head: &QueueHead) -> bool {
        let is_dlq = name::is_dlq(&head.name);
        match self {
            State::Waiting | State::Finished => !head.is_stream && !is_dlq,
            State::Stored => head.is_stream || is_dlq,
            State::Delayed | State::Dead => !is_dlq,
            State::InFlight | State::Retrying => true,
        }
    }
}

/// How many messages a queue has in one state.
pub(super) struct Count {
    pub(super) state: State,
    messages: u64,
    /// Whether the count is only a lower bound.
    is_partial: bool,
    /// Whether the queue is configured not to keep these messages.
    is_off: bool,
}

impl Count {
    pub(super) fn is_zero(&self) -> bool {
        self.messages == 0 && !self.is_partial
    }

    pub(super) fn text(&self) -> String {
        if self.is_off {
            return "off".to_owned();
        }
        count(self.messages) + if self.is_partial { "+" } else { "" }
    }
}

/// The counts of all states. In-flight and retrying counts are summed over the groups. The waiting
/// count is the largest of any group.
pub(super) struct Counts(pub(super) Vec<Count>);

impl Counts {
    pub(super) async fn of(visit: &mut Visit, queue: &wire::QueueInfo, head: &QueueHead) -> Counts {
        let mut dead = head.dead;
        let mut has_more_dead = false;
        if head.shares_dead_letters && !visit.may_look(&queue.name) {
            // Only the dead letters themselves show which queue they came from.
            has_more_dead = true;
        } else if head.shares_dead_letters {
            (dead, has_more_dead) = count_dead_letters(visit, &queue.name).await;
        }

        let stored = queue.depth.saturating_sub(queue.delayed);
        let waiting =
            |group: &wire::GroupInfo| group.lag.saturating_sub(group.in_flight + group.backing_off);
        let messages = |state| match state {
            State::Delayed => queue.delayed,
            State::Waiting => queue.groups.iter().map(waiting).max().unwrap_or(stored),
            State::Stored => stored,
            State::InFlight => queue.in_flight,
            State::Retrying => queue.backing_off,
            State::Dead => dead,
            State::Finished => queue.records.map_or(0, |records| records.count),
        };
        Counts(
            ALL.map(|state| Count {
                state,
                messages: messages(state),
                is_partial: state == State::Dead && has_more_dead,
                is_off: state == State::Finished && queue.records.is_none(),
            })
            .into(),
        )
    }

    pub(super) fn messages(&self, state: State) -> u64 {
        self.0.iter().find(|count| count.state == state).map_or(0, |count| count.messages)
    }

    /// The states that have messages, the most urgent first.
    pub(super) fn occupied(&self, head: &QueueHead) -> Vec<State> {
        let has_messages =
            |state: &State| self.0.iter().any(|count| count.state == *state && !count.is_zero());
        MOST_URGENT_FIRST
            .into_iter()
            .filter(|state| state.applies_to(head))
            .filter(has_messages)
            .collect()
    }

    /// The state that the page opens with.
    pub(super) fn first(&self, head: &QueueHead) -> State {
        let usual = if State::Stored.applies_to(head) { State::Stored } else { State::Waiting };
        self.occupied(head).first().copied().unwrap_or(usual)
    }
}

/// Returns how many dead letters a few steps find, and whether there may be more.
async fn count_dead_letters(visit: &mut Visit, queue: &str) -> (u64, bool) {
    let mut request = wire::DeadLetters { queue: queue.to_owned(), ..wire::DeadLetters::default() };
    let mut count = 0;
    for _ in 0..COUNTING_STEPS_MAX {
        let step = visit.try_ask_masked(op::DeadLettersByError, &request).await.unwrap_or_default();
        count += step.kinds.iter().map(|kind| kind.count).sum::<u64>();
        let Some(next) = step.next_seq else { return (count, false) };
        request.from_seq = next;
    }
    (count, true)
}
