//! Notes on stderr about surprising effects of `consume`: an auto-created queue, a new persistent
//! consumer group, or an ignored `--from`.

use std::io::{self, IsTerminal};

use qwerq::{Client, ErrorCode};

use super::ConsumeArgs;
use crate::broker::suggestion;
use crate::failure::Failure;
use crate::output;

/// The state of the queue before subscribing.
pub(super) struct PriorState {
    /// The existing consumer groups; `None` if the queue did not exist or was not queried.
    groups: Option<Vec<String>>,
    /// Whether the queue is a stream, whose retention does not depend on its groups.
    is_stream: bool,
    /// Whether to print notes about created queues and groups. They are not printed in scripts.
    is_terminal: bool,
    /// Similar queue names, if the queue did not exist.
    similar: Option<String>,
}

impl PriorState {
    /// Queries the broker, if a note may be needed.
    pub(super) async fn query(client: &Client, args: &ConsumeArgs) -> Result<PriorState, Failure> {
        let is_terminal = io::stderr().is_terminal();
        let mut before = PriorState { groups: None, is_stream: false, is_terminal, similar: None };
        if !is_terminal && args.from.is_none() {
            return Ok(before);
        }

        match client.queue_info(&args.target.queue).await {
            Ok(queue) => {
                before.is_stream =
                    queue.options.is_some_and(|options| options.mode.as_deref() == Some("stream"));
                before.groups = Some(queue.groups.into_iter().map(|group| group.name).collect());
            }
            Err(error) if error.code() == Some(ErrorCode::QueueNotFound) => {
                let names: Vec<String> =
                    client.list_queues().await?.into_iter().map(|queue| queue.name).collect();
                before.similar = suggestion::similar_names(&args.target.queue, &names);
            }
            // A token with `consume` may lack `look`, which leaves nothing to compare with.
            Err(error) if error.code() == Some(ErrorCode::Forbidden) => before.is_terminal = false,
            Err(error) => return Err(error.into()),
        }
        Ok(before)
    }

    pub(super) fn has_group(&self, name: &str) -> bool {
        self.groups.iter().flatten().any(|group| group == name)
    }

    /// Prints the notes after subscribing. `group` is empty for a reader without a group.
    pub(super) fn print_notes(&self, args: &ConsumeArgs, group: &str, group_existed: bool) {
        let queue = &args.target.queue;
        if args.from.is_some() && group_existed {
            output::note(format!(
                "note: the group {group} already exists and keeps its position, so --from has no \
                 effect; `qwer-q group seek {group} -q {queue} --from ...` moves it"
            ));
        }

        if !self.is_terminal {
            return;
        }
        if self.groups.is_none() {
            let similar = self
                .similar
                .as_ref()
                .map(|similar| format!(" Did you mean {similar}?"))
                .unwrap_or_default();
            output::note(format!(
                "note: there was no queue {queue}, so it was created.{similar} `qwer-q queue list` \
                 shows the queues, `qwer-q queue delete {queue}` removes it"
            ));
        } else if !group.is_empty() && !group_existed {
            let kept = match self.is_stream {
                true => String::new(),
                false => format!(": {queue} now keeps every message until {group} has consumed it"),
            };
            output::note(format!(
                "note: the consumer group {group} was created and will persist{kept}; `qwer-q \
                 group delete {group} -q {queue}` removes the group"
            ));
        }
    }
}
