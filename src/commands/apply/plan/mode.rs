//! Changes the mode of a queue that has never held a message. A consumer that is deployed first
//! creates a plain queue, where its owner may declare a stream.

use qwerq_codegen::diagnostic::Place;
use qwerq_proto::wire;

use super::Planner;
use super::owners::is_another_owner;
use super::undeclared::{defaults_for, fields, unnamed};
use crate::broker::setup::Setup;
use crate::commands::apply::wanted::{self, Given};

/// Whether the file may change the queue's mode.
pub(super) fn may_change(wanted: &wanted::Queue, found: &Setup, is_taken_over: bool) -> bool {
    let is_unused = found.info.next_seq == 0 && found.info.delayed == 0;
    is_unused && (is_taken_over || !is_another_owner(&found.info.owner, wanted.owner.as_deref()))
}

/// If the file changes the mode, adds the defaults of the new mode to `wanted`, so that the result
/// does not depend on who created the queue. Options that somebody has set keep their values.
pub(super) fn prepare_change(
    wanted: &mut wanted::Queue,
    found: &Setup,
    of_broker: &wire::QueueOptions,
) {
    let Some(at) = wanted.options.iter().position(|(option, _)| option.name == "mode") else {
        return;
    };
    let given = &wanted.options[at].1;
    let mode = given.value.as_ref().map_or("", |value| value.mode()).to_owned();
    if mode == found.options.mode() {
        return;
    }

    let place = given.place.clone();
    let old_defaults = defaults_for(found.options.mode(), of_broker);
    let new_defaults = defaults_for(&mode, of_broker);
    for (option, value) in unnamed(&wanted.options, &found.options) {
        let new_default = fields(option, &new_defaults);
        if value == fields(option, &old_defaults) && value != new_default {
            wanted.options.push((option, Given { value: Some(new_default), place: place.clone() }));
        }
    }

    // Options are validated in order, and a stream refuses some that a queue accepts.
    let entry = wanted.options.remove(at);
    let position = if mode == "stream" { wanted.options.len() } else { 0 };
    wanted.options.insert(position, entry);
}

impl Planner<'_> {
    /// Records the mistake that the queue's mode cannot change.
    pub(super) fn refuse_mode(&mut self, place: &Place, before: &str, after: &str) {
        // Deleting a typed queue would also delete the history of its contract.
        let is_auto_created = self
            .found
            .is_some_and(|found| found.info.contract.is_none() && found.info.owner.is_empty());
        self.plan.needs_conversion = is_auto_created && after == "stream";

        self.plan.mistakes.note(
            place,
            format!("`{}` is a {before}, and cannot become a {after}", self.wanted.name),
            "choose another name, or save its messages with `qwer-q queue dump` and then delete it",
        );
    }
}
