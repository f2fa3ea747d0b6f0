//! TLS to PostgreSQL: what each `sslmode` checks, and the stream that the driver gets. `qwerq-tls`
//! reads and verifies the certificates.

use std::io;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use qwerq_cli_support::failure::Failure;
use qwerq_tls::{FileError, Identity, Trust};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_postgres::tls::{ChannelBinding, TlsConnect, TlsStream};
use tokio_rustls::TlsConnector;

use super::url::Server;
use super::{Problem, Socket};

/// `sslmode`, the weakest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Mode {
    Disable,
    Allow,
    Prefer,
    Require,
    VerifyCa,
    VerifyFull,
}

/// The paths of a certificate and its key.
pub(super) type IdentityFiles = (PathBuf, PathBuf);

/// The TLS parameters of the URL.
#[derive(Debug)]
pub(super) struct TlsSettings {
    pub(super) mode: Mode,
    /// The trusted authorities. `None`: those of the system.
    pub(super) authorities: Option<PathBuf>,
    /// The client's own certificate and key.
    pub(super) identity: Option<IdentityFiles>,
    /// The login must be bound to the connection.
    pub(super) binds_channel: bool,
}

/// How one server is spoken to.
#[derive(Clone)]
pub(super) struct Encryption {
    config: Arc<ClientConfig>,
    host: String,
}

impl Encryption {
    /// Reads the files each time, so that a new connection uses renewed ones.
    pub(super) fn new(
        settings: &TlsSettings,
        mode: Mode,
        server: &Server,
    ) -> Result<Encryption, Problem> {
        let unusable = |why: String| {
            Problem::lasting(
                Failure::usage(why).next_step("check sslrootcert, sslcert and sslkey of the URL"),
            )
        };
        let of_file = |error: FileError| unusable(error.to_string());
        let files = settings.identity.as_ref().filter(|_| mode != Mode::Disable);
        let identity = files
            .map(|(certificate, key)| Identity::read(certificate, key))
            .transpose()
            .map_err(of_file)?;
        let trust = || match &settings.authorities {
            Some(file) => Trust::file(file).map_err(of_file),
            None => Trust::system().map_err(|_| {
                let failure = Failure::usage(
                    "this system has no CA certificates to verify the database's certificate",
                );
                Problem::lasting(
                    failure.next_step("add sslrootcert=FILE with the CA certificate to the URL"),
                )
            }),
        };
        let config = match mode {
            Mode::VerifyFull => trust()?.client(identity.as_ref()).map_err(of_file)?,
            Mode::VerifyCa => trust()?.client_of_any_name(identity.as_ref()).map_err(of_file)?,
            Mode::Allow | Mode::Prefer if settings.authorities.is_some() => {
                trust()?.client_of_any_name(identity.as_ref()).map_err(of_file)?
            }
            Mode::Disable | Mode::Allow | Mode::Prefer | Mode::Require => {
                Trust::any_certificate(identity.as_ref(), settings.binds_channel)
                    .map_err(|error| unusable(error.to_string()))?
            }
        };
        Ok(Encryption { config, host: server.host.clone() })
    }
}

impl TlsConnect<Box<dyn Socket>> for Encryption {
    type Stream = Encrypted;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Encrypted>> + Send>>;

    fn connect(self, socket: Box<dyn Socket>) -> Self::Future {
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
