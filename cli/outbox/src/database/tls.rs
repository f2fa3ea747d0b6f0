//! TLS for PostgreSQL connections: the checks of each `sslmode`, and the stream for the driver.
//! `qwerq-tls` reads and verifies the certificates.

use std::fmt::Display;
use std::io;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll};

use qwerq_cli_support::failure::Failure;
use qwerq_tls::{Identity, Trust};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_postgres::tls::{ChannelBinding, TlsConnect, TlsStream};
use tokio_rustls::TlsConnector;

use super::url::Server;
use super::{Problem, Socket};

/// The values of `sslmode`, from weakest to strongest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Mode {
    Disable,
    Allow,
    Prefer,
    Require,
    VerifyCa,
    VerifyFull,
}

/// The paths of a client certificate and its key.
#[derive(Debug, Clone)]
pub(super) struct IdentityFiles {
    pub(super) certificate: PathBuf,
    pub(super) key: PathBuf,
    /// Whether the files were found in `~/.postgresql`. Those may be meant for another database.
    pub(super) is_default: bool,
}

/// The TLS parameters of the URL.
#[derive(Debug)]
pub(super) struct TlsSettings {
    pub(super) mode: Mode,
    /// The CA file, or `None` to trust the system's CAs.
    pub(super) authorities: Option<PathBuf>,
    /// The client's own certificate and key.
    pub(super) identity: Option<IdentityFiles>,
    /// Whether the login requires channel binding.
    pub(super) binds_channel: bool,
}

/// The TLS configuration for one server.
#[derive(Clone)]
pub(super) struct Encryption {
    config: Arc<ClientConfig>,
    host: String,
    /// Set when the server has agreed to TLS.
    has_started: Arc<AtomicBool>,
}

impl Encryption {
    /// Builds the configuration. `trust` verifies the server, including its host name if the mode
    /// is `verify-full`. Without it, any certificate is accepted.
    pub(super) fn new(
        settings: &TlsSettings,
        server: &Server,
        trust: Option<&Trust>,
        identity: Option<&Identity>,
    ) -> Result<Encryption, Problem> {
        let config = match trust {
            Some(trust) if settings.mode == Mode::VerifyFull => {
                trust.client(identity).map_err(unusable)?
            }
            Some(trust) => trust.client_of_any_name(identity).map_err(unusable)?,
            None => Trust::any_certificate(identity, settings.binds_channel).map_err(unusable)?,
        };
        Ok(Encryption { config, host: server.host.clone(), has_started: Arc::default() })
    }

    /// Whether a handshake has begun. With `sslmode=prefer`, the driver continues in plain text if
    /// the server declines TLS, and does not report it.
    pub(super) fn has_started(&self) -> bool {
        self.has_started.load(Relaxed)
    }
}

/// Loads the system's CA certificates.
pub(super) fn system_trust() -> Result<Trust, Problem> {
    Trust::system().map_err(|_| {
        let failure = Failure::usage(
            "this system has no CA certificates to verify the database's certificate",
        );
        Problem::permanent(
            failure.next_step("add sslrootcert=FILE with the CA certificate to the URL"),
        )
    })
}

/// Returns the error for a certificate or key file that cannot be used.
pub(super) fn unusable(why: impl Display) -> Problem {
    let failure = Failure::usage(why.to_string());
    Problem::permanent(failure.next_step("check sslrootcert, sslcert and sslkey of the URL"))
}

impl TlsConnect<Box<dyn Socket>> for Encryption {
    type Stream = Encrypted;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Encrypted>> + Send>>;

    fn connect(self, socket: Box<dyn Socket>) -> Self::Future {
        self.has_started.store(true, Relaxed);
        Box::pin(async move {
            let name: ServerName<'static> = qwerq_tls::server_name(&format!("{}:0", self.host))?;
            TlsConnector::from(self.config)
                .connect(name, socket)
                .await
                .map(Encrypted)
                .map_err(qwerq_tls::explained)
        })
    }
}

/// A socket after the handshake.
pub(super) struct Encrypted(tokio_rustls::client::TlsStream<Box<dyn Socket>>);

impl TlsStream for Encrypted {
    fn channel_binding(&self) -> ChannelBinding {
        let certificate = self.0.get_ref().1.peer_certificates().and_then(|chain| chain.first());
        certificate
            .and_then(qwerq_tls::end_point_hash)
            .map_or_else(ChannelBinding::none, ChannelBinding::tls_server_end_point)
    }
}

impl AsyncRead for Encrypted {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(context, buffer)
    }
}

impl AsyncWrite for Encrypted {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }
}
