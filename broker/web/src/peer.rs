//! [`Peer`]: the sender of a request, and the connection on which the request arrived.

use std::net::SocketAddr;
use std::os::fd::{AsRawFd, RawFd};
use std::sync::Arc;

use hyper::HeaderMap;
use hyper::header;
use qwerq_broker::front_end::{Caller, Interface, MemoryPermit, RequestTrace, SessionCache};
use qwerq_broker::token::Principal;
use qwerq_proto::{ErrorCode, wire};
use tokio::io::Interest;
use tokio::net::TcpStream;

use super::connection::Connection;
use super::half_close::LongPoll;
use super::limiter::Slot;
use super::streams::Pools;
pub use super::streams::Wait;

/// The sender of a request. A WebSocket keeps its peer until it closes, so it still counts towards
/// the connection limit.
#[derive(Debug, Clone)]
pub struct Peer {
    /// Its address and port.
    pub address: SocketAddr,
    /// Whether the connection uses TLS.
    pub is_encrypted: bool,
    /// Whether a node of the cluster has forwarded the request from `address`.
    pub is_forwarded: bool,
    pub(crate) link: Arc<Link>,
    /// The state of the request's stream, with HTTP/2.
    stream: Option<Arc<Connection>>,
}

/// The parts of a connection that its requests share.
#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) stream: Arc<TcpStream>,
    pub(crate) state: Arc<Connection>,
    pub(crate) long_poll: Arc<LongPoll>,
    pub(crate) slot: Slot,
    pub(crate) pools: Arc<Pools>,
    pub(crate) sessions: SessionCache,
    /// The address of the socket's other end, as text.
    address: Arc<str>,
}

impl Peer {
    pub(crate) fn new(
        socket: TcpStream,
        address: SocketAddr,
        slot: Slot,
        state: Connection,
        pools: Arc<Pools>,
    ) -> Peer {
        let link = Link {
            stream: Arc::new(socket),
            state: Arc::new(state),
            long_poll: Arc::default(),
            slot,
            pools,
            sessions: SessionCache::default(),
            address: address.to_string().into(),
        };
        Peer {
            address,
            is_encrypted: false,
            is_forwarded: false,
            link: Arc::new(link),
            stream: None,
        }
    }

    /// Returns the sender of the request on a stream of this connection.
    pub(crate) fn on_stream(&self, state: Arc<Connection>) -> Peer {
        Peer { stream: Some(state), ..self.clone() }
    }

    /// Returns the state that holds the request's memory.
    pub(crate) fn state(&self) -> &Arc<Connection> {
        self.stream.as_ref().unwrap_or(&self.link.state)
    }

    /// Lets the request wait for another client, or returns `None` if so many requests wait that
    /// others would be blocked.
    #[must_use]
    pub fn may_wait(&self) -> Option<Wait> {
        match &self.state().stream {
            Some(stream) => stream.wait(),
            None => self.link.pools.wait_on_connection(),
        }
    }

    /// Replaces a node with the client whose request it has forwarded.
    pub(crate) fn on_behalf_of(self, client: SocketAddr) -> Peer {
        Peer { address: client, is_forwarded: true, ..self }
    }

    /// The descriptor of the connection's socket. It is valid while this value lives.
    #[must_use]
    pub fn descriptor(&self) -> RawFd {
        self.link.stream.as_raw_fd()
    }

    /// Returns the caller that this peer is, once its token has proved `principal`.
    #[must_use]
    pub fn caller(&self, principal: Principal, interface: Interface) -> Arc<Caller> {
        let peer = match self.is_forwarded {
            true => self.address.to_string().into(),
            false => Arc::clone(&self.link.address),
        };
        Arc::new(Caller { principal, peer, interface, reveal: Default::default() })
    }

    /// The broker sessions of the connection.
    #[must_use]
    pub fn sessions(&self) -> &SessionCache {
        &self.link.sessions
    }

    /// Reserves memory for reading the response of another server, waiting if necessary.
    pub(crate) async fn reserve_for_response(&self, bytes: u64) -> Option<MemoryPermit> {
        self.state().reserve_for_response(bytes).await
    }

    /// Releases the memory that the request does not need while it waits for another client.
    pub fn waits(&self, body_bytes: usize) {
        self.state().waits(body_bytes as u64);
    }

    /// Awaits a future that depends on another client, unless this client disconnects first.
    /// Closing only the sending side does not count as a disconnect. The request must already have
    /// been read completely.
    ///
    /// # Errors
    /// Returns `cancelled` if the client disconnects.
    pub async fn while_there<T>(
        peer: Option<&Peer>,
        answer: impl Future<Output = T>,
    ) -> Result<T, wire::Error> {
        // With HTTP/2, hyper drops the request when its client leaves.
        let Some(Peer { link, stream: None, .. }) = peer else { return Ok(answer.await) };
        let _wait = link.long_poll.begin();
        tokio::select! {
            biased;
            answer = answer => Ok(answer),
            _ = link.stream.ready(Interest::ERROR) => Err(ErrorCode::Cancelled.with("the client has closed its connection")),
        }
    }
}

/// Returns the name that identifies a client in a contract's client list: its User-Agent, or else
/// `unnamed`.
#[must_use]
pub fn client_name<'a>(headers: &'a HeaderMap, unnamed: &'a str) -> &'a str {
    const BYTES_MAX: usize = 64;
    let agent = headers
        .get(header::USER_AGENT)
        .and_then(|agent| agent.to_str().ok())
        .filter(|agent| !agent.is_empty());
    let name = agent.unwrap_or(unnamed);
    &name[..name.floor_char_boundary(BYTES_MAX)]
}

/// Returns the trace context in the headers of a request.
#[must_use]
pub fn request_trace(headers: &HeaderMap) -> RequestTrace {
    RequestTrace::of(|name| headers.get_all(name).iter().filter_map(|value| value.to_str().ok()))
}
