//! A minimal HTTP client that reads whole responses. Each request has a connection of its own,
//! unless it is sent through a [`Connection`].

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

use serde_json::Value;

use super::certificates::Certificates;
use super::patience::{TimeoutReader, connect};

/// An HTTP response.
#[derive(Debug)]
pub struct Answer {
    pub status: u16,
    head: String,
    pub body: Vec<u8>,
}

/// Sends a request and reads the whole response. Host and Content-Length are added automatically.
pub fn ask(
    address: SocketAddr,
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
    body: &[u8],
) -> Answer {
    ask_on(connect_with_timeout(address), address, method, path, headers, body)
}

/// Like [`ask`], over TLS.
pub fn ask_by_tls(
    trusted: &Certificates,
    address: SocketAddr,
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
    body: &[u8],
) -> Answer {
    ask_on(trusted.wrap_tls(connect_with_timeout(address)), address, method, path, headers, body)
}

/// A connection that stays open between requests.
pub struct Connection {
    stream: TimeoutReader<TcpStream>,
    address: SocketAddr,
    local_address: SocketAddr,
}

impl Connection {
    pub fn open(address: SocketAddr) -> Connection {
        let stream = connect(address);
        let local_address = stream.local_addr().expect("an address");
        let stream = TimeoutReader::new("a request over HTTP is answered", stream);
        Connection { stream, address, local_address }
    }

    /// The client's address, as the broker sees it.
    pub fn local_address(&self) -> SocketAddr {
        self.local_address
    }

    /// Like [`ask`]. The response must have a Content-Length.
    pub fn ask(
        &mut self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> Answer {
        self.send(method, path, headers, body);
        self.receive()
    }

    /// Sends a request without waiting for its response.
    pub fn send(&mut self, method: &str, path: &str, headers: &[(&str, &str)], body: &[u8]) {
        let head = head_of(self.address, method, path, headers, body);
        self.stream.write_all(&[head.as_bytes(), body].concat()).expect("the connection is open");
    }

    /// Reads the next response.
    pub fn receive(&mut self) -> Answer {
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            let mut byte = [0];
            self.stream.read_exact(&mut byte).expect("the response has a head");
            head.extend(byte);
        }

        let head = String::from_utf8(head).expect("a head is text");
        let mut answer = Answer { status: status_in(&head), head, body: Vec::new() };
        let length = answer.header("content-length").and_then(|length| length.parse().ok());
        answer.body.resize(length.expect("the response has a length"), 0);
        self.stream.read_exact(&mut answer.body).expect("the body is complete");
        answer
    }
}

fn connect_with_timeout(address: SocketAddr) -> TimeoutReader<TcpStream> {
    TimeoutReader::new("a request over HTTP is answered", connect(address))
}

fn head_of(
    address: SocketAddr,
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
    body: &[u8],
) -> String {
    let mut head = format!("{method} {path} HTTP/1.1\r\n");
    if !headers.iter().any(|(name, _)| name.eq_ignore_ascii_case("host")) {
        head.push_str(&format!("Host: localhost:{}\r\n", address.port()));
    }
    for (name, value) in headers {
        head.push_str(&format!("{name}: {value}\r\n"));
    }

    if !body.is_empty() || !matches!(method, "GET" | "HEAD" | "DELETE" | "OPTIONS") {
        head.push_str(&format!("Content-Length: {}\r\n", body.len()));
    }
    head + "\r\n"
}

fn status_in(head: &str) -> u16 {
    head.split(' ').nth(1).expect("a status line").parse().expect("a number")
}

fn ask_on(
    mut stream: impl Read + Write,
    address: SocketAddr,
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
    body: &[u8],
) -> Answer {
    let headers = [&[("Connection", "close")], headers].concat();
    let head = head_of(address, method, path, &headers, body);
    // The broker may refuse the request and close before it has read everything. The response has
    // the reason.
    let _ = stream.write_all(head.as_bytes()).and_then(|()| stream.write_all(body));
    let mut bytes = Vec::new();
    let _ = stream.read_to_end(&mut bytes);
    let end = bytes
        .windows(4)
        .position(|window| window == b"\r\n\r\n")
        .unwrap_or_else(|| panic!("{method} {path}: {bytes:?} has a head"));
    let head = String::from_utf8(bytes[..end].to_vec()).expect("a head is text");
    let status = status_in(&head);
    let body = bytes.split_off(end + 4);
    let chunked = head.to_ascii_lowercase().contains("transfer-encoding: chunked");
    let may_stream = matches!(path, "/api/v1/backup" | "/api/v1/asyncapi.json")
        || (method == "GET" && path.contains("/messages?"));
    assert!(!chunked || may_stream, "{method} {path}: answers are sent whole");
    Answer { status, head, body: if chunked { joined(&body) } else { body } }
}

/// Decodes a chunked body, which must be complete.
fn joined(mut chunks: &[u8]) -> Vec<u8> {
    let mut data = Vec::new();
    loop {
        let line =
            chunks.windows(2).position(|window| window == b"\r\n").expect("the body is not cut");
        let length = usize::from_str_radix(&String::from_utf8_lossy(&chunks[..line]), 16)
            .expect("the length of a chunk");
        if length == 0 {
            return data;
        }
        data.extend_from_slice(&chunks[line + 2..][..length]);
        chunks = &chunks[line + length + 4..];
    }
}

impl Answer {
    /// A header's value.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.head.lines().skip(1).find_map(|line| {
            let (known, value) = line.split_once(':')?;
            known.eq_ignore_ascii_case(name).then(|| value.trim())
        })
    }

    /// The body as text.
    pub fn text(&self) -> &str {
        std::str::from_utf8(&self.body).expect("the body is text")
    }

    /// The body as JSON.
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body)
            .unwrap_or_else(|_| panic!("{} {:?} is no JSON", self.head, self.text()))
    }

    /// Asserts a 200 response with JSON, and returns the body.
    pub fn ok(&self) -> Value {
        assert_eq!(self.status, 200, "{}", self.text());
        assert_eq!(self.header("content-type"), Some("application/json"));
        self.json()
    }

    /// Asserts a problem response with this status and code, and returns the body.
    pub fn problem(&self, status: u16, code: &str) -> Value {
        assert_eq!(self.status, status, "{}", self.text());
        assert_eq!(self.header("content-type"), Some("application/problem+json"));
        let problem = self.json();
        assert_eq!(
            (&problem["code"], &problem["status"]),
            (&Value::from(code), &Value::from(status)),
            "{problem}"
        );
        let page = problem["type"]
            .as_str()
            .and_then(|link| link.strip_prefix("https://github.com/jonas/qwer-q/blob/main/"));
        let page = page.unwrap_or_else(|| panic!("{problem} links to a page of ours"));
        assert!(crate::root().join(page).is_file(), "{page} exists");
        assert!(problem["detail"].as_str().is_some_and(|detail| !detail.is_empty()), "{problem}");
        problem
    }
}
