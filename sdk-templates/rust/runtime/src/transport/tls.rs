//! TLS over the streams opened by a [`Dial`](crate::Dial). The `qwerq-tls` crate provides trust
//! stores and certificate error messages.

use std::io;
use std::path::PathBuf;

use crate::transport::dial::Stream;

/// The environment variable that names the default CA file.
#[cfg(feature = "tls")]
const CA_SETTING: &str = "QWERQ_TLS_CA";

/// TLS settings. Files are read on each connect, so renewed certificates need no new client.
#[derive(Debug, Clone, Default)]
pub(crate) struct Tls {
    /// The PEM file of trusted CAs. Defaults to `QWERQ_TLS_CA`, then to the system's CAs.
    pub(crate) ca: Option<PathBuf>,
    /// The name expected in the broker's certificate. Defaults to the address's host.
    pub(crate) server_name: Option<String>,
}

#[cfg(feature = "tls")]
impl Tls {
    /// Performs the TLS handshake with `address`.
    pub(crate) async fn over(
        &self,
        address: &str,
        stream: Box<dyn Stream>,
    ) -> io::Result<Box<dyn Stream>> {
        use qwerq_tls::{Trust, explained, server_name};
        let ca = self.ca.clone().or_else(|| {
            std::env::var_os(CA_SETTING).filter(|file| !file.is_empty()).map(PathBuf::from)
        });
        let trust = ca.map_or_else(Trust::system, |file| Trust::file(&file));
        let trust = trust.map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))?;
        let name = match &self.server_name {
            Some(name) => server_name(name)?,
            None => server_name(address)?,
        };
        let connector =
            tokio_rustls::TlsConnector::from(trust.client(None).map_err(io::Error::other)?);
        let stream = connector.connect(name, stream).await.map_err(explained)?;
        Ok(Box::new(stream))
    }
}

#[cfg(not(feature = "tls"))]
impl Tls {
    /// Always fails, because the `tls` feature is disabled.
    pub(crate) async fn over(&self, _: &str, _: Box<dyn Stream>) -> io::Result<Box<dyn Stream>> {
        let text = "TLS is not available: this program was built without the `tls` feature of the \
            qwerq crate";
        Err(io::Error::new(io::ErrorKind::Unsupported, text))
    }
}

/// Returns whether the error is permanent, such as an invalid certificate or CA file.
pub(crate) fn is_final(error: &io::Error) -> bool {
    #[cfg(feature = "tls")]
    if let Some(cause) = error.get_ref() {
        return cause.is::<qwerq_tls::CertificateRefused>() || cause.is::<qwerq_tls::FileError>();
    }
    error.kind() == io::ErrorKind::Unsupported
}
