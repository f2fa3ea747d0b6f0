//! TLS on the broker's ports: loading and reloading certificates, and telling TLS from plain
//! connections.
//!
//! The crate `qwerq-tls` parses the files. Each port answers plain connections in its own protocol.

mod pinned;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use arc_swap::ArcSwap;
use qwerq_tls::{
    Admission, CertificateRefused, FileError, Identity, Trust, explained, server_name,
};
use rustls::{ClientConfig, ServerConfig};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, sleep, timeout_at};
use tokio_rustls::server::TlsStream;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::metrics::Metrics;
pub(crate) use pinned::{Fingerprint, connect_pinned};

/// How often the files are checked for changes.
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);

/// The first byte of a TLS connection. No frame that may come first has this opcode, and no HTTP
/// request begins with it.
const HANDSHAKE: u8 = 0x16;

/// The TLS configuration of the client ports, or of the cluster port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsConfig {
    /// The PEM file with the certificate and any intermediate certificates.
    pub certificate: PathBuf,
    /// PEM: its private key.
    pub key: PathBuf,
    /// For nodes, the PEM file with the CA that signs the certificates of all nodes, which then
    /// require each other's. With `None`, a connecting node presents no certificate and is
    /// authenticated by the token, and it verifies the other node against the system's CAs.
    pub ca: Option<PathBuf>,
    /// Whether plain connections are served too.
    pub optional: bool,
}

/// The kind of peer that connects to a port.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Peers {
    Clients,
    /// Other nodes, to which this one also connects.
    Nodes,
}

impl Peers {
    fn name(self) -> &'static str {
        match self {
            Peers::Clients => "clients",
            Peers::Nodes => "other nodes",
        }
    }
}

/// The certificate of a port, and its trust settings.
#[derive(Debug)]
pub struct Tls {
    config: TlsConfig,
    peers: Peers,
    credentials: ArcSwap<Credentials>,
    metrics: Arc<Metrics>,
}

#[derive(Debug)]
struct Credentials {
    identity: Identity,
    server: Arc<ServerConfig>,
    nodes: Option<Nodes>,
}

impl Credentials {
    /// Returns whether this certificate's validity is currently at least as good as that of the one
    /// in use.
    fn may_replace(&self, used: &Credentials) -> bool {
        let severity =
            |credentials: &Credentials| credentials.identity.lapse().map(|lapse| lapse.severity());
        severity(self) <= severity(used)
    }
}

/// What only nodes need.
#[derive(Debug)]
struct Nodes {
    /// The configuration for connecting to other nodes.
    client: Arc<ClientConfig>,
    /// The check of connecting nodes' certificates. With `None`, the token alone decides.
    admission: Option<Admission>,
}

/// The contents of all files at one moment, or the error that reading them caused.
type Contents = Result<Vec<Vec<u8>>, String>;

impl Tls {
    /// Reads the files.
    ///
    /// # Errors
    /// When they cannot be used.
    pub(crate) fn start(
        config: TlsConfig,
        peers: Peers,
        metrics: Arc<Metrics>,
    ) -> Result<Arc<Tls>, FileError> {
        let credentials = ArcSwap::from_pointee(read(&config, peers)?);
        let tls = Tls { config, peers, credentials, metrics };
        tls.announce();
        Ok(Arc::new(tls))
    }

    /// Whether plain connections are served too.
    pub fn is_optional(&self) -> bool {
        self.config.optional
    }

    /// Returns the hash of the current certificate.
    pub(crate) fn fingerprint(&self) -> Fingerprint {
        pinned::fingerprint(
            self.credentials
                .load()
                .identity
                .chain()
                .first()
                .expect("a file without a certificate is refused"),
        )
    }

    /// Runs the server's handshake, with a deadline.
    pub async fn accept<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        socket: S,
        until: Instant,
    ) -> io::Result<TlsStream<S>> {
        self.accept_for(&[], socket, until).await
    }

    /// Like [`Tls::accept`], and offers these application protocols (ALPN), the preferred one first.
    ///
    /// # Errors
    /// Also fails if the client asks only for other protocols.
    pub async fn accept_for<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        protocols: &[&[u8]],
        socket: S,
        until: Instant,
    ) -> io::Result<TlsStream<S>> {
        let mut server = Arc::clone(&self.credentials.load().server);
        if !protocols.is_empty() {
            Arc::make_mut(&mut server).alpn_protocols =
                protocols.iter().map(|it| it.to_vec()).collect();
        }
        let acceptor = TlsAcceptor::from(server);
        let handshake = match timeout_at(until, acceptor.accept(socket)).await {
            Ok(handshake) => handshake,
            Err(_) => Err(io::Error::new(io::ErrorKind::TimedOut, "the TLS handshake timed out")),
        };
        handshake.inspect_err(|_| self.metrics.tls_handshakes_failed.add(1))
    }

    /// Runs the client's handshake with the node at `address`.
    pub(crate) async fn connect(
        &self,
        address: &str,
        socket: TcpStream,
    ) -> io::Result<tokio_rustls::client::TlsStream<TcpStream>> {
        let client = self
            .credentials
            .load()
            .nodes
            .as_ref()
            .map(|nodes| Arc::clone(&nodes.client))
            .expect("nodes connect to each other");
        TlsConnector::from(client).connect(server_name(address)?, socket).await.map_err(explained)
    }

    /// Checks the certificate of a node that has connected to this one.
    pub(crate) fn check(&self, stream: &TlsStream<TcpStream>) -> Result<(), CertificateRefused> {
        match self.credentials.load().nodes.as_ref().and_then(|nodes| nodes.admission.as_ref()) {
            Some(admission) => admission.check(stream.get_ref().1.peer_certificates()),
            None => Ok(()),
        }
    }

    /// Reloads the files when they change, and on SIGHUP. Open connections are not affected.
    pub(crate) async fn keep_current(self: Arc<Tls>) {
        let mut hangup = signal(SignalKind::hangup()).ok();
        let mut used = self.contents().await;
        let mut last = used.clone();
        // A new certificate that is currently worse than the one in use. That changes when the new
        // one becomes valid, or the old one expires.
        let mut waiting = None;
        loop {
            let asked = tokio::select! {
                () = sleep(RELOAD_INTERVAL) => false,
                Some(()) = async { hangup.as_mut()?.recv().await } => true,
            };
            let now = self.contents().await;

            // Wait until the files are unchanged between two checks. The certificate may already be
            // new while the key is still the old one.
            let is_settled = now == last;
            last = now;
            if asked || (is_settled && last != used) {
                used.clone_from(&last);
                waiting = self.read_again();
            }

            if let Some(credentials) = waiting.take_if(|credentials: &mut Credentials| {
                credentials.may_replace(&self.credentials.load())
            }) {
                self.credentials.store(Arc::new(credentials));
                self.announce();
            }
        }
    }

    async fn contents(&self) -> Contents {
        let TlsConfig { certificate, key, ca, .. } = self.config.clone();
        let read = |path| std::fs::read(path).map_err(|error| error.to_string());
        let contents = tokio::task::spawn_blocking(move || {
            [certificate, key].into_iter().chain(ca).map(read).collect()
        })
        .await;
        contents.unwrap_or_else(|error| Err(error.to_string()))
    }

    /// Reloads the files, and logs an error if they cannot be used now.
    fn read_again(&self) -> Option<Credentials> {
        let credentials = read(&self.config, self.peers);
        let error = match &credentials {
            Ok(credentials) if credentials.may_replace(&self.credentials.load()) => None,
            Ok(credentials) => credentials
                .identity
                .lapse()
                .map(|lapse| credentials.identity.unusable(format_args!("it {lapse}"))),
            Err(error) => Some(error.clone()),
        };
        if let Some(error) = error {
            self.metrics.tls_reloads_failed.add(1);
            tracing::error!(%error, "the new certificate cannot be used; the old one stays in use");
        }
        credentials.ok()
    }

    /// Logs the certificate in use, updates its metrics, and warns if clients will refuse it.
    fn announce(&self) {
        let credentials = self.credentials.load();
        let file = self.config.certificate.display();
        let identity = &credentials.identity;
        let facts = identity.facts.as_ref();
        for (gauges, time) in [
            (&self.metrics.tls_valid_from, facts.map(|facts| facts.not_before)),
            (&self.metrics.tls_valid_until, facts.map(|facts| facts.not_after)),
            (&self.metrics.tls_chain_valid_until, identity.chain_expiry()),
        ] {
            let since_epoch = time.and_then(|time| time.duration_since(UNIX_EPOCH).ok());
            gauges[self.peers as usize].set(since_epoch.map_or(0, |time| time.as_secs()));
        }

        tracing::info!(
            %file,
            valid_until = identity.valid_until(),
            to = self.peers.name(),
            "loaded TLS certificate"
        );
        if let Some(lapse) = identity.lapse() {
            tracing::warn!(%file, "clients refuse the certificate: it {lapse}; {}", lapse.remedy());
        }

        if identity.facts.as_ref().is_some_and(|facts| !facts.has_names) {
            tracing::warn!(
                %file,
                "most clients refuse the certificate: it has no alternative names \
                 (subjectAltName), and they do not read its common name (CN); have one signed \
                 with such names, or make one with `qwer-q cert`"
            );
        }
    }
}

/// Whether the peer uses TLS. It peeks at the first byte, which must arrive before `until`.
pub async fn is_spoken(socket: &TcpStream, until: Instant) -> io::Result<bool> {
    let mut first = [0];
    match timeout_at(until, socket.peek(&mut first)).await {
        Ok(Ok(0)) => Err(io::ErrorKind::UnexpectedEof.into()),
        Ok(Ok(_)) => Ok(first[0] == HANDSHAKE),
        Ok(Err(error)) => Err(error),
        Err(_) => Err(io::Error::new(io::ErrorKind::TimedOut, "the client sent no data")),
    }
}

/// Returns whether a node uses TLS. A plain frame may begin with the same byte, but its third byte
/// is 0, because HELLO is short. In TLS, that byte is part of the version.
pub(crate) async fn is_spoken_by_node(socket: &TcpStream, until: Instant) -> io::Result<bool> {
    /// The other bytes come with the first one, or soon after it.
    const SOON: Duration = Duration::from_millis(1);
    let mut first = [0; 3];
    let peeked = async {
        loop {
            match socket.peek(&mut first).await? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                3 => return Ok(first[0] == HANDSHAKE && first[2] != 0),
                _ => sleep(SOON).await,
            }
        }
    };
    timeout_at(until, peeked).await?
}

fn read(config: &TlsConfig, peers: Peers) -> Result<Credentials, FileError> {
    let identity = Identity::read(&config.certificate, &config.key)?;
    if peers == Peers::Clients {
        return Ok(Credentials { server: identity.server(false)?, nodes: None, identity });
    }
    let trust = config.ca.as_deref().map_or_else(Trust::system, Trust::file)?;
    let admission = config.ca.is_some().then(|| trust.admission()).transpose()?;

    // All nodes should trust the same CA, so check this node's own certificate now, before the
    // cluster would refuse it.
    let own = trust.check_own(&identity).and_then(|()| match &admission {
        Some(admission) if identity.lapse().is_none() => admission.check(Some(identity.chain())),
        _ => Ok(()),
    });
    own.map_err(|refused| {
        identity.unusable(format_args!("other nodes would refuse it: {refused}"))
    })?;
    let nodes = Nodes { client: trust.client(Some(&identity))?, admission };
    Ok(Credentials { server: identity.server(config.ca.is_some())?, nodes: Some(nodes), identity })
}
