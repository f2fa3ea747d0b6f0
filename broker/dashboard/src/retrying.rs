//! Groups a queue's retrying messages by error for `retrying.html`, which precedes their list.

use qwerq_broker::quantity::{count, counted};
use qwerq_json::{RetryingKind, RetryingKinds};
use qwerq_proto::{op, wire};

use super::action::Action;
use super::frame::ErrorPage;
use super::queue::Listing;
use super::time::Time;
use super::visit::Visit;

/// Maximum number of error kinds shown.
const ROWS: usize = 20;

/// Maximum number of groups that get a button.
const BUTTONS_MAX: usize = 10;

/// A page that has to count more messages than this is not auto-refreshed.
const RENEWED_MESSAGES_MAX: u64 = 5_000;

/// The errors of the retrying messages, and the buttons that retry them.
pub(super) struct Errors {
    /// The error kinds, most frequent first.
    pub(super) rows: Vec<ErrorRow>,
    /// A sentence about the messages that the rows omit.
    pub(super) left_out: String,
    pub(super) actions: Vec<Action>,
    /// Whether the count is cheap enough to be repeated every few seconds.
    pub(super) renews: bool,
}

#[derive(Default)]
pub(super) struct ErrorRow {
    pub(super) count: String,
    /// The count as a percentage of the most frequent kind's count.
    pub(super) percent: u64,
    pub(super) error: String,
    pub(super) example: String,
    /// The page of the message that failed last. Empty for the messages whose errors are lost.
    pub(super) href: String,
    pub(super) stack: String,
    pub(super) first: Time,
    pub(super) last: Time,
}

impl Errors {
    pub(super) async fn of(visit: &mut Visit, listing: &Listing<'_>) -> Result<Errors, ErrorPage> {
        let queue = &listing.queue.name;
        let request = wire::RetryingMessages { queue: queue.clone(), group: String::new() };
        let wire::RetryingKinds { mut kinds, others, unknown } =
            visit.ask(op::RetryingByError, &request).await?;

        let total = others + unknown + kinds.iter().map(|kind| kind.count).sum::<u64>();
        let rarer = kinds.split_off(kinds.len().min(ROWS));
        let left_out = match others + rarer.iter().map(|kind| kind.count).sum::<u64>() {
            0 => String::new(),
            rare => format!("And {} with rarer errors.", counted(rare, "message", "messages")),
        };

        let most = kinds.first().map_or(1, |kind| kind.count).max(unknown);
        let counted_row = |messages: u64| ErrorRow {
            count: count(messages),
            percent: (messages * 100).div_ceil(most),
            ..ErrorRow::default()
        };
        let mut rows = Vec::new();
        for kind in kinds {
            rows.push(ErrorRow {
                error: RetryingKind::describe(&kind).to_owned(),
                href: format!("/queues/{queue}/message?seq={}", kind.seq),
                first: Time::short(kind.first_ms),
                last: Time::short(kind.last_ms),
                example: kind.example,
                stack: kind.stack,
                ..counted_row(kind.count)
            });
        }
        if unknown > 0 {
            let error = RetryingKinds::UNKNOWN_ERROR.to_owned();
            rows.push(ErrorRow { error, ..counted_row(unknown) });
        }

        let may_retry = listing.head.may_manage && !rows.is_empty();
        let actions = if may_retry { retry_buttons(listing.queue) } else { Vec::new() };
        Ok(Errors { rows, left_out, actions, renews: total <= RENEWED_MESSAGES_MAX })
    }
}

/// Returns a button for each group that has messages in backoff.
fn retry_buttons(queue: &wire::QueueInfo) -> Vec<Action> {
    let mut buttons = Vec::new();
    for group in queue.groups.iter().filter(|group| group.backing_off > 0).take(BUTTONS_MAX) {
        let mut button = Action::retry_all(&queue.name, &group.name);
        if queue.groups.len() > 1 {
            button.label = format!("Retry all of {} now", group.name);
        }
        buttons.push(button);
    }
    buttons
}
