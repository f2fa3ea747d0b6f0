//! Selects the queues that get an outbox or value rule checks in generated code.

use qwerq_sdk_templates::outbox::{OutboxQueue, OutboxView};

use crate::ir::{ClientModel, clients::Member};

impl Member<'_> {
    /// A queue that answers calls stores no messages.
    pub(crate) fn has_outbox(&self) -> bool {
        self.contract.reply_type.is_none()
    }
}

/// Builds the template view. `written` must have one entry per member, in the same order.
pub(crate) fn view(
    model: &ClientModel<'_>,
    written: impl IntoIterator<Item = OutboxQueue>,
) -> OutboxView {
    let mut view = OutboxView::default();
    for (member, queue) in model.members.iter().zip(written) {
        if member.contract.checks_rules {
            view.checked.push(queue.clone());
        }
        if member.has_outbox() {
            view.members.push(queue);
        }
    }
    view
}
