//! The relay's metrics, and its HTTP port: /metrics, /readyz and /healthz. They need no token, so
//! they name no queue and no host.

use std::convert::Infallible;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use hyper::body::Incoming;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use qwerq_cli_support::failure::Failure;
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

/// The next port after the broker's three.
const DEFAULT_PORT: u16 = 9879;

/// The maximum number of concurrent connections, and how long each may last.
const CONNECTIONS_MAX: usize = 64;
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a measurement of the database stays valid.
const SAMPLE_LIFETIME: Duration = Duration::from_secs(10);

/// A gauge that is read from the database. It has no value while the relay cannot refresh it.
#[derive(Debug, Default)]
pub(super) struct Sampled(Mutex<Option<(u64, Instant)>>);

impl Sampled {
    pub(super) fn set(&self, value: u64) {
        *self.0.lock().expect("no holder panics") = Some((value, Instant::now()));
    }

    fn get(&self) -> Option<f64> {
        let (value, at) = (*self.0.lock().expect("no holder panics"))?;
        (at.elapsed() < SAMPLE_LIFETIME).then_some(value as f64)
    }
}

/// The relay's metrics.
#[derive(Debug, Default)]
pub(super) struct Metrics {
    pub(super) has_database: AtomicBool,
    pub(super) has_broker: AtomicBool,
    pub(super) is_active: AtomicBool,
    pub(super) relayed: AtomicU64,
    pub(super) refused: AtomicU64,
    pub(super) held_queues: AtomicU64,
    pub(super) oldest_ms: Sampled,
    pub(super) refused_backlog: Sampled,
    pub(super) poll_us: AtomicU64,
}

impl Metrics {
    /// Returns why the relay is not ready, if it is not. A standby relay is ready, so that a
    /// rollout can replace the active one.
    fn not_ready_reason(&self) -> Option<&'static str> {
        match (self.has_database.load(Relaxed), self.has_broker.load(Relaxed)) {
            (false, _) => Some("no connection to the database\n"),
            (_, false) => Some("no connection to the broker\n"),
            _ => None,
        }
    }

    fn render(&self) -> String {
        let flag = |is_so: bool| Some(f64::from(u8::from(is_so)));
        let number = |metric: &AtomicU64| Some(metric.load(Relaxed) as f64);
        let families = [
            (
                "ready",
                "1 if the relay is connected to the database and to the broker.",
                flag(self.not_ready_reason().is_none()),
            ),
            ("working", "1 if this relay has the lease.", flag(self.is_active.load(Relaxed))),
            ("sent_rows_total", "Rows that the broker has taken.", number(&self.relayed)),
            (
                "refused_rows_total",
                "Rows that were moved to the table of refused rows.",
                number(&self.refused),
            ),
            (
                "refused_backlog_rows",
                "Rows in the table of refused rows.",
                self.refused_backlog.get(),
            ),
            ("held_queues", "Queues that take no messages now.", number(&self.held_queues)),
            (
                "oldest_row_age_seconds",
                "Age of the oldest row in the outbox.",
                self.oldest_ms.get().map(|ms| ms / 1e3),
            ),
            (
                "poll_duration_seconds",
                "Duration of the slowest query for rows in the last round.",
                number(&self.poll_us).map(|us| us / 1e6),
            ),
        ];
        families.map(|(name, help, value)| render_family(name, help, value)).concat()
    }

    fn respond(&self, path: &str) -> Response<String> {
        let (status, text) = match (path, self.not_ready_reason()) {
            ("/metrics", _) => (StatusCode::OK, self.render()),
            ("/readyz", Some(reason)) => (StatusCode::SERVICE_UNAVAILABLE, reason.to_owned()),
            ("/readyz" | "/healthz", _) => (StatusCode::OK, "ok\n".to_owned()),
            _ => {
                (StatusCode::NOT_FOUND, "the relay has /metrics, /readyz and /healthz\n".to_owned())
            }
        };
        let mut response = Response::new(text);
        *response.status_mut() = status;
        response.headers_mut().insert(
            CONTENT_TYPE,
            HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8"),
        );
        response
    }
}

fn render_family(name: &str, help: &str, value: Option<f64>) -> String {
    let kind = if name.ends_with("_total") { "counter" } else { "gauge" };
    let name = format!("qwerq_relay_{name}");
    let sample = value.map_or_else(String::new, |value| format!("{name} {value}\n"));
    format!("# HELP {name} {help}\n# TYPE {name} {kind}\n{sample}")
}

/// Starts the HTTP server and returns its address.
pub(super) async fn serve(
    host: IpAddr,
    port: Option<u16>,
    metrics: Arc<Metrics>,
) -> Result<SocketAddr, Failure> {
    let address = SocketAddr::new(host, port.unwrap_or(DEFAULT_PORT));
    let listener = match TcpListener::bind(address).await {
        // Another relay on this machine probably has the default port.
        Err(error) if port.is_none() && error.kind() == io::ErrorKind::AddrInUse => {
            TcpListener::bind((host, 0)).await
        }
        listener => listener,
    };
    let failure = |error: io::Error| {
        Failure::failed(format!("cannot listen on {address}: {error}"))
            .next_step("choose another one with --bind and --metrics-port")
    };
    let listener = listener.map_err(failure)?;
    let bound = listener.local_addr().map_err(failure)?;
    tokio::spawn(accept(listener, metrics));
    Ok(bound)
}

async fn accept(listener: TcpListener, metrics: Arc<Metrics>) {
    let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    while let Ok(permit) = Arc::clone(&permits).acquire_owned().await {
        let Ok((socket, _)) = listener.accept().await else {
            // The process may be out of file descriptors.
            sleep(Duration::from_millis(100)).await;
            continue;
        };

        let metrics = Arc::clone(&metrics);
        let service = service_fn(move |request: Request<Incoming>| {
            std::future::ready(Ok::<_, Infallible>(metrics.respond(request.uri().path())))
        });
        let connection = http1::Builder::new()
            .keep_alive(false)
            .half_close(true)
            .serve_connection(TokioIo::new(socket), service);
        tokio::spawn(async move {
            // A client that fails or stalls harms only itself.
            let _ = timeout(CONNECTION_TIMEOUT, connection).await;
            drop(permit);
        });
    }
}
