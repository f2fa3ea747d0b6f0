//! A blocking gRPC client for the scenario `grpc`, which sends one prepared request many times.

use std::io;

use bytes::Bytes;
use h2::client::{ResponseFuture, SendRequest};
use http::Uri;
use tokio::net::TcpStream;
use tokio::runtime::{Builder, Runtime};

/// The receive window of a connection, as large as that of gRPC's own clients. With the default,
/// `h2` takes the small replies of 200 calls at once for an attack, and disconnects.
const WINDOW_BYTES: u32 = 1 << 20;

/// A unary call.
#[derive(Clone)]
pub(crate) struct Call {
    uri: Uri,
    body: Bytes,
}

impl Call {
    /// Prepares a call of the method at `path` with an encoded message.
    pub(crate) fn new(path: &str, message: &[u8]) -> Call {
        let length = u32::try_from(message.len()).expect("the message is small").to_be_bytes();
        Call {
            uri: format!("http://localhost{path}").parse().expect("the path is valid"),
            body: [&[0][..], &length, message].concat().into(),
        }
    }
}

/// One connection, which carries all calls as a stub's channel does.
pub(crate) struct GrpcClient {
    runtime: Runtime,
    sender: SendRequest<Bytes>,
}

impl GrpcClient {
    pub(crate) fn connect(address: &str) -> io::Result<GrpcClient> {
        let runtime = Builder::new_current_thread().enable_io().build()?;
        let sender = runtime.block_on(async {
            let socket = TcpStream::connect(address).await?;
            socket.set_nodelay(true)?;
            let mut settings = h2::client::Builder::new();
            settings.initial_connection_window_size(WINDOW_BYTES);
            let (sender, connection) =
                settings.handshake(socket).await.map_err(io::Error::other)?;
            tokio::spawn(connection);
            io::Result::Ok(sender)
        })?;
        Ok(GrpcClient { runtime, sender })
    }

    /// Makes `count` calls at once, and waits for their replies.
    pub(crate) fn call(&self, call: &Call, count: usize) -> io::Result<()> {
        self.runtime.block_on(async {
            let mut responses = Vec::with_capacity(count);
            for _ in 0..count {
                responses.push(self.start(call).await.map_err(io::Error::other)?);
            }
            for response in responses {
                finish(response).await?;
            }
            Ok(())
        })
    }

    async fn start(&self, call: &Call) -> Result<ResponseFuture, h2::Error> {
        let head = http::Request::post(call.uri.clone()).header("content-type", "application/grpc");
        let head = head.header("te", "trailers").body(()).expect("the headers are valid");
        let (response, mut body) = self.sender.clone().ready().await?.send_request(head, false)?;
        body.send_data(call.body.clone(), true)?;
        Ok(response)
    }
}

async fn finish(response: ResponseFuture) -> io::Result<()> {
    let (head, mut body) = response.await.map_err(io::Error::other)?.into_parts();
    if let Some(message) = head.headers.get("grpc-message") {
        return Err(io::Error::other(String::from_utf8_lossy(message.as_bytes())));
    }
    while let Some(part) = body.data().await {
        let bytes = part.map_err(io::Error::other)?.len();
        body.flow_control().release_capacity(bytes).map_err(io::Error::other)?;
    }
    Ok(())
}
