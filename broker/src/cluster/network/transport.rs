//! TLS between nodes, or plain TCP while a cluster migrates to TLS. A node that connects in the
//! wrong way gets the reason.

use std::future::Future;
use std::io;
use std::net::SocketAddr;

use tokio::net::TcpStream;
use tokio::time::Instant;
use tokio_rustls::TlsStream;
use tokio_util::either::Either;

use super::frames::Wire;
use super::handshake::{Hello, Refused};
use super::identity::Identity;
use crate::limits::HELLO_TIMEOUT;
use crate::tls::is_spoken_by_node;

/// The transport for frames: plain TCP or TLS.
pub(super) type Stream = Either<TcpStream, Box<TlsStream<TcpStream>>>;

/// The refusal for a node that does not use TLS where it must.
const WITHOUT_TLS: &str = "this node accepts only TLS; start the other one with --tls-cert, or \
    all nodes with --tls optional until each has a certificate";

impl Wire {
    /// Connects to node `to` by `connect`. While TLS is optional, it falls back to plain TCP.
    pub(super) async fn to<C>(
        identity: &Identity,
        to: u64,
        address: &str,
        connect: impl Fn() -> C,
    ) -> io::Result<Wire>
    where
        C: Future<Output = io::Result<TcpStream>>,
    {
        let stream = with_nodelay(connect().await?);
        let Some(tls) = &identity.tls else { return Ok(Wire::new(Either::Left(stream))) };
        match tls.connect(address, stream).await {
            Ok(stream) => Ok(Wire::new(Either::Right(Box::new(stream.into())))),
            Err(error) if tls.is_optional() && has_closed(&error) => {
                Ok(Wire::new(Either::Left(with_nodelay(connect().await?))))
            }
            Err(error) => {
                if identity.log_throttle.allows(&format!("no TLS with {to}: {error}")) {
                    tracing::warn!(node = to, address, "TLS with another node failed: {error}");
                }
                Err(error)
            }
        }
    }

    /// Accepts a connection from another node, and reads its HELLO.
    pub(crate) async fn from(
        identity: &Identity,
        stream: TcpStream,
        peer: SocketAddr,
    ) -> io::Result<(Wire, Hello)> {
        let stream = with_nodelay(stream);
        let until = Instant::now() + HELLO_TIMEOUT;
        let speaks_tls = is_spoken_by_node(&stream, until).await?;
        let (stream, refused) = match &identity.tls {
            Some(tls) if speaks_tls => {
                let stream = tls
                    .accept(stream, until)
                    .await
                    .map_err(qwerq_tls::explained)
                    .inspect_err(|error| {
                        // A node that connects may give up at any time.
                        if !has_closed(error)
                            && identity
                                .log_throttle
                                .allows(&format!("no TLS from {}: {error}", peer.ip()))
                        {
                            tracing::warn!(%peer, "TLS failed with a client that connected to the \
                            port for nodes: {error}");
                        }
                    })?;
                let refused = tls.check(&stream).err().map(|refused| refused.to_string());
                (Either::Right(Box::new(stream.into())), refused)
            }
            Some(tls) if !tls.is_optional() => (Either::Left(stream), Some(WITHOUT_TLS.to_owned())),
            None if speaks_tls => {
                if identity.log_throttle.allows(&format!("TLS from {}", peer.ip())) {
                    tracing::info!(%peer, "another node uses TLS, and this one has no --tls-cert; \
                        the other node may continue without TLS");
                }
                return Err(io::Error::new(io::ErrorKind::Unsupported, "the peer uses TLS"));
            }
            _ => (Either::Left(stream), None),
        };
        let mut wire = Wire::new(stream);
        let hello = Hello::read(&mut wire).await?;
        if let Some(reason) = refused {
            identity.refuse(&hello, peer, &Refused::because(reason.as_str()), &mut wire).await?;
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, reason));
        }
        Ok((wire, hello))
    }
}

/// Sets `TCP_NODELAY`. Each side writes whole frames anyway.
fn with_nodelay(stream: TcpStream) -> TcpStream {
    if let Err(error) = stream.set_nodelay(true) {
        tracing::debug!(%error, "TCP_NODELAY is not available");
    }
    stream
}

/// Whether the peer closed the connection during the handshake, as a node without TLS does.
fn has_closed(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe
    )
}
