//! The identity, address and interface of a session. The shard finds them by the session's id.

use std::fmt;
use std::sync::Arc;

use crate::token::Who;

/// Who is behind a session.
#[derive(Debug, Clone)]
pub struct Caller {
    /// Whose token was presented.
    pub who: Who,
    /// Address and port of the other side.
    pub peer: Arc<str>,
    /// The interface that it uses.
    pub way: Way,
}

/// The interface that a session uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Way {
    /// The port of the protocol.
    Protocol,
    /// The protocol over a WebSocket.
    WebSocket,
    /// REST, or a page of the dashboard.
    Http,
    /// The SQS port.
    Sqs,
    /// The set-up at the start of the broker, from inside its process.
    Setup,
}

impl fmt::Display for Way {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Way::Protocol => "protocol",
            Way::WebSocket => "websocket",
            Way::Http => "http",
            Way::Sqs => "sqs",
            Way::Setup => "setup",
        })
    }
}

impl fmt::Display for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} from {} by {}", self.who, self.peer, self.way)
    }
}

#[cfg(test)]
impl Caller {
    /// A caller with all rights.
    pub(crate) fn in_tests() -> Arc<Caller> {
        Arc::new(Caller {
            who: Who::Anybody(Arc::default()),
            peer: "a test".into(),
            way: Way::Protocol,
        })
    }
}
