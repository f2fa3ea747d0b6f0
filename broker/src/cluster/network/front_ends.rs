//! Connects a follower to a front end of the leader, to forward requests from clients that do not
//! follow redirects.
//!
//! A node announces its ports in WELCOME, so nothing is stored. It also
//! announces the hash of its certificate for clients: the follower may know neither the CA nor the
//! names of that certificate. This module is independent of the front end's protocol.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use qwerq_proto::secret::Secret;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use super::handshake::Welcome;
use super::identity::Identity;
use super::peer::probe;
use crate::cluster::status::Member;
use crate::tls::{Fingerprint, Tls, connect_pinned};
use crate::token::{Token, new_secret};

/// How long a follower reuses the leader's WELCOME for new connections.
const FRESH: Duration = Duration::from_secs(1);

/// The timeout for opening a connection, including the probe of the leader.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// The byte stream of a connection.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// The front ends of this node.
#[derive(Debug)]
pub(crate) struct FrontEnds {
    ports: BTreeMap<String, u16>,
    /// The certificate for clients.
    tls: Option<Arc<Tls>>,
    /// A secret that only nodes learn. A front end trusts the client address in a forwarded request
    /// only with it.
    pass: Secret,
}

/// What a node advertises about its front ends.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Offer {
    ports: BTreeMap<String, u16>,
    certificate: Option<Fingerprint>,
    pass: String,
}

/// Omits the secret.
impl std::fmt::Debug for Offer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Offer").field("ports", &self.ports).finish_non_exhaustive()
    }
}

impl FrontEnds {
    pub(crate) fn new(ports: BTreeMap<String, u16>, tls: Option<Arc<Tls>>) -> FrontEnds {
        FrontEnds { ports, tls, pass: new_secret("node") }
    }

    pub(super) fn offer(&self) -> Offer {
        Offer {
            ports: self.ports.clone(),
            certificate: self.tls.as_ref().map(|tls| tls.fingerprint()),
            pass: self.pass.expose().to_owned(),
        }
    }
}

/// Opens connections to the front ends of the leader.
#[derive(Debug)]
pub(crate) struct Hops {
    identity: Arc<Identity>,
    /// The last answer of a leader. The lock lets one task ask at a time.
    told: Mutex<Option<(Instant, Welcome)>>,
}

impl Hops {
    pub(crate) fn new(identity: Arc<Identity>) -> Hops {
        Hops { identity, told: Mutex::default() }
    }

    /// Whether `pass` is the secret that this node advertises to its peers.
    pub(crate) fn admits(&self, pass: &str) -> bool {
        Token::new(self.identity.front_ends.pass.expose()).matches(pass)
    }

    /// Connects to the front end `name` of `leader`. Returns the connection, and the leader's pass.
    ///
    /// # Errors
    /// `Unsupported`: the leader does not have the port, or has it without the TLS that this node
    /// requires.
    pub(crate) async fn connect(
        &self,
        cluster: &str,
        leader: &Member,
        name: &str,
    ) -> io::Result<(Box<dyn Stream>, Secret)> {
        let connected = async {
            let Welcome { address, front_ends: offer, .. } = self.ask(cluster, leader).await?;
            let unsupported = |why| io::Error::new(io::ErrorKind::Unsupported, why);
            let port =
                offer.ports.get(name).ok_or_else(|| unsupported("it does not have this port"))?;
            if offer.certificate.is_none()
                && self.identity.front_ends.tls.as_ref().is_some_and(|tls| !tls.is_optional())
            {
                return Err(unsupported("it does not have TLS"));
            }

            let host = address.client.rsplit_once(':').map_or(&*address.client, |(host, _)| host);
            let address = format!("{host}:{port}");
            let socket = TcpStream::connect(&address).await?;
            socket.set_nodelay(true)?;
            let stream: Box<dyn Stream> = match offer.certificate {
                Some(certificate) => Box::new(connect_pinned(&address, socket, certificate).await?),
                None => Box::new(socket),
            };
            Ok((stream, Secret::from(offer.pass)))
        };
        timeout(CONNECT_TIMEOUT, connected).await?
    }

    async fn ask(&self, cluster: &str, leader: &Member) -> io::Result<Welcome> {
        let mut told = self.told.lock().await;
        if let Some((_, welcome)) = told
            .as_ref()
            .filter(|(at, welcome)| welcome.node_id == leader.id && at.elapsed() < FRESH)
        {
            return Ok(welcome.clone());
        }
        let welcome =
            probe(&self.identity, Some(cluster.to_owned()), leader.id, &leader.raft_address)
                .await?;
        *told = Some((Instant::now(), welcome.clone()));
        Ok(welcome)
    }
}
