//! Notes on stderr about surprising effects of `consume`: an auto-created queue, a new persistent
//! consumer group, or an ignored `--from`.

use std::io::{self, IsTerminal};

use qwerq::{Client, QueueInfo};

use super::ConsumeArgs;
use super::settle::Settle;
use crate::commands::new_queue::NewQueue;
use crate::input::typo::is_typo;
use crate::output;

/// The state of the queue before subscribing.
pub(super) struct PriorState {
    new_queue: Option<NewQueue>,
    /// Queried only if no subscription will tell the group in time, and the token may see it.
    queue: Option<QueueInfo>,
}

impl PriorState {
    pub(super) async fn query(client: &Client, args: &ConsumeArgs) -> PriorState {
        let name = &args.target.queue;
        let is_needed = args.settle.settle() == Settle::Left
            || args.settle.exec.is_some()
            || args.is_unbounded_pipe();
        let queue = if is_needed { args.broker.visible_queue(client, name).await } else { None };
        PriorState { new_queue: NewQueue::lookup(client, name).await, queue }
    }

    /// Returns the group that the command will join, as far as that is known before it subscribes.
    pub(super) fn group<'a>(&self, args: &'a ConsumeArgs) -> Option<&'a str> {
        let options = self.queue.as_ref().and_then(|queue| queue.options.as_ref());
        let is_queue = options.is_some_and(|options| options.mode() != "stream");
        args.target.group.as_deref().or((is_queue && !args.tail).then_some("default"))
    }

    pub(super) fn has_group(&self, name: &str) -> bool {
        self.queue.iter().flat_map(|queue| &queue.groups).any(|group| group.name == name)
    }

    /// Prints the notes after subscribing. `group` is empty for a reader without a group.
    pub(super) async fn print_notes(
        &self,
        client: &Client,
        args: &ConsumeArgs,
        group: &str,
        group_existed: bool,
    ) {
        let queue = &args.target.queue;
        if args.from.is_some() && group_existed {
            output::note(format!(
                "note: the group {group} already exists and keeps its position, so --from has no \
                 effect; `qwer-q group seek {group} -q {queue} --from ...` moves it"
            ));
        }

        if let Some(new_queue) = &self.new_queue {
            new_queue.report(client).await;
        } else if !group.is_empty() && !group_existed {
            report_new_group(client, args, group).await;
        }
    }
}

/// Reports a created group. A script gets a line only if the name looks misspelled.
async fn report_new_group(client: &Client, args: &ConsumeArgs, group: &str) {
    let queue = &args.target.queue;
    let Some(info) = args.broker.visible_queue(client, queue).await else { return };
    let (level, question) = match info.groups.iter().find(|other| is_typo(group, &other.name)) {
        Some(meant) => ("warning", format!(". Did you mean {}?", meant.name)),
        None if io::stderr().is_terminal() => ("note", ";".to_owned()),
        None => return,
    };

    // A stream's retention does not depend on its groups.
    let kept = match info.options.is_some_and(|options| options.mode() == "stream") {
        true => String::new(),
        false => format!(": {queue} now keeps every message until {group} has consumed it"),
    };
    output::note(format!(
        "{level}: the consumer group {group} was created and will persist{kept}{question} `qwer-q \
         group delete {group} -q {queue}` removes the group"
    ));
}
