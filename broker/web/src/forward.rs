//! Forwards requests from a follower to the same front end of the leader, for clients that do not
//! follow redirects.
//!
//! A request makes at most one hop, and is sent again only if it certainly had no effect. This
//! module does not parse requests. The broker opens the connections (`Broker::hop`).

use std::io;
use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Request, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use hyper::body::{Body as _, Incoming};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use qwerq_broker::front_end::{Broker, ClusterStatus, Hop, Member, Role};
use qwerq_proto::secret::Secret;
use qwerq_proto::wire;
use tokio::time::{Instant, sleep};

use crate::body;
use crate::peer::Peer;

/// The header that marks a forwarded request. Its value is the leader's pass and the client's
/// address.
const HOP: HeaderName = HeaderName::from_static("qwerq-hop");

/// The header with the scheme that the client used to reach a proxy or a follower.
pub const FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");

/// The headers that concern one connection, besides those that `Connection` names (RFC 9110, 7.6.1).
const HOP_BY_HOP: [HeaderName; 9] = [
    header::CONNECTION,
    header::EXPECT,
    header::PROXY_AUTHORIZATION,
    header::TE,
    header::TRAILER,
    header::TRANSFER_ENCODING,
    header::UPGRADE,
    HeaderName::from_static("keep-alive"),
    HeaderName::from_static("proxy-connection"),
];

/// The status with which a follower rejects a forwarded request. The request had no effect.
const NOT_LEADER: StatusCode = StatusCode::MISDIRECTED_REQUEST;

/// How long a request waits for a leader. SQS's SDKs try only three times within a second or less,
/// and an election takes longer.
const LEADER_TIMEOUT: Duration = Duration::from_secs(2);

/// How often a waiting request checks for a new leader.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How long an idle connection can be reused. The leader closes it after 30 s.
const IDLE_MAX: Duration = Duration::from_secs(20);

/// How long a follower that is shutting down waits for the leader's response to a long poll, which
/// may contain messages.
const LONG_POLL_GRACE: Duration = Duration::from_millis(250);

/// Forwards the requests of one front end.
#[derive(Debug)]
pub struct Forwarder {
    broker: Broker,
    /// The name under which the leader offers the port.
    port: &'static str,
    /// Idle connections to the leader, the newest last.
    idle: Mutex<Vec<Connection>>,
}

/// A connection to a leader.
#[derive(Debug)]
struct Connection {
    leader: u64,
    sender: SendRequest<Body>,
    pass: Secret,
    used_at: Instant,
}

/// Why a request has no response from the leader.
#[derive(Debug)]
pub enum Failure {
    /// This node knows no leader. The error is its `not-leader`.
    NoLeader(wire::Error),
    /// The leader's port cannot be reached. The request had no effect.
    NotReached {
        /// The leader's node id.
        leader: u64,
        /// The cause.
        why: String,
    },
    /// The leader's version or settings do not allow forwarding. The request had no effect.
    Unsupported {
        /// The leader's node id.
        leader: u64,
        /// The cause.
        why: String,
    },
    /// The leader may have received the request, and has not answered.
    Lost {
        /// The leader's node id.
        leader: u64,
    },
    /// The client has disconnected. The error is `cancelled`.
    ClientGone(wire::Error),
}

/// An extension of a response that has come from the leader.
#[derive(Debug, Clone, Copy)]
pub struct FromLeader;

impl Forwarder {
    /// Creates a forwarder to the port that the leader offers under the name `port`.
    #[must_use]
    pub fn new(broker: Broker, port: &'static str) -> Forwarder {
        Forwarder { broker, port, idle: Mutex::default() }
    }

    /// Returns the sender of a request. If the request proves that a node has forwarded it, that is
    /// the node's client.
    #[must_use]
    pub fn sender(&self, peer: Peer, headers: &HeaderMap) -> Peer {
        let client = || {
            let (pass, address) = headers.get(HOP)?.to_str().ok()?.split_once(' ')?;
            address.parse::<SocketAddr>().ok().filter(|_| self.broker.is_pass_of_node(pass))
        };
        match client() {
            Some(client) => peer.on_behalf_of(client),
            None => peer,
        }
    }

    /// Forwards a request whose body has been read, and returns the leader's response. Returns
    /// `None` if this node must handle the request, because it leads or runs alone.
    ///
    /// # Errors
    /// See [`Failure`]. While there is no leader, or it cannot be reached, the request waits for up
    /// to 2 s.
    pub async fn forward(
        &self,
        peer: &Peer,
        head: &Parts,
        body: &Bytes,
    ) -> Result<Option<Response>, Failure> {
        let until = Instant::now() + LEADER_TIMEOUT;
        loop {
            let status = self.broker.cluster_status();
            let Some(status) = status.filter(|status| status.role != Role::Leader) else {
                return Ok(None);
            };
            if head.headers.contains_key(HOP) {
                return Ok(Some(NOT_LEADER.into_response()));
            }

            let leader = status.leading_member().filter(|leader| leader.id != status.node_id);
            let answered = match leader {
                Some(leader) => {
                    let asked = self.ask(&status, leader, peer, head, body);
                    Peer::while_there(Some(peer), asked).await.map_err(Failure::ClientGone)?
                }
                None => Err(Failure::NoLeader(status.not_leader())),
            };
            match answered {
                Err(Failure::NoLeader(_) | Failure::NotReached { .. })
                    if Instant::now() < until =>
                {
                    sleep(POLL_INTERVAL).await;
                }
                answered => return answered.map(Some),
            }
        }
    }

    /// Completes when a forwarded long poll must end, because this node is shutting down. The
    /// leader does not know that, so its wait would outlast this process.
    pub async fn ends_long_polls(&self) {
        self.broker.drains().await;
        sleep(LONG_POLL_GRACE).await;
    }

    async fn ask(
        &self,
        status: &ClusterStatus,
        leader: &Member,
        peer: &Peer,
        head: &Parts,
        body: &Bytes,
    ) -> Result<Response, Failure> {
        let mut connection = match self.take(leader.id) {
            Some(connection) => connection,
            None => self.connect(status, leader).await?,
        };

        let request = for_leader(peer, head, body, &connection.pass);
        let response = tokio::select! {
            response = connection.exchange(peer, request) => response?,
            () = self.replaced(leader.id) => return Err(Failure::Lost { leader: leader.id }),
        };
        self.idle().push(Connection { used_at: Instant::now(), ..connection });

        match response.status() {
            NOT_LEADER => Err(not_reached(leader.id, "it has just stopped leading")),
            _ => Ok(response),
        }
    }

    fn take(&self, leader: u64) -> Option<Connection> {
        let mut idle = self.idle();
        let stale = idle.partition_point(|connection| connection.used_at.elapsed() > IDLE_MAX);
        idle.drain(..stale);
        std::iter::from_fn(|| idle.pop())
            .find(|connection| connection.leader == leader && !connection.sender.is_closed())
    }

    async fn connect(
        &self,
        status: &ClusterStatus,
        leader: &Member,
    ) -> Result<Connection, Failure> {
        let hop = self.broker.hop(status, leader, self.port).await;
        let Hop { stream, pass, descriptor } = hop.map_err(|error| match error.kind() {
            io::ErrorKind::Unsupported => {
                Failure::Unsupported { leader: leader.id, why: error.to_string() }
            }
            _ => not_reached(leader.id, error),
        })?;
        let (sender, connection) =
            handshake(TokioIo::new(stream)).await.map_err(|error| not_reached(leader.id, error))?;

        // The task ends when the sender is dropped. This closes the connection, so the leader ends
        // a long poll when the client disconnects from this node.
        tokio::spawn(async move {
            if let Err(error) = connection.await {
                tracing::debug!(target: "qwerq_broker::http::forward", %error, "a connection to the leader failed");
            }
            drop(descriptor);
        });
        Ok(Connection { leader: leader.id, sender, pass, used_at: Instant::now() })
    }

    /// Completes once this node has not followed `leader` for `LEADER_TIMEOUT`. A hung or
    /// partitioned leader does not close its connections. The wait lets a leader that is handing
    /// over finish its responses.
    async fn replaced(&self, leader: u64) {
        let mut seen_at = Instant::now();
        while seen_at.elapsed() < LEADER_TIMEOUT {
            sleep(LEADER_TIMEOUT / 4).await;
            if self.broker.cluster_status().is_some_and(|status| status.leader == Some(leader)) {
                seen_at = Instant::now();
            }
        }
    }

    fn idle(&self) -> MutexGuard<'_, Vec<Connection>> {
        // A panic cannot leave the data inconsistent.
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Connection {
    /// Sends a request, and reads the whole response within the memory budget. Passing it on in
    /// pieces would leave no way to report that its end is lost.
    async fn exchange(&mut self, peer: &Peer, request: Request<Body>) -> Result<Response, Failure> {
        let leader = self.leader;
        self.sender.ready().await.map_err(|error| not_reached(leader, error))?;
        let sent = self.sender.try_send_request(request).await;
        let response = sent.map_err(|mut error| match error.take_message() {
            Some(_) => not_reached(leader, "the connection has closed"),
            None => Failure::Lost { leader },
        })?;

        let (mut head, body) = response.into_parts();
        let body = read_response(peer, body).await.ok_or(Failure::Lost { leader })?;
        remove_hop_by_hop(&mut head.headers);
        head.extensions.insert(FromLeader);
        Ok(Response::from_parts(head, Body::from(body)))
    }
}

/// Reads the body of a response, or returns `None` if it is cut short.
async fn read_response(peer: &Peer, body: Incoming) -> Option<Bytes> {
    let declared = body.size_hint().exact();
    let length = declared.unwrap_or(body::BYTES_MAX as u64);
    // The server counts the response once it has it.
    let _memory = peer.reserve_for_response(length).await;
    body::collect(Body::new(body), usize::try_from(length).ok()?).await.ok()
}

fn not_reached(leader: u64, why: impl ToString) -> Failure {
    Failure::NotReached { leader, why: why.to_string() }
}

/// Builds the request to send to the leader.
fn for_leader(peer: &Peer, head: &Parts, body: &Bytes, pass: &Secret) -> Request<Body> {
    let mut request = Request::new(Body::from(body.clone()));
    *request.method_mut() = head.method.clone();
    *request.uri_mut() = head.uri.path_and_query().cloned().map(Into::into).unwrap_or_default();

    let headers = request.headers_mut();
    headers.clone_from(&head.headers);
    remove_hop_by_hop(headers);
    headers.insert(header::CONTENT_LENGTH, body.len().into());
    let scheme = if peer.is_encrypted { "https" } else { "http" };
    headers.entry(FORWARDED_PROTO).or_insert(HeaderValue::from_static(scheme));
    let hop = HeaderValue::try_from(format!("{} {}", pass.expose(), peer.address));
    headers.insert(HOP, hop.unwrap_or(HeaderValue::from_static("")));
    request
}

fn remove_hop_by_hop(headers: &mut HeaderMap) {
    let named: Vec<HeaderName> = headers
        .get_all(header::CONNECTION)
        .iter()
        .flat_map(|names| names.as_bytes().split(|byte| *byte == b','))
        .filter_map(|name| HeaderName::from_bytes(name.trim_ascii()).ok())
        .collect();
    for name in named.into_iter().chain(HOP_BY_HOP) {
        headers.remove(name);
    }
}
