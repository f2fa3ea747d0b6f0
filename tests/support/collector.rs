//! A trace collector that accepts OTLP over HTTP, and decodes it independently of the broker's
//! code.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener};
use std::sync::mpsc::{Receiver, channel};

use prost::Message;

use super::http;

/// A span as it arrived.
#[derive(Debug, Clone)]
pub struct Span {
    /// The `service.name` of the sender.
    pub service: String,
    pub name: String,
    pub trace_id: String,
    pub span_id: String,
    pub parent: String,
    pub start: u64,
    pub end: u64,
    pub attributes: BTreeMap<String, String>,
    pub failed: bool,
}

/// The subset of OTLP that the tests read, with the field numbers of opentelemetry-proto.
mod otlp {
    #[derive(Clone, PartialEq, prost::Message)]
    pub(crate) struct Request {
        #[prost(message, repeated, tag = "1")]
        pub(crate) resource_spans: Vec<ResourceSpans>,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(crate) struct ResourceSpans {
        #[prost(message, optional, tag = "1")]
        pub(crate) resource: Option<Resource>,
        #[prost(message, repeated, tag = "2")]
        pub(crate) scope_spans: Vec<ScopeSpans>,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(crate) struct Resource {
        #[prost(message, repeated, tag = "1")]
        pub(crate) attributes: Vec<KeyValue>,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(crate) struct ScopeSpans {
        #[prost(message, repeated, tag = "2")]
        pub(crate) spans: Vec<Span>,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(crate) struct Span {
        #[prost(bytes = "vec", tag = "1")]
        pub(crate) trace_id: Vec<u8>,
        #[prost(bytes = "vec", tag = "2")]
        pub(crate) span_id: Vec<u8>,
        #[prost(bytes = "vec", tag = "4")]
        pub(crate) parent_span_id: Vec<u8>,
        #[prost(string, tag = "5")]
        pub(crate) name: String,
        #[prost(fixed64, tag = "7")]
        pub(crate) start: u64,
        #[prost(fixed64, tag = "8")]
        pub(crate) end: u64,
        #[prost(message, repeated, tag = "9")]
        pub(crate) attributes: Vec<KeyValue>,
        #[prost(message, optional, tag = "15")]
        pub(crate) status: Option<Status>,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(crate) struct Status {
        #[prost(int32, tag = "3")]
        pub(crate) code: i32,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(crate) struct KeyValue {
        #[prost(string, tag = "1")]
        pub(crate) key: String,
        #[prost(message, optional, tag = "2")]
        pub(crate) value: Option<AnyValue>,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(crate) struct AnyValue {
        #[prost(oneof = "Value", tags = "1, 3")]
        pub(crate) value: Option<Value>,
    }

    #[derive(Clone, PartialEq, prost::Oneof)]
    pub(crate) enum Value {
        #[prost(string, tag = "1")]
        Text(String),
        #[prost(int64, tag = "3")]
        Number(i64),
    }

    pub(crate) fn text(attribute: &KeyValue) -> String {
        match attribute.value.as_ref().and_then(|value| value.value.as_ref()) {
            Some(Value::Text(text)) => text.clone(),
            Some(Value::Number(number)) => number.to_string(),
            None => String::new(),
        }
    }
}

/// Sends one span to a collector, for programs that have no exporter.
pub fn export(address: SocketAddr, span: &Span) {
    let text = |key: &str, text: &str| {
        let value = Some(otlp::AnyValue { value: Some(otlp::Value::Text(text.to_owned())) });
        otlp::KeyValue { key: key.to_owned(), value }
    };
    let spans = vec![otlp::Span {
        trace_id: unhex(&span.trace_id),
        span_id: unhex(&span.span_id),
        parent_span_id: unhex(&span.parent),
        name: span.name.clone(),
        start: span.start,
        end: span.end,
        attributes: span.attributes.iter().map(|(key, value)| text(key, value)).collect(),
        status: span.failed.then_some(otlp::Status { code: 2 }),
    }];
    let resource = Some(otlp::Resource { attributes: vec![text("service.name", &span.service)] });
    let of_resource =
        otlp::ResourceSpans { resource, scope_spans: vec![otlp::ScopeSpans { spans }] };
    let body = otlp::Request { resource_spans: vec![of_resource] }.encode_to_vec();
    let answer = http::ask(
        address,
        "POST",
        "/v1/traces",
        &[("Content-Type", "application/x-protobuf")],
        &body,
    );
    assert_eq!(answer.status, 200);
}

fn unhex(text: &str) -> Vec<u8> {
    hex::decode(text).expect("hexadecimal")
}

/// Starts a collector on a free port. Returns its address and a channel of the received spans.
pub fn collector() -> (SocketAddr, Receiver<Span>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = listener.local_addr().expect("a bound address");
    let (arrived, spans) = channel();
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let mut stream = stream.expect("a connection");
            let (head, body) = request(&mut stream);
            assert!(head.starts_with("POST /v1/traces HTTP/1.1\r\n"), "{head}");
            assert!(
                head.to_ascii_lowercase().contains("content-type: application/x-protobuf\r\n"),
                "{head}"
            );

            stream
                .write_all(
                    b"HTTP/1.1 200 OK\r\nContent-Type: application/x-protobuf\r\n\
                    Content-Length: 0\r\nConnection: close\r\n\r\n",
                )
                .expect("the program reads");
            let request = otlp::Request::decode(body.as_slice()).expect("OTLP");
            for of_resource in request.resource_spans {
                let resource = of_resource.resource.expect("a resource");
                let service = resource
                    .attributes
                    .iter()
                    .find(|attribute| attribute.key == "service.name")
                    .map(otlp::text);
                let service = service.expect("a resource names its service");
                for span in of_resource.scope_spans.into_iter().flat_map(|scope| scope.spans) {
                    let span = Span {
                        service: service.clone(),
                        trace_id: hex::encode(&span.trace_id),
                        span_id: hex::encode(&span.span_id),
                        parent: hex::encode(&span.parent_span_id),
                        start: span.start,
                        end: span.end,
                        attributes: span
                            .attributes
                            .iter()
                            .map(|attribute| (attribute.key.clone(), otlp::text(attribute)))
                            .collect(),
                        failed: span.status.is_some_and(|status| status.code == 2),
                        name: span.name,
                    };
                    if arrived.send(span).is_err() {
                        return;
                    }
                }
            }
        }
    });
    (address, spans)
}

/// Reads an HTTP request, and returns its head and body.
pub fn request(stream: &mut impl Read) -> (String, Vec<u8>) {
    let mut bytes = Vec::new();
    let mut chunk = [0; 16 << 10];
    loop {
        if let Some(end) = bytes.windows(4).position(|window| window == b"\r\n\r\n") {
            let head = String::from_utf8_lossy(&bytes[..end + 2]).into_owned();
            let length = head
                .to_ascii_lowercase()
                .lines()
                .find_map(|line| line.strip_prefix("content-length: ").map(str::to_owned));
            let length: usize = length.expect("a length").parse().expect("a number");
            if bytes.len() >= end + 4 + length {
                return (head, bytes[end + 4..end + 4 + length].to_vec());
            }
        }
        let got = stream.read(&mut chunk).expect("the program writes");
        assert!(got > 0, "the program hung up in the middle of a request");
        bytes.extend_from_slice(&chunk[..got]);
    }
}
