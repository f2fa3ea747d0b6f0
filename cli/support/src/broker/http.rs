//! One GET from a broker's HTTP port by hand, for `health` and `bench`.
//!
//! No HTTP library and no token: what is asked for here is always open. So any certificate will do
//! where the broker speaks TLS: nothing secret is said, and whoever is asked about a broker may
//! just as well run it.

use std::io::{Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;

use qwerq_proto::ErrorCode;
use qwerq_tls::{Trust, server_name};
use rustls::{ClientConnection, StreamOwned};

/// How long to wait for a connection, and for the answer.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Bytes of the answer that are read at most.
const ANSWER_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// The status and body of an HTTP answer.
#[derive(Debug, PartialEq, Eq)]
pub struct Answer {
    pub status: u16,
    pub body: String,
}

/// GETs `path` from `address`, which is `host:port`; with `https://` in front of it, or when the
/// broker asks for it, by TLS.
pub fn get(address: &str, path: &str) -> Result<Answer, String> {
    let bare = address.strip_prefix("https://").unwrap_or(address);
    if bare.len() == address.len() {
        let answer =
            exchange(connect(address)?, address, path).map_err(|error| error.to_string())?;
        if !(answer.status == 400 && answer.body.contains(ErrorCode::TlsRequired.name())) {
            return Ok(answer);
        }
    }
    let stream = encrypted(connect(bare)?, bare).map_err(|error| error.to_string())?;
    exchange(stream, bare, path).map_err(|error| error.to_string())
}

fn encrypted(
    stream: TcpStream,
    address: &str,
) -> Result<impl Read + Write, Box<dyn std::error::Error>> {
    let connection = ClientConnection::new(Trust::anybody()?, server_name(address)?)?;
    Ok(StreamOwned::new(connection, stream))
}

fn connect(address: &str) -> Result<TcpStream, String> {
    let candidates = address.to_socket_addrs().map_err(|error| error.to_string())?;
    let mut last = "the name has no address".to_owned();
    for candidate in candidates {
        match TcpStream::connect_timeout(&candidate, REQUEST_TIMEOUT) {
            Ok(stream) => {
                let limited = stream
                    .set_read_timeout(Some(REQUEST_TIMEOUT))
                    .and_then(|()| stream.set_write_timeout(Some(REQUEST_TIMEOUT)));
                return limited.map(|()| stream).map_err(|error| error.to_string());
            }
            Err(error) => last = error.to_string(),
        }
    }
    Err(last)
}

fn exchange(mut stream: impl Read + Write, address: &str, path: &str) -> std::io::Result<Answer> {
    let request = format!("GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes())?;
    let mut bytes = Vec::new();
    stream.take(ANSWER_BYTES_MAX).read_to_end(&mut bytes)?;
    parse(&String::from_utf8_lossy(&bytes))
        .ok_or_else(|| std::io::Error::other("the answer is not HTTP"))
}

fn parse(text: &str) -> Option<Answer> {
    let (head, body) = text.split_once("\r\n\r\n")?;
    let status = head.strip_prefix("HTTP/1.")?.split(' ').nth(1)?;
    Some(Answer { status: status.parse().ok()?, body: body.to_owned() })
}
