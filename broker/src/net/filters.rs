//! Compiles filters on other threads before the shard needs them, so that an expression with large
//! patterns holds up only its own connection.
//!
//! This module sends no replies. The shard looks up the compiled filter or its error, and validates
//! the whole request.

use std::sync::Arc;

use qwerq_proto::wire::{self, control::Change};
use tokio::sync::oneshot;

use super::Shared;
use crate::session::Operation;
use crate::shard::{Command, version_for};

/// Returns the non-empty filter expressions of an operation.
pub(super) fn expressions_of(operation: &Operation) -> Vec<&str> {
    let (own, groups): (&str, &[wire::GroupUpdate]) = match operation {
        Operation::Peek(peek) => (&peek.filter, &[]),
        Operation::RecordList(list) => (&list.filter, &[]),
        Operation::DeadLetters(wanted)
        | Operation::DeadLettersByError(wanted)
        | Operation::DeadLettersPurge(wanted) => (&wanted.filter, &[]),
        Operation::MessagesPurge(purge) => (&purge.filter, &[]),
        Operation::Redrive(redrive) => {
            (redrive.letters.as_ref().map_or("", |wanted| &wanted.filter), &[])
        }
        Operation::Control(control) if let Some(Change::Update(changes)) = &control.change => {
            (changes.filter(), &control.others)
        }
        Operation::ChangePreview(change) => ("", &change.groups),
        _ => ("", &[]),
    };
    let of_groups =
        groups.iter().filter_map(|group| group.update.as_ref()).map(wire::OptionChanges::filter);
    std::iter::once(own).chain(of_groups).filter(|expression| !expression.is_empty()).collect()
}

/// Compiles the filter of a request, if it has one. The registry keeps the result.
pub(super) async fn compile(shared: &Shared, queue: &str, expression: &str) {
    if expression.is_empty() {
        return;
    }
    let Some(version) = version_for(&shared.registry, queue) else { return };
    if shared.registry.compiled_filter(&version.contract, expression).is_none() {
        let registry = Arc::clone(&shared.registry);
        let expression = expression.to_owned();
        drop(
            tokio::task::spawn_blocking(move || registry.filter(&version.contract, &expression))
                .await,
        );
    }
}

/// Sends a command with a filter to the shard, and waits until the shard has handled it. Each such
/// command may evaluate a costly expression. If a connection could send many at once, the commands
/// of other clients would wait behind all of them.
pub(super) async fn send_and_wait(shared: &Shared, command: Command) {
    let (mark, passed) = oneshot::channel();
    let session = command.session();
    shared.send(command);
    shared.send(Command::Mark(session, mark));
    // The shard drops the sender when it reaches the mark, and when it stops.
    let _ = passed.await;
}
