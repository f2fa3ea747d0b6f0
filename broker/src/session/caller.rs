//! The identity, address and interface of a session. The shard finds them by the session's id.

use std::fmt;
use std::sync::Arc;

use qwerq_proto::mask::Reveal;

use crate::token::Principal;

/// The client behind a session.
#[derive(Debug, Clone)]
pub struct Caller {
    /// The identity that its token proves.
    pub principal: Principal,
    /// The peer's address and port.
    pub peer: Arc<str>,
    /// The interface that it uses.
    pub interface: Interface,
    /// Whether it asks for the real values of masked fields.
    pub reveal: Reveal,
}

/// The interface that a session uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Interface {
    /// The port of the binary protocol.
    Protocol,
    /// The protocol over a WebSocket.
    WebSocket,
    /// REST, or a page of the dashboard.
    Http,
    /// The SQS port.
    Sqs,
    /// The port of gRPC and Connect.
    Grpc,
    /// The in-process connection that configures the broker at startup.
    Setup,
}

impl Interface {
    /// Whether a front end converts the replies to another format.
    pub(crate) fn converts_replies(self) -> bool {
        matches!(self, Interface::Http | Interface::Sqs | Interface::Grpc)
    }

    /// The bytes of messages that one fetch may return, unless a single message is larger. gRPC's
    /// stubs refuse a response above 4 MiB, which must also hold the keys of 1,000 deliveries.
    pub(crate) fn fetch_bytes_max(self) -> u64 {
        if self == Interface::Grpc { 2 << 20 } else { u64::MAX }
    }
}

impl fmt::Display for Interface {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Interface::Protocol => "protocol",
            Interface::WebSocket => "websocket",
            Interface::Http => "http",
            Interface::Sqs => "sqs",
            Interface::Grpc => "grpc",
            Interface::Setup => "setup",
        })
    }
}

impl fmt::Display for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} from {} by {}", self.principal, self.peer, self.interface)
    }
}

#[cfg(test)]
impl Caller {
    /// A caller with all permissions.
    pub(crate) fn in_tests() -> Arc<Caller> {
        Arc::new(Caller {
            principal: Principal::Anonymous(Arc::default()),
            peer: "a test".into(),
            interface: Interface::Protocol,
            reveal: Reveal::Never,
        })
    }
}
