//! A blocking GET request to a broker's HTTP port, for `health` and `bench`.
//!
//! Only public endpoints are requested and no token is sent, so the broker's TLS certificate is not
//! verified.

use std::error::Error;
use std::net::ToSocketAddrs;
use std::time::Duration;
use std::{io, panic, thread};

use bytes::Bytes;
use http_body_util::{BodyExt, Empty};
use hyper::Request;
use hyper::client::conn::http1;
use hyper::header::{CONNECTION, HOST};
use hyper_util::rt::TokioIo;
use qwerq_proto::ErrorCode;
use qwerq_tls::{Trust, server_name};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

/// The timeout for each step: connecting, the TLS handshake, the headers, and each body chunk.
const STEP_TIMEOUT: Duration = Duration::from_secs(5);

/// Longer response bodies are truncated.
const BODY_BYTES_MAX: usize = 4 * 1024 * 1024;

/// The status and body of an HTTP response.
#[derive(Debug, PartialEq, Eq)]
pub struct Answer {
    pub status: u16,
    pub body: String,
}

/// Requests `path` from `address`, which is `host:port`. Uses TLS if the address starts with
/// `https://` or the broker requires it.
pub fn get(address: &str, path: &str) -> Result<Answer, String> {
    let run = || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(fetch(address, path))
    };

    // The calling thread may already be in a runtime, and runtimes cannot be nested.
    thread::scope(|scope| scope.spawn(|| run().map_err(|error| describe(&*error))).join())
        .unwrap_or_else(|payload| panic::resume_unwind(payload))
}

async fn fetch(address: &str, path: &str) -> Result<Answer, Box<dyn Error>> {
    let host = address.strip_prefix("https://").unwrap_or(address);
    if host == address {
        let answer = exchange(connect(host).await?, host, path).await?;
        let needs_tls = answer.status == 400 && answer.body.contains(ErrorCode::TlsRequired.name());
        if !needs_tls {
            return Ok(answer);
        }
    }

    let stream = connect(host).await?;
    let handshake = TlsConnector::from(Trust::anybody()?).connect(server_name(host)?, stream);
    exchange(with_timeout(handshake).await??, host, path).await
}

/// Tries each address of `host` in turn, with a separate timeout for each.
async fn connect(host: &str) -> io::Result<TcpStream> {
    let mut last_error = io::Error::other("the host name resolves to no address");
    for address in host.to_socket_addrs()? {
        match with_timeout(TcpStream::connect(address)).await.flatten() {
            Ok(stream) => return Ok(stream),
            Err(error) => last_error = error,
        }
    }
    Err(last_error)
}

async fn exchange(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    host: &str,
    path: &str,
) -> Result<Answer, Box<dyn Error>> {
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection);

    let request = Request::get(path)
        .header(HOST, host)
        .header(CONNECTION, "close")
        .body(Empty::<Bytes>::new())?;
    let mut response = with_timeout(sender.send_request(request)).await??;

    let mut body = Vec::new();
    while body.len() < BODY_BYTES_MAX
        && let Some(frame) = with_timeout(response.frame()).await?
    {
        body.extend_from_slice(&frame?.into_data().unwrap_or_default());
    }
    body.truncate(BODY_BYTES_MAX);
    Ok(Answer { status: response.status().as_u16(), body: String::from_utf8_lossy(&body).into() })
}

async fn with_timeout<T>(step: impl Future<Output = T>) -> io::Result<T> {
    Ok(tokio::time::timeout(STEP_TIMEOUT, step).await?)
}

/// Formats an error with its causes, which hyper's own messages omit.
fn describe(error: &dyn Error) -> String {
    match error.source() {
        Some(cause) => format!("{error}: {}", describe(cause)),
        None => error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Write};
    use std::net::TcpListener;

    use super::*;

    /// Calls `get` on a server that sends `response`.
    fn get_response(response: &str) -> Result<Answer, String> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        thread::scope(|scope| {
            scope.spawn(|| {
                let (mut stream, _) = listener.accept().unwrap();
                BufReader::new(&stream).lines().map(Result::unwrap).find(String::is_empty);
                stream.write_all(response.as_bytes()).unwrap();
            });
            get(&listener.local_addr().unwrap().to_string(), "/readyz")
        })
    }

    #[tokio::test]
    async fn a_chunked_response_is_read_from_inside_a_runtime() {
        let response =
            "HTTP/1.1 503 Busy\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nno\r\n0\r\n\r\n";
        assert_eq!(get_response(response), Ok(Answer { status: 503, body: "no".to_owned() }));
    }

    #[test]
    fn a_long_body_is_truncated() {
        let response = format!("HTTP/1.1 200 OK\r\n\r\n{}", "a".repeat(BODY_BYTES_MAX + 1));
        assert_eq!(get_response(&response).unwrap().body.len(), BODY_BYTES_MAX);
    }

    #[test]
    fn another_protocol_is_an_error() {
        let error = get_response("SSH-2.0\r\n").unwrap_err();
        assert!(error.contains("HTTP"), "{error}");
    }
}
