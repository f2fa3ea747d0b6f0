//! Selects the queues that get an outbox or value rule checks in generated code.

use qwerq_contracts::{Contract, bundled};
use qwerq_sdk_templates::outbox::{OutboxQueue, OutboxView};

use crate::{
    contract::ContractSource,
    ir::{ClientModel, clients::Member},
};

impl ContractSource {
    /// Whether its message type, or a type in it, has a value rule that a broker evaluates.
    #[must_use]
    pub fn has_value_rules(&self) -> bool {
        // Most schemas do not import the rules, and need not be linked to see that.
        let import = bundled::VALIDATE.as_bytes();
        self.descriptor_set.windows(import.len()).any(|bytes| bytes == import)
            && Contract::restore(&self.descriptor_set, &self.message_type, None)
                .is_ok_and(|contract| contract.value_rules().count() > 0)
    }
}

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
