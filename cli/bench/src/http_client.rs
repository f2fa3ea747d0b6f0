//! A minimal HTTP/1.1 client for the REST and SQS scenarios. An SDK would use more CPU time than
//! the broker.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use serde_json::Value;

/// How long the broker may take to respond.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);

/// An SDK signs each request. The broker reads the key id and the region from this header.
const SIGNED: &str = "Authorization: AWS4-HMAC-SHA256 \
    Credential=bench/20260101/us-east-1/sqs/aws4_request, SignedHeaders=host, Signature=0";

/// An encoded request, which can be sent many times.
#[derive(Clone)]
pub(crate) struct Request(String);

impl Request {
    pub(crate) fn get(path: &str) -> Request {
        Request(format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n"))
    }

    pub(crate) fn post(path: &str, json: &str) -> Request {
        Request::with_body(path, "Content-Type: application/json", json)
    }

    /// Encodes an SQS action on `queue`, in the JSON protocol.
    pub(crate) fn sqs(action: &str, queue: &str, mut parameters: Value) -> Request {
        parameters["QueueUrl"] = format!("http://localhost/000000000000/{queue}").into();
        let headers = format!(
            "Content-Type: application/x-amz-json-1.0\r\nX-Amz-Target: \
             AmazonSQS.{action}\r\n{SIGNED}"
        );
        Request::with_body("/", &headers, &parameters.to_string())
    }

    fn with_body(path: &str, headers: &str, body: &str) -> Request {
        let length = body.len();
        Request(format!(
            "POST {path} HTTP/1.1\r\nHost: localhost\r\n{headers}\r\nContent-Length: \
             {length}\r\n\r\n{body}"
        ))
    }
}

/// A blocking connection that stays open between requests.
pub(crate) struct HttpClient(BufReader<TcpStream>);

impl HttpClient {
    pub(crate) fn connect(address: &str) -> io::Result<HttpClient> {
        let stream = TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
        Ok(HttpClient(BufReader::with_capacity(64 << 10, stream)))
    }

    /// Sends a request and returns the response body. Any status but 200 is an error.
    pub(crate) fn send(&mut self, request: &Request) -> io::Result<Vec<u8>> {
        self.write(request)?;
        self.read()
    }

    /// Sends a request without waiting for its response.
    pub(crate) fn write(&mut self, request: &Request) -> io::Result<()> {
        self.0.get_mut().write_all(request.0.as_bytes())
    }

    /// Returns the body of the next response. Any status but 200 is an error.
    pub(crate) fn read(&mut self) -> io::Result<Vec<u8>> {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            if self.0.read_line(&mut head)? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }

        let length =
            head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
        let mut body =
            vec![0; length.ok_or_else(|| io::Error::other("the response has no Content-Length"))?];
        self.0.read_exact(&mut body)?;
        if !head.starts_with("HTTP/1.1 200 ") {
            return Err(io::Error::other(String::from_utf8_lossy(&body)));
        }
        Ok(body)
    }
}
