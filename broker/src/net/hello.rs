//! HELLO: the first frame of a connection, checked before anything else is read.

use qwerq_core::SessionId;
use qwerq_proto::mask::Reveal;
use qwerq_proto::{ErrorCode, MAX_FRAME_BYTES, PROTOCOL_VERSION, PROTOCOL_VERSION_MIN, wire};

use crate::cluster::{ANY_NODE, Role};
use crate::limits::{HEARTBEAT, PUBLISH_WINDOW_BYTES, PUBLISH_WINDOW_REQUESTS};
use crate::session::Interface;
use crate::token::Principal;

use super::{Phase, Shared};

/// A client with this feature gets SCHEMA_CHANGED.
pub(super) const SCHEMA_EVENTS: &str = "schema-events";

/// A client with this feature learns whether the broker is a node of a cluster.
const CLUSTER: &str = "cluster";

/// Checks a HELLO. Returns the client's identity and the HELLO_ACK.
///
/// # Errors
/// Returns the error to send before closing the connection.
pub(super) fn check(
    shared: &Shared,
    session: SessionId,
    hello: &wire::Hello,
    interface: Interface,
) -> Result<(Principal, wire::HelloAck), wire::Error> {
    let principal = if interface == Interface::Setup {
        Some(Principal::Admin)
    } else {
        shared.tokens.authenticate(&hello.token)?
    };
    let Some(principal) = principal else {
        let text = if hello.token.is_empty() {
            "the broker needs a token; set --auth-token or QWERQ_AUTH_TOKEN"
        } else if hello.token.contains(char::is_whitespace) {
            "the broker does not know this token, which contains whitespace or a line break; \
             check --auth-token or QWERQ_AUTH_TOKEN"
        } else {
            "the broker does not know this token; check --auth-token or QWERQ_AUTH_TOKEN"
        };
        return Err(ErrorCode::Unauthorized.with(text));
    };

    let protocol = hello.max_protocol.min(PROTOCOL_VERSION);
    if protocol < hello.min_protocol.max(PROTOCOL_VERSION_MIN) {
        return Err(ErrorCode::VersionUnsupported
            .with(format!(
                "the client speaks protocol {} to {}, the broker {PROTOCOL_VERSION_MIN} to \
                 {PROTOCOL_VERSION}; update the older one",
                hello.min_protocol, hello.max_protocol
            ))
            .detail("broker_protocol", PROTOCOL_VERSION));
    }

    if let Some(cluster) = &shared.cluster
        && !is_for_any_node(hello)
    {
        let status = cluster.status();
        if status.role != Role::Leader || status.waits.is_some() {
            return Err(status.not_leader());
        }
        // A node accepts connections during startup, so that operators can query the cluster.
        if interface != Interface::Setup && shared.lifecycle.phase() == Phase::Starting {
            return Err(ErrorCode::Starting
                .with("the broker is still applying the --apply file; try again in a moment"));
        }
    }

    let ack = wire::HelloAck {
        protocol,
        features: granted(shared, &hello.features),
        max_frame_bytes: MAX_FRAME_BYTES,
        max_message_bytes: shared.config.queue_defaults.max_message_bytes,
        publish_window_requests: PUBLISH_WINDOW_REQUESTS,
        publish_window_bytes: PUBLISH_WINDOW_BYTES,
        heartbeat_ms: u32::try_from(HEARTBEAT.as_millis()).expect("ten seconds"),
        session: session.0.to_string(),
        broker_version: env!("CARGO_PKG_VERSION").to_owned(),
        claims: true,
        broker_id: shared.broker_id.get().cloned().unwrap_or_default(),
    };
    Ok((principal, ack))
}

/// Whether a client asks only about the cluster, so that a follower may serve it.
pub(super) fn is_for_any_node(hello: &wire::Hello) -> bool {
    hello.features.iter().any(|feature| feature == ANY_NODE)
}

/// Returns whether this HELLO_ACK grants the feature `any-node`.
pub(super) fn is_any_node(ack: &wire::HelloAck) -> bool {
    ack.features.iter().any(|feature| feature == ANY_NODE)
}

/// Returns the features for HELLO_ACK.
fn granted(shared: &Shared, asked: &[String]) -> Vec<String> {
    let is_asked = |name: &str| asked.iter().any(|asked| asked == name);
    let events = [SCHEMA_EVENTS].into_iter().filter(|name| is_asked(name));
    let of_cluster =
        [CLUSTER, ANY_NODE].into_iter().filter(|name| shared.cluster.is_some() && is_asked(name));
    let reveal = Reveal::of(asked).feature();
    events.chain(of_cluster).chain(reveal).map(str::to_owned).collect()
}
