//! TLS on the streams that a [`Dial`](crate::Dial) has opened. What is trusted, and the words for
//! what is not, are the crate `qwerq-tls`'s.

use std::io;
use std::path::PathBuf;

use crate::dial::Stream;

/// Names the file with the authorities that are trusted, unless the program names one.
#[cfg(feature = "tls")]
const CA_SETTING: &str = "QWERQ_TLS_CA";

/// Whom to trust. The files are read at each connect, so a renewed one needs no new client.
#[derive(Debug, Clone, Default)]
pub(crate) struct Tls {
    /// PEM; none: what the variable names, or else the authorities of the system.
    pub(crate) ca: Option<PathBuf>,
    /// The name that the broker's certificate must have; none: that of the address.
    pub(crate) server_name: Option<String>,
}

#[cfg(feature = "tls")]
impl Tls {
    /// Shakes hands with whoever answers at `address`.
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
    /// Says what is missing.
    pub(crate) async fn over(&self, _: &str, _: Box<dyn Stream>) -> io::Result<Box<dyn Stream>> {
        let text =
            "this program speaks no TLS: it was built without the feature `tls` of the crate qwerq";
        Err(io::Error::new(io::ErrorKind::Unsupported, text))
    }
}

/// Whether another attempt would fail in the same way: a certificate or a file is not as it should
/// be.
pub(crate) fn is_final(error: &io::Error) -> bool {
    #[cfg(feature = "tls")]
    if let Some(cause) = error.get_ref() {
        return cause.is::<qwerq_tls::CertificateRefused>() || cause.is::<qwerq_tls::FileError>();
    }
    error.kind() == io::ErrorKind::Unsupported
}
