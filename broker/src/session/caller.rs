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
    /// The in-process connection that configures the broker at startup.
    Setup,
}

impl Interface {
    /// Whether a front end converts the replies to another format.
    pub(crate) fn converts_replies(self) -> bool {
        matches!(self, Interface::Http | Interface::Sqs)
    }
}

impl fmt::Display for Interface {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Interface::Protocol => "protocol",
            Interface::WebSocket => "websocket",
            Interface::Http => "http",
            Interface::Sqs => "sqs",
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
