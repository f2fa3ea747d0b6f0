//! Pluggable transports. TCP is the default, but any async byte stream works.

use std::fmt;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

use crate::transport::socket::Socket;

/// A connected byte stream.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

type Dialing = Pin<Box<dyn Future<Output = io::Result<Box<dyn Stream>>> + Send>>;

/// Opens a byte stream to an address.
#[derive(Clone)]
pub struct Dial(Arc<dyn Fn(String) -> Dialing + Send + Sync>);

impl Dial {
    /// Opens streams by calling `open` with the address.
    pub fn new<F, Fut, S>(open: F) -> Dial
    where
        F: Fn(String) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = io::Result<S>> + Send + 'static,
        S: Stream + 'static,
    {
        Dial(Arc::new(move |address| {
            let opening = open(address);
            Box::pin(async move { Ok(Box::new(opening.await?) as Box<dyn Stream>) })
        }))
    }

    /// Returns the default dialer, which connects to `host:port` over TCP with `TCP_NODELAY`.
    #[must_use]
    pub fn tcp() -> Dial {
        Dial::new(|address: String| async move {
            // The name is not looked up, because that would send the password to a name server.
            if address.contains(['@', '?']) {
                let text = "an address may contain no user, password or query; write HOST:PORT \
                    and set the token in QWERQ_AUTH_TOKEN";
                return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
            }
            let stream = TcpStream::connect(address).await?;
            stream.set_nodelay(true)?;
            Ok(Socket::Driven(stream))
        })
    }

    /// Opens a stream to that address.
    ///
    /// # Errors
    /// Returns the transport's I/O error.
    pub async fn open(&self, address: &str) -> io::Result<Box<dyn Stream>> {
        (self.0)(address.to_owned()).await
    }
}

impl fmt::Debug for Dial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Dial")
    }
}
