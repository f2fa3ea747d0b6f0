//! [`Peer`]: the sender of a request, and the connection on which the request arrived.

use std::net::SocketAddr;
use std::os::fd::{AsRawFd, RawFd};
use std::sync::Arc;

use hyper::HeaderMap;
use hyper::header;
use qwerq_broker::front_end::{Caller, Interface, MemoryPermit, SessionCache};
use qwerq_broker::token::Principal;
use qwerq_proto::{ErrorCode, wire};
use tokio::io::Interest;
use tokio::net::TcpStream;

use super::connection::Connection;
use super::half_close::LongPoll;
use super::limiter::Slot;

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
}

/// The parts of a connection that its requests share.
#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) stream: Arc<TcpStream>,
    pub(crate) state: Arc<Connection>,
    pub(crate) long_poll: Arc<LongPoll>,
    pub(crate) slot: Slot,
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
    ) -> Peer {
        let link = Link {
            stream: Arc::new(socket),
            state: Arc::new(state),
            long_poll: Arc::default(),
            slot,
            sessions: SessionCache::default(),
            address: address.to_string().into(),
        };
        Peer { address, is_encrypted: false, is_forwarded: false, link: Arc::new(link) }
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
        self.link.state.reserve_for_response(bytes).await
    }

    /// Releases the memory that the request does not need while it waits for another client.
    pub fn waits(&self, body_bytes: usize) {
        self.link.state.waits(body_bytes as u64);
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
        let Some(Peer { link, .. }) = peer else { return Ok(answer.await) };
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
