//! Selects the queues that get an outbox or value rule checks in generated code.

use qwerq_contracts::{StoredFiles, bundled};
use qwerq_sdk_templates::outbox::{OutboxQueue, OutboxView};

use crate::{
    contract::ContractSource,
    ir::{ClientModel, clients::Member},
};

impl ContractSource {
    /// Whether its message type, or a type in it, has a value rule that a broker evaluates.
    #[must_use]
    pub fn has_value_rules(&self) -> bool {
        if !self.may_have_value_rules() {
            return false;
        }
        let Ok(files) = StoredFiles::of_set(self.descriptor_set.clone()) else { return false };
        let contract = files.contract(&self.message_type, None, self.fingerprint);
        contract.is_ok_and(|contract| contract.value_rules().count() > 0)
    }

    /// Whether its files mention `validate.proto`. Most schemas do not, and this check is much
    /// faster than linking them.
    #[must_use]
    pub fn may_have_value_rules(&self) -> bool {
        memchr::memmem::find(&self.descriptor_set, bundled::VALIDATE.as_bytes()).is_some()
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
