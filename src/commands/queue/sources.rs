//! Warns that a named dead letter queue holds the dead letters of other queues.

use qwerq::{Client, QueueInfo};
use qwerq_proto::queue_option;

use crate::failure::Failure;
use crate::input::confirmation::ConfirmationArgs;
use crate::output::note;

/// The maximum number of queues that the warning names.
const NAMED_MAX: usize = 10;

/// Names the queues whose dead letters are deleted with the messages of `queue`, and asks again if
/// there are any.
pub(super) async fn confirm(
    client: &Client,
    queue: &str,
    confirmation: ConfirmationArgs,
) -> Result<(), Failure> {
    // A failed lookup does not stop the command, which may be the remedy for an overloaded broker.
    if !client.queue_info(queue).await.is_ok_and(|info| info.depth > 0) {
        return Ok(());
    }
    let queues = client.list_queues().await.unwrap_or_default();
    let is_source = |info: &&QueueInfo| {
        info.options.as_ref().and_then(queue_option::dead_letter_queue) == Some(queue)
    };
    let mut sources: Vec<String> =
        queues.iter().filter(is_source).map(|info| info.name.clone()).collect();
    if sources.is_empty() {
        return Ok(());
    }

    let more = sources.split_off(sources.len().min(NAMED_MAX)).len();
    if more > 0 {
        sources.push(format!("{more} more"));
    }
    note(format!("the messages of {queue} include the dead letters of {}", sources.join(", ")));
    confirmation.ask("delete those dead letters too")
}
