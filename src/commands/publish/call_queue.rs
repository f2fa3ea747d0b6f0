//! Warns about a publish to a queue that has responders instead of consumers.

use qwerq::Client;

use crate::broker::BrokerArgs;
use crate::output;

/// Warns if `queue` is used for calls and has no consumer group. The publish still succeeds,
/// because a group that is created later receives the message.
pub(super) async fn warn_if_unread(
    client: &Client,
    broker: &BrokerArgs,
    queue: &str,
    has_reply_type: bool,
) {
    // A token may be allowed only to publish, and a denied request would go into the audit trail.
    let is_called = has_reply_type || (!broker.has_token() && has_responders(client, queue).await);
    if !is_called {
        return;
    }

    if broker.visible_queue(client, queue).await.is_some_and(|info| info.groups.is_empty()) {
        output::note(format!(
            "warning: `{queue}` is used for calls and has no consumer group. Its responders do not \
             receive published messages; use `qwer-q call {queue}`"
        ));
    }
}

async fn has_responders(client: &Client, queue: &str) -> bool {
    let calls = client.controls(queue).await.ok().and_then(|controls| controls.calls);
    calls.is_some_and(|calls| calls.responders > 0)
}
