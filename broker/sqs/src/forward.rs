//! Forwards requests from a follower to the leader's SQS port, because the SDKs do not follow
//! redirects.
//!
//! A request makes at most one hop: a follower that receives a forwarded request returns an error
//! instead of forwarding it again. This module does not parse requests. The broker opens the
//! connections (`Broker::hop`).

use std::io;
use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Method, Request, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use qwerq_broker::front_end::{Broker, ClusterStatus, Hop, Member, Role};
use qwerq_proto::secret::Secret;
use qwerq_web::server::Peer;
use tokio::time::{Instant, sleep};

use crate::NAME;
use crate::error::{Error, Kind};
use crate::protocol::TARGET;
use crate::request::{TRACE_ID, text_of};

/// The header that marks a forwarded request. Its value is the leader's pass and the client's
/// address.
const HOP: &str = "qwerq-hop";

/// The header with the scheme that the client used to reach a proxy or a follower.
pub(crate) const FORWARDED_PROTO: &str = "x-forwarded-proto";

/// The headers that the leader needs.
const PASSED_HEADERS: [&str; 6] =
    ["authorization", "content-type", "host", "user-agent", TARGET, TRACE_ID];

/// The status with which a follower rejects a forwarded request. The request had no effect.
const NOT_LEADER: StatusCode = StatusCode::MISDIRECTED_REQUEST;

/// How long a request waits for a leader. SDKs try only three times within a second or less, and an
/// election takes longer.
const LEADER_TIMEOUT: Duration = Duration::from_secs(2);

/// How often a waiting request checks for a new leader.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How long an idle connection can be reused. The leader closes it after 30 s.
const IDLE_MAX: Duration = Duration::from_secs(20);

/// Returns the original client's address for a forwarded request, or `None` unless the request
/// proves that it comes from a node.
pub(crate) fn first_sender(broker: &Broker, headers: &HeaderMap) -> Option<SocketAddr> {
    let (pass, address) = text_of(headers, HOP)?.split_once(' ')?;
    address.parse().ok().filter(|_| broker.is_pass_of_node(pass))
}

/// A client's request and the scheme that it arrived on.
#[derive(Clone, Copy)]
pub(crate) struct Incoming<'a> {
    pub(crate) head: &'a Parts,
    pub(crate) body: &'a Bytes,
    pub(crate) scheme: &'static str,
}

/// Idle connections to the leader, the newest last.
#[derive(Default)]
pub(crate) struct Forwarder(Mutex<Vec<Connection>>);

/// A connection to a leader.
struct Connection {
    leader: u64,
    sender: SendRequest<Body>,
    pass: Secret,
    used_at: Instant,
}

/// Why forwarding a request failed.
enum Failure {
    /// The request had no effect, so it can be retried.
    NotDone(Error),
    /// The client must decide whether to retry.
    Final(Error),
}

impl Forwarder {
    /// Forwards a request and returns the leader's response. Returns `None` if this node must
    /// handle the request, because it is the leader or runs standalone.
    pub(crate) async fn forward(
        &self,
        broker: &Broker,
        peer: &Peer,
        request: Incoming<'_>,
    ) -> Result<Option<Response>, Error> {
        let until = Instant::now() + LEADER_TIMEOUT;
        loop {
            let Some(status) = broker.cluster_status().filter(|status| status.role != Role::Leader)
            else {
                return Ok(None);
            };
            if request.head.headers.contains_key(HOP) {
                return Ok(Some(NOT_LEADER.into_response()));
            }

            let answered =
                match status.leading_member().filter(|leader| leader.id != status.node_id) {
                    Some(leader) => {
                        let asked = self.ask(broker, &status, leader, |pass| {
                            forwarded(request, pass, peer.address)
                        });
                        Peer::while_there(Some(peer), asked).await?
                    }
                    None => Err(Failure::NotDone(status.not_leader().into())),
                };
            match answered {
                Ok(response) => return Ok(Some(response)),
                Err(Failure::NotDone(_)) if Instant::now() < until => sleep(POLL_INTERVAL).await,
                Err(Failure::NotDone(error) | Failure::Final(error)) => return Err(error),
            }
        }
    }

    async fn ask(
        &self,
        broker: &Broker,
        status: &ClusterStatus,
        leader: &Member,
        request: impl FnOnce(&Secret) -> Request<Body>,
    ) -> Result<Response, Failure> {
        let mut connection = match self.take(leader.id) {
            Some(connection) => connection,
            None => connect(broker, status, leader).await.map_err(|error| match error.kind() {
                io::ErrorKind::Unsupported => {
                    let why = format!(
                        "{error}; start all nodes with --sqs-port and the same TLS \
                            settings"
                    );
                    Failure::Final(Error { kind: Kind::Misconfigured, ..unavailable(leader, &why) })
                }
                _ => not_reached(leader, &error),
            })?,
        };
        let exchange = async {
            connection.sender.ready().await.map_err(|error| not_reached(leader, &error))?;
            let sent = connection.sender.try_send_request(request(&connection.pass)).await;
            let response = sent.map_err(|mut error| match error.take_message() {
                Some(_) => not_reached(leader, &"the connection has closed"),
                None => lost(leader),
            })?;
            let (mut head, body) = response.into_parts();
            head.headers.remove(header::CONNECTION);
            let body = to_bytes(Body::new(body), usize::MAX).await.map_err(|_| lost(leader))?;
            Ok(Response::from_parts(head, Body::from(body)))
        };
        let response = tokio::select! {
            response = exchange => response?,
            () = replaced(broker, leader.id) => return Err(lost(leader)),
        };
        self.idle().push(Connection { used_at: Instant::now(), ..connection });
        if response.status() == NOT_LEADER {
            Err(not_reached(leader, &"it has just stopped leading"))
        } else {
            Ok(response)
        }
    }

    fn take(&self, leader: u64) -> Option<Connection> {
        let mut idle = self.idle();
        let stale = idle.partition_point(|connection| connection.used_at.elapsed() > IDLE_MAX);
        idle.drain(..stale);
        std::iter::from_fn(|| idle.pop())
            .find(|connection| connection.leader == leader && !connection.sender.is_closed())
    }

    fn idle(&self) -> MutexGuard<'_, Vec<Connection>> {
        // A panic cannot leave the data inconsistent.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn unavailable(leader: &Member, why: &str) -> Error {
    Kind::ServiceUnavailable.with(format!("Node {} leads the cluster, and {why}.", leader.id))
}

/// The failure of a request that had no effect.
fn not_reached(leader: &Member, why: &dyn std::fmt::Display) -> Failure {
    Failure::NotDone(unavailable(leader, &format!("its SQS port cannot be reached: {why}")))
}

/// The failure of a request that the leader may have received.
fn lost(leader: &Member) -> Failure {
    Failure::Final(unavailable(leader, "it has not answered; the request may have taken effect"))
}

async fn connect(
    broker: &Broker,
    status: &ClusterStatus,
    leader: &Member,
) -> io::Result<Connection> {
    let Hop { stream, pass, descriptor } = broker.hop(status, leader, NAME).await?;
    let (sender, connection) = handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
    // The task ends when the sender is dropped. This closes the connection, so the leader ends a
    // long poll when the client disconnects from this node.
    tokio::spawn(async move {
        if let Err(error) = connection.await {
            tracing::debug!(target: "qwerq_broker::sqs", %error, "a connection to the leader's SQS port failed");
        }
        drop(descriptor);
    });
    Ok(Connection { leader: leader.id, sender, pass, used_at: Instant::now() })
}

/// Builds the request to send to the leader.
fn forwarded(
    Incoming { head, body, scheme }: Incoming<'_>,
    pass: &Secret,
    client: SocketAddr,
) -> Request<Body> {
    let mut request = Request::new(Body::from(body.clone()));
    *request.method_mut() = Method::POST;
    *request.uri_mut() = head.uri.path_and_query().cloned().map(Into::into).unwrap_or_default();
    let headers = request.headers_mut();
    for name in PASSED_HEADERS {
        if let Some(value) = head.headers.get(name) {
            headers.insert(name, value.clone());
        }
    }

    headers.insert(FORWARDED_PROTO, HeaderValue::from_static(scheme));
    headers.insert(
        HOP,
        HeaderValue::try_from(format!("{} {client}", pass.expose()))
            .unwrap_or(HeaderValue::from_static("")),
    );
    request
}

/// Completes once this node has not followed `leader` for `LEADER_TIMEOUT`. A hung or partitioned
/// leader does not close its connections. The wait lets a leader that is handing over finish its
/// responses.
async fn replaced(broker: &Broker, leader: u64) {
    let mut seen_at = Instant::now();
    while seen_at.elapsed() < LEADER_TIMEOUT {
        sleep(LEADER_TIMEOUT / 4).await;
        if broker.cluster_status().is_some_and(|status| status.leader == Some(leader)) {
            seen_at = Instant::now();
        }
    }
}
