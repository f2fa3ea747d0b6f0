//! The HTTP client for a collector's OTLP endpoint. It sends a single request, and `export.rs`
//! handles the outcome.

use std::str::FromStr;
use std::time::Duration;

use bytes::Bytes;
use http::uri::{Authority, PathAndQuery};
use http::{Request, Response, Uri, header};
use http_body_util::{BodyExt, Collected, Full, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use jiff::Timestamp;
use jiff::fmt::rfc2822::DateTimeParser;
use qwerq_proto::secret::hidden_in_address;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

/// The default path at which a collector accepts traces.
const PATH_DEFAULT: &str = "/v1/traces";

/// The port of OTLP over HTTP.
const PORT_DEFAULT: u16 = 4318;

/// How long the collector may take for one request.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The maximum size of a response that is read.
const ANSWER_BYTES_MAX: usize = 64 << 10;

/// The URL of a collector. Its query may contain an API key, so the query is never displayed.
#[derive(Clone, PartialEq, Eq)]
pub struct Endpoint {
    authority: Authority,
    path: PathAndQuery,
}

impl FromStr for Endpoint {
    type Err = String;

    fn from_str(text: &str) -> Result<Endpoint, String> {
        let wrong = || {
            format!(
                "'{}' is not a collector address, such as http://localhost:{PORT_DEFAULT}",
                hidden_in_address(text)
            )
        };
        if text.split('?').next().is_some_and(|address| address.contains('@')) {
            return Err("the collector URL must not contain a user or password; run a local \
                collector that adds the credentials"
                .to_owned());
        }

        let uri: Uri = text.parse().map_err(|_| wrong())?;
        if uri.scheme_str() == Some("https") {
            return Err(
                "the broker sends traces without TLS; use an http:// collector on this machine or \
                 network"
                    .to_owned(),
            );
        }

        let parts = uri.into_parts();
        let authority = parts.authority.ok_or_else(wrong)?;
        if parts.scheme.is_none_or(|scheme| scheme.as_str() != "http") {
            return Err(wrong());
        }

        let path = parts
            .path_and_query
            .filter(|path| path != "/")
            .unwrap_or_else(|| PathAndQuery::from_static(PATH_DEFAULT));
        Ok(Endpoint { authority, path })
    }
}

impl std::fmt::Display for Endpoint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "http://{}:{}{}",
            self.authority.host(),
            self.port(),
            hidden_in_address(self.path.as_str())
        )
    }
}

impl std::fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::fmt::Display::fmt(self, f)
    }
}

/// The reason why a collector accepted none of a request's spans.
#[derive(Debug)]
pub(super) struct NotTaken {
    pub(super) why: String,
    /// Whether OTLP lets the request be sent again.
    pub(super) may_retry: bool,
    /// The collector's `Retry-After`.
    pub(super) retry_after: Option<Duration>,
}

impl NotTaken {
    fn no_answer(why: impl ToString) -> NotTaken {
        NotTaken { why: why.to_string(), may_retry: true, retry_after: None }
    }
}

impl Endpoint {
    /// Sends one request, and returns the response body. An unreadable body is returned as empty,
    /// because the status already shows success.
    pub(super) async fn send(&self, body: Bytes) -> Result<Bytes, NotTaken> {
        let until = Instant::now() + TIMEOUT;
        // The connection task drives the request, and is aborted when this set is dropped.
        let mut connection = JoinSet::new();
        let asked = timeout_at(until, self.ask(body, &mut connection)).await;
        let answer = asked.map_err(|_| NotTaken::no_answer("no response"))??;
        let status = answer.status();
        if !status.is_success() {
            let retry_after = answer
                .headers()
                .get(header::RETRY_AFTER)
                .and_then(|value| wait(value.to_str().ok()?, Timestamp::now()));
            return Err(NotTaken {
                why: format!("it responded with {status}"),
                may_retry: matches!(status.as_u16(), 429 | 502..=504),
                retry_after,
            });
        }

        let body =
            timeout_at(until, Limited::new(answer.into_body(), ANSWER_BYTES_MAX).collect()).await;
        Ok(body.ok().and_then(Result::ok).map(Collected::to_bytes).unwrap_or_default())
    }

    async fn ask(
        &self,
        body: Bytes,
        tasks: &mut JoinSet<hyper::Result<()>>,
    ) -> Result<Response<Incoming>, NotTaken> {
        let host = self.authority.host().trim_start_matches('[').trim_end_matches(']');
        let stream = TcpStream::connect((host, self.port())).await.map_err(NotTaken::no_answer)?;
        let (mut sender, connection) =
            http1::handshake(TokioIo::new(stream)).await.map_err(NotTaken::no_answer)?;
        let request = Request::post(self.path.as_str())
            .header(header::HOST, self.authority.as_str())
            .header(header::CONTENT_TYPE, "application/x-protobuf")
            .body(Full::new(body))
            .expect("the parts were parsed before");
        tasks.spawn(connection);
        sender.send_request(request).await.map_err(NotTaken::no_answer)
    }

    fn port(&self) -> u16 {
        self.authority.port_u16().unwrap_or(PORT_DEFAULT)
    }
}

/// Parses `Retry-After`, which holds seconds or a date.
fn wait(value: &str, now: Timestamp) -> Option<Duration> {
    if let Ok(seconds) = value.parse() {
        return Some(Duration::from_secs(seconds));
    }
    now.duration_until(DateTimeParser::new().parse_timestamp(value).ok()?).try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_must_be_http_and_gets_a_default_port_and_path() {
        for (text, shown) in [
            ("http://localhost:4318", "http://localhost:4318/v1/traces"),
            ("http://collector", "http://collector:4318/v1/traces"),
            ("http://localhost:4318/", "http://localhost:4318/v1/traces"),
            ("http://[::1]:4318/otlp/v1/traces", "http://[::1]:4318/otlp/v1/traces"),
        ] {
            assert_eq!(text.parse::<Endpoint>().unwrap().to_string(), shown);
        }
        for text in [
            "",
            "localhost:4318",
            "https://collector.example",
            "ftp://a",
            "http://",
            "http://user@host",
        ] {
            assert!(text.parse::<Endpoint>().is_err(), "{text}");
        }
    }

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        let now = "2026-12-01T08:00:00Z".parse().unwrap();
        for (value, seconds) in [
            ("7", Some(7)),
            ("Tue, 01 Dec 2026 08:01:00 GMT", Some(60)),
            ("Tue, 01 Dec 2026 07:00:00 GMT", None),
            ("-1", None),
            ("soon", None),
        ] {
            assert_eq!(wait(value, now), seconds.map(Duration::from_secs), "{value}");
        }
    }
}
