//! The client side of the protocol between nodes: dialling, probes, pre-votes and leadership
//! transfer. `route.rs` sends openraft's requests.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use qwerq_core::Format;
use tokio::net::{TcpSocket, TcpStream, lookup_host};
use tokio::time::timeout;

use super::frames::{Delegation, VERSION, Wire, json, kind};
use super::handshake::{Hello, Refused, Welcome};
use super::identity::Identity;
use crate::cluster::membership::formats::Formats;
use crate::cluster::raft::lease::{LeaderInfo, Lease};
use crate::cluster::raft::log::Log;
use crate::cluster::raft::moment::Moment;
use crate::cluster::raft::transfer::{Notice, Transport};
use crate::cluster::raft::types::{LogId, VoteRequest, VoteResponse};
use crate::files::Files;
use crate::limits::NODE_FRAME_BYTES_MAX;

/// The timeout for connecting to a node, including the handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// The send buffer of a replication connection. More would fill the buffers of a slow link, and
/// delay heartbeats.
const LOG_BUFFER_BYTES: u32 = 512 << 10;

/// What a connection is for.
pub(super) enum Purpose {
    /// Only the handshake.
    Probe,
    /// Single requests.
    Request,
    /// Replication by the leader of this cluster.
    Log(LeaderInfo),
}

/// Connects to a node, and runs the handshake.
pub(super) async fn dial(
    identity: &Identity,
    cluster: Option<String>,
    to: u64,
    address: &str,
    purpose: Purpose,
) -> io::Result<(Wire, Welcome)> {
    let address = identity.addresses.of(to, address);
    let address = address.as_str();
    let greeted = async {
        let is_for_log = matches!(purpose, Purpose::Log(_));
        let connect = || async move {
            if is_for_log {
                connect_for_log(address).await
            } else {
                TcpStream::connect(address).await
            }
        };
        let mut wire = Wire::to(identity, to, address, connect).await?;
        let token =
            identity.token.as_ref().map_or_else(String::new, |token| token.expose().to_owned());
        let probe = matches!(purpose, Purpose::Probe);
        let leads = if let Purpose::Log(led) = purpose { Some(led) } else { None };
        let own_address = Some(identity.address.clone());
        let hello = Hello {
            version: VERSION,
            // A node that probes its own address must not look like a duplicate id.
            from: if to == identity.node_id { 0 } else { identity.node_id },
            to,
            cluster,
            token,
            probe,
            format: Format::NEWEST.0,
            leads,
            address: own_address,
        };
        wire.send_json(kind::HELLO, &hello).await?;
        let answer = wire.expect(kind::WELCOME).await;
        if let Some(refused) = answer.as_ref().err().and_then(Refused::of) {
            if identity.log_throttle.allows(&format!("refused by {to}: {refused}")) {
                tracing::warn!(node = to, address, "a peer refused this node: {refused}");
            }
            if refused.recovered_as.is_some() {
                identity.recovered_as.send_replace(refused.recovered_as.clone());
            }
        }

        let welcome: Welcome = json(&answer?)?;
        Formats::check(to, welcome.format).map_err(io::Error::other)?;
        identity.formats.note(to, welcome.format);
        if to != identity.node_id {
            identity.time.note(to, welcome.clock);
        }
        wire.frame_bytes_max = NODE_FRAME_BYTES_MAX;
        Ok((wire, welcome))
    };
    timeout(CONNECT_TIMEOUT, greeted).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

async fn connect_for_log(address: &str) -> io::Result<TcpStream> {
    let mut failed = io::ErrorKind::AddrNotAvailable.into();
    for address in lookup_host(address).await? {
        let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
        socket.set_send_buffer_size(LOG_BUFFER_BYTES)?;
        match socket.connect(address).await {
            Ok(stream) => return Ok(stream),
            Err(error) => failed = error,
        }
    }
    Err(failed)
}

/// Opens a replication connection.
pub(super) async fn replication_wire<F: Files>(
    identity: &Identity,
    log: &Log<F>,
    lease: &Lease,
    to: u64,
    address: &str,
) -> io::Result<(Wire, Welcome)> {
    let mut led = lease.led(Moment::now());
    for (id, address) in &mut led.members {
        *address = identity.addresses.of(*id, address);
    }
    dial(identity, log.hard_state().cluster_id, to, address, Purpose::Log(led)).await
}

/// Asks a node who it is.
pub(crate) async fn probe(
    identity: &Identity,
    cluster: Option<String>,
    to: u64,
    address: &str,
) -> io::Result<Welcome> {
    dial(identity, cluster, to, address, Purpose::Probe).await.map(|(_, welcome)| welcome)
}

/// The other members, as the recipients of a leadership transfer's requests.
#[derive(Clone)]
pub(crate) struct Members {
    pub(crate) identity: Arc<Identity>,
    pub(crate) cluster: String,
    pub(crate) addresses: BTreeMap<u64, String>,
}

impl Members {
    async fn dial(self, to: u64) -> io::Result<Wire> {
        let address = self.addresses.get(&to).ok_or(io::ErrorKind::NotFound)?;
        let dialled = dial(&self.identity, Some(self.cluster), to, address, Purpose::Request).await;
        dialled.map(|(wire, _)| wire)
    }
}

impl Transport for Members {
    async fn notify(self, to: u64, notice: Notice) -> Option<bool> {
        let mut wire = self.dial(to).await.ok()?;
        wire.send_json(kind::TRANSFER, &notice).await.ok()?;
        json(&wire.expect(kind::TRANSFER_NOTED).await.ok()?).ok()
    }

    async fn tell_to_elect(self, to: u64) -> io::Result<()> {
        let mut wire = self.dial(to).await?;
        wire.send(kind::ELECT, &[]).await?;
        timeout(CONNECT_TIMEOUT, wire.expect(kind::ELECTING)).await?.map(drop)
    }
}

/// Passes work to the leader.
pub(crate) async fn delegate(
    identity: &Identity,
    cluster: Option<String>,
    to: u64,
    address: &str,
    left: &Delegation,
) -> io::Result<()> {
    let (mut wire, _) = dial(identity, cluster, to, address, Purpose::Request).await?;
    wire.send_json(kind::LEAVE, left).await?;
    timeout(CONNECT_TIMEOUT, wire.expect(kind::LEFT)).await?.map(drop)
}

/// Asks a node whether it would vote for this one, whose log ends with `last`.
pub(crate) async fn pre_vote(
    identity: &Identity,
    cluster: Option<String>,
    to: u64,
    address: &str,
    last: Option<LogId>,
) -> io::Result<bool> {
    let (mut wire, _) = dial(identity, cluster, to, address, Purpose::Request).await?;
    wire.send_json(kind::PRE_VOTE, &last).await?;
    json(&wire.expect(kind::PRE_VOTED).await?)
}

/// Asks a node for its vote, or for its term (`membership/rejoin.rs`).
pub(super) async fn ask_vote(
    identity: &Identity,
    cluster: Option<String>,
    to: u64,
    address: &str,
    request: VoteRequest,
) -> io::Result<VoteResponse> {
    let (mut wire, _) = dial(identity, cluster, to, address, Purpose::Request).await?;
    wire.send_json(kind::VOTE, &request).await?;
    json(&wire.expect(kind::VOTED).await?)
}
