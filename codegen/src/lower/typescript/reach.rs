//! Finds the messages and enums that a contract's fields lead to.

use std::collections::BTreeSet;

use qwerq_contracts::editions::Features;

use super::{
    descriptor::{Field, MessageType},
    model::Model,
};
use crate::ir::{QueueContract, linked::Linked};

/// A message or an enum. Files of different owners may define the same name.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct TypeRef<'m> {
    /// The full name, without a leading dot.
    pub(super) name: &'m str,
    /// The index of the file that defines the type.
    pub(super) file: usize,
}

impl<'m> TypeRef<'m> {
    /// Returns a contract's message type, and its reply or result type.
    pub(super) fn of_contract(
        contract: &'m QueueContract,
        linked: &Linked,
    ) -> (Self, Option<Self>) {
        let files = linked.contracts[&contract.queue];
        let reply = files.reply.zip(contract.reply_type.as_deref());
        let result = files.result.zip(contract.result_type.as_deref());
        (
            TypeRef { name: &contract.message_type, file: files.message },
            reply.or(result).map(|(file, name)| TypeRef { name, file }),
        )
    }

    /// Returns the message and the features that its fields inherit, or `None` for an enum.
    pub(super) fn message(self, model: &'m Model) -> Option<(&'m MessageType, Features)> {
        let file = &model.files[self.file].descriptor;
        let mut candidates = &file.messages;
        let mut features = file.features();
        let mut found = None;
        for name in self.name.strip_prefix(&file.package)?.trim_start_matches('.').split('.') {
            let message = candidates.iter().find(|message| message.name == name)?;
            candidates = &message.messages;
            features = message.features(features);
            found = Some((message, features));
        }
        found
    }

    /// Returns the type of one of this message's fields, or of its values if it is a map. Scalars
    /// have none.
    pub(super) fn field_target(self, field: &'m Field, model: &'m Model) -> Option<Self> {
        let value = match model.map_entry(self.file, &field.type_name) {
            Some(entry) => entry.fields.iter().find(|field| field.number == 2)?,
            None => field,
        };
        let name = value.type_name.trim_start_matches('.');
        (!name.is_empty()).then(|| TypeRef { name, file: model.defining_file(self.file, name) })
    }

    fn is_well_known(self) -> bool {
        self.name.starts_with("google.protobuf.")
    }
}

/// Returns the types that a contract contains at any depth, except for the well-known types.
pub(super) fn types<'m>(
    contract: &'m QueueContract,
    linked: &Linked,
    model: &'m Model,
) -> BTreeSet<TypeRef<'m>> {
    let (message, result) = TypeRef::of_contract(contract, linked);
    let mut pending: Vec<_> = result.into_iter().chain([message]).collect();
    let mut found = BTreeSet::new();
    while let Some(next) = pending.pop() {
        if next.is_well_known() || !found.insert(next) {
            continue;
        }
        if let Some((message, _)) = next.message(model) {
            pending
                .extend(message.fields.iter().filter_map(|field| next.field_target(field, model)));
        }
    }
    found
}
