//! Records published or scheduled messages that violated a rule, and answers REFUSALS_GET.

use qwerq_core::schedule::Key;
use qwerq_proto::{ErrorCode, wire};

use crate::metrics::{Outcome, Refusal, Sender, Sent};
use crate::session::{Item, Requester};
use crate::shard::Shard;
use crate::shard::command::PublishCommand;
use crate::shard::connections::reply::{Handled, ItemReply};
use crate::shard::lookup::queue_of;

impl Shard {
    /// Handles REFUSALS_GET. A name without a queue can have refusals too, such as
    /// `queue-not-found`.
    pub(in crate::shard) fn refusals_get(
        &self,
        requester: Requester,
        queue: &str,
    ) -> Handled<wire::Refusals> {
        let screen = self.view().screen(requester, queue)?;
        let mut refusals = self.deps.metrics.refusals_of(queue);
        if refusals.is_empty() {
            queue_of(&self.state, queue)?;
        }
        screen.refusals(self.state.queue_named(queue), &mut refusals);
        Ok(wire::Refusals { refusals })
    }

    /// Returns the sender and the target queue of a publish.
    pub(super) fn sender_and_queue<'a>(&'a self, command: &'a PublishCommand) -> Sent<'a> {
        let session = self.sessions.get(command.requester.session);
        let sender = session.map_or_else(Sender::default, |session| Sender {
            client: &session.client,
            from: &session.caller.peer,
        });
        let queue = &command.publish.queue;
        Sent { queue, exists: self.state.queue_named(queue).is_some(), sender }
    }

    /// Refuses a publisher whose contract has secret fields that the queue would show.
    pub(super) fn check_can_mask(&self, command: &PublishCommand) -> Result<(), wire::Error> {
        let publish = &command.publish;
        let connection = command.requester.session.0;
        self.deps.registry.check_can_mask(connection, &publish.queue, &publish.contract)
    }

    /// Records the items that were refused or dead-lettered. In an atomic publish, only the items
    /// that caused the refusal count.
    #[cold]
    pub(super) fn note_refusals(&self, command: &PublishCommand, replies: &[ItemReply]) {
        // Whatever the error is, the record must not show a secret that the queue cannot mask.
        let is_shown = self.check_can_mask(command).is_ok();
        let payloads =
            command.publish.items.iter().map(|it| if is_shown { it.payload } else { &[] });
        let refusals = replies.iter().zip(payloads).filter_map(|(reply, payload)| match reply {
            ItemReply::Refused(error) if error.known_code() == Some(ErrorCode::AtomicRefused) => {
                None
            }
            ItemReply::Refused(error) => Some(Refusal::of(Outcome::Refused, error, payload)),
            ItemReply::DeadLettered { error, .. } => {
                Some(Refusal::of(Outcome::DeadLettered, error, payload))
            }
            _ => None,
        });
        self.deps.metrics.note_refusals(self.sender_and_queue(command), refusals);
    }

    /// Records the accepted items of a publisher whose contract the queue does not have.
    #[cold]
    pub(super) fn note_unknown_contract(&self, command: &PublishCommand, replies: &[ItemReply]) {
        let contract = self.deps.registry.get(&command.publish.queue);
        let is_unknown = |item: Item<'_>| {
            command.item_versions.is_empty()
                || contract.as_ref().is_none_or(|known| known.is_unknown(command.contract_of(item)))
        };
        let mut accepted = replies
            .iter()
            .zip(command.publish.items.iter())
            .filter(|(reply, item)| !matches!(reply, ItemReply::Refused(_)) && is_unknown(*item));
        if let Some((_, first)) = accepted.next() {
            self.deps.metrics.note_unknown_contract(
                self.sender_and_queue(command),
                first.payload,
                1 + accepted.count() as u64,
            );
        }
    }

    /// Records that the message of a schedule was refused, or was accepted although it violates a
    /// value rule.
    pub(in crate::shard) fn note_run(&self, key: &Key, outcome: Outcome, error: &wire::Error) {
        let (Some(queue), Some(schedule)) =
            (self.state.queue(key.0), self.state.schedules().get(key))
        else {
            return;
        };
        let client = format!("schedule {}", &*key.1);
        let sent =
            Sent { queue: &queue.name, exists: true, sender: Sender { client: &client, from: "" } };
        let payload = &*schedule.definition.message.payload;
        match outcome {
            Outcome::Accepted => self.deps.metrics.note_broken_rules(sent, &[(error, payload)]),
            outcome => {
                self.deps.metrics.note_refusals(sent, [Refusal::of(outcome, error, payload)])
            }
        }
    }
}
