//! Refuses the items of a publisher whose contract is not registered, if the version under which
//! they would be stored misreads them. Once they are stored, no check could tell.

use std::collections::BTreeMap;

use qwerq_contracts::registry::{Registry, sender_is_misread};
use qwerq_core::Queue;

use crate::shard::command::PublishCommand;
use crate::shard::connections::reply::for_each_item;

/// Adds a violation for each valid item that would be misread. An item whose contract the publisher
/// has not described passes.
#[cold]
pub(super) fn refuse_misreads(registry: &Registry, queue: &Queue, command: &mut PublishCommand) {
    let Some(contract) = registry.get(&queue.name) else { return };
    let connection = command.requester.session.0;
    let mut violations = BTreeMap::from_iter(std::mem::take(&mut command.violations));

    for (at, item) in command.publish.items.iter().enumerate() {
        if !violations.contains_key(&at)
            && let Some(reader) = contract.version(command.version_of(at))
            && let Some(writer) =
                registry.sender_version(connection, &queue.name, command.contract_of(item))
            && let reading = registry.reading(&reader.contract, &writer.contract, None)
            && let Some(difference) = reader.contract.first_loss(
                &writer.contract,
                &reading,
                queue.options.mode,
                item.payload,
            )
        {
            let error = sender_is_misread(&queue.name, reader.version, difference);
            // Only the first errors keep their details, which bounds their memory.
            let error = for_each_item(&error).nth(violations.len()).unwrap_or(error);
            violations.insert(at, error);
        }
    }
    command.violations = violations.into_iter().collect();
}
