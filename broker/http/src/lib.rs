//! The HTTP port of the broker: probes, metrics, REST under /api/v1, WebSockets and the routes of
//! the [`dashboard`].
//!
//! It is a [front end](qwerq_broker::front_end): it reaches the broker through sessions and
//! read-only views, and knows neither the shard, the journal nor the store. `access.rs` checks
//! access, once for each group of routes. `routes!` adds a route to its group and to the OpenAPI
//! document. Only WebSockets are added without it. See `entrance.rs`, `router`, then `api/`.
//!
//! Each log line names its target, `qwerq_broker::http::MODULE`, because operators filter the
//! broker's log by `RUST_LOG=qwerq_broker`.

// The order of a hash map must not reach an entry or a client.
#![cfg_attr(not(test), deny(clippy::iter_over_hash_type))]

// It comes first, so that its macro is in scope in the other modules.
#[macro_use]
pub mod route;

mod access;
mod api;
mod asyncapi;
pub mod dashboard;
mod deadline;
mod denials;
mod entrance;
mod events;
mod extract;
mod forwarding;
mod generator_workarounds;
mod json_text;
mod login;
mod login_cookies;
mod metrics;
mod middleware;
mod openapi;
mod parameters;
mod parts;
mod problem;
mod problem_view;
pub mod proto_text;
mod reveal;
mod router_totals;
mod ws;

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::{StatusCode, header};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use axum::{Extension, Router};
use qwerq_broker::front_end::{
    Broker, Caller, FORWARDED_HTTP, FrontEnd, HTTP, LocalSession, Port, Task,
};
use qwerq_broker::metrics::GroupsOf;
use qwerq_json::ProblemBody;
use qwerq_proto::ErrorCode;
use qwerq_web::contracts::TypeCache;
use qwerq_web::forward::Forwarder;
use qwerq_web::server::{self, Site};
use serde::Deserialize;
use utoipa::IntoParams;
use utoipa::openapi::OpenApi;
use utoipa_axum::router::OpenApiRouter;

use access::Access;
use dashboard::Dashboard;
use deadline::with_timeout;
use entrance::Entrance;
use problem::Problem;
use proto_text::ProtoText;

/// Timeout of a request, including reading its body, unless it is a long poll.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

/// The front end that serves HTTP on `port`. `proto_text` compiles contracts that are uploaded as
/// text. `dashboard` adds the pages.
#[must_use]
pub fn front_end(port: u16, proto_text: Arc<dyn ProtoText>, dashboard: Dashboard) -> FrontEnd {
    FrontEnd {
        name: HTTP,
        port,
        flag: "--metrics-port",
        serve: Box::new(move |port, broker| serve(port, broker, proto_text, dashboard)),
    }
}

/// State shared by all routes. Cheap to clone.
#[derive(Clone)]
pub struct HttpState(Arc<Components>);

impl Deref for HttpState {
    type Target = Components;

    fn deref(&self) -> &Components {
        &self.0
    }
}

/// The contents of [`HttpState`].
pub struct Components {
    forwarder: Forwarder,
    leader_changes: Arc<metrics::LeaderChanges>,
    access: Arc<Access>,
    broker: Broker,
    feed: events::Feed,
    contracts: Arc<TypeCache>,
    proto_text: Arc<dyn ProtoText>,
    dashboard: Dashboard,
}

impl HttpState {
    fn new(broker: Broker, proto_text: Arc<dyn ProtoText>, dashboard: Dashboard) -> HttpState {
        let config = broker.config();
        let access =
            Arc::new(Access::new(broker.clone(), &config.allowed_hosts, &config.allowed_origins));
        HttpState(Arc::new(Components {
            forwarder: Forwarder::new(broker.clone(), FORWARDED_HTTP),
            leader_changes: Arc::default(),
            access,
            contracts: TypeCache::new(&broker),
            broker,
            feed: events::Feed::default(),
            proto_text,
            dashboard,
        }))
    }

    /// Opens a session for the sender of a request. `contract clients` shows it under the name
    /// `client`.
    pub fn session(&self, caller: Arc<Caller>, client: &str) -> LocalSession {
        self.broker.session(caller, client)
    }

    /// Whether a request needs a token or a login.
    pub fn has_tokens(&self) -> bool {
        !self.access.tokens().are_none()
    }

    /// Returns the cache of contract types.
    pub fn contracts(&self) -> &TypeCache {
        &self.contracts
    }

    fn access(&self) -> &Arc<Access> {
        &self.access
    }
}

/// Builds the routes immediately, and returns the task that serves them. Building takes a few MB,
/// which the broker returns to the operating system once it is ready.
fn serve(port: Port, broker: Broker, proto_text: Arc<dyn ProtoText>, dashboard: Dashboard) -> Task {
    let connections_max = broker.config().http_connections;
    let state = HttpState::new(broker, proto_text, dashboard);
    let (router, _) = router(state.clone());
    Box::pin(server::serve(
        port,
        Site {
            clients: "HTTP clients",
            handler: Arc::new(Entrance::new(state, router)),
            refuse: |_, error| Problem::from(error).into_response(),
            connections_max,
            probes: &["/healthz", "/readyz"],
            has_http2: false,
        },
    ))
}

/// Builds the router and the OpenAPI document. The routes form four groups, by who may call them:
/// anyone; scrapers with a token; clients that are about to present a token; and all others.
/// Browsers can be tricked into sending requests, so the last group also checks Host and Origin.
fn router(state: HttpState) -> (Router, OpenApi) {
    let mut document = openapi::head();
    // An unsupported method is answered inside the route's group, so that the group's access check
    // runs first.
    let mut group = |routes: OpenApiRouter<HttpState>| {
        let (router, described) = routes.split_for_parts();
        document.merge(described);
        router.method_not_allowed_fallback(method_not_allowed)
    };
    let access = state.access();
    let rest = |timeout| {
        let step = move |State(state): State<HttpState>, request: Request, next: Next| async move {
            middleware::rest(&state, timeout, Box::new(request), |request| next.run(*request)).await
        };
        from_fn_with_state(state.clone(), step)
    };
    let guard = async |State(state): State<HttpState>, request: Request, next: Next| {
        access::guard(state.access(), Box::new(request), |request| next.run(*request)).await
    };
    let around_all = async |State(state): State<HttpState>, request: Request, next: Next| {
        middleware::all(&state.broker, Box::new(request), |request| next.run(*request)).await
    };
    let when_ready = || from_fn_with_state(state.broker.clone(), middleware::when_ready);
    let long_polls = api::long_poll_routes().route_layer(rest(api::LONG_POLL_TIMEOUT));
    let immediate =
        api::routes().routes(routes!(asyncapi::asyncapi_json)).route_layer(rest(REQUEST_TIMEOUT));
    let events =
        OpenApiRouter::new().route("/api/v1/ws", any(events::events)).route_layer(when_ready());
    let api = immediate.merge(long_polls).merge(events);
    let scraped =
        group(scraped()).layer(from_fn_with_state(Arc::clone(access), access::require_token));
    let open =
        group(open(state.dashboard).route_layer(from_fn_with_state(REQUEST_TIMEOUT, with_timeout)))
            .layer(from_fn_with_state(Arc::clone(access), access::without_token));
    let pages = (state.dashboard.pages)().route_layer(when_ready());
    let pages =
        guarded().merge(pages).route_layer(from_fn_with_state(REQUEST_TIMEOUT, with_timeout));
    let guarded = group(pages.merge(api))
        .fallback(not_found)
        .layer(from_fn_with_state(state.clone(), guard))
        .layer(from_fn_with_state(state.dashboard, dashboard::instead_of_problems));
    let all = group(probes()).merge(scraped).merge(open).merge(guarded);
    let all = all.layer(from_fn_with_state(state.clone(), around_all)).with_state(state);
    (all, document)
}

/// Routes that anyone may call.
fn probes() -> OpenApiRouter<HttpState> {
    OpenApiRouter::new().routes(routes!(healthz)).routes(routes!(readyz))
}

/// Routes for clients with a token, under any host name.
fn scraped() -> OpenApiRouter<HttpState> {
    OpenApiRouter::new().routes(routes!(scrape))
}

/// Routes for clients that are about to present a token: the login, and WebSockets that send HELLO.
fn open(dashboard: Dashboard) -> OpenApiRouter<HttpState> {
    let login = OpenApiRouter::new().routes(routes!(login::login)).routes(routes!(login::logout));
    login.merge((dashboard.open)()).route("/ws", any(ws::protocol))
}

/// Routes for clients with a token or a login, in addition to those in `api/`.
fn guarded() -> OpenApiRouter<HttpState> {
    OpenApiRouter::new().routes(routes!(openapi::openapi_json))
}

/// Liveness probe
#[utoipa::path(get, path = "/healthz", tag = "operation", security(()), responses((status = 200, description = "The probe passes", body = String, content_type = "text/plain")))]
async fn healthz() -> &'static str {
    "ok\n"
}

/// Options of the readiness probe.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(default)]
struct ReadyQuery {
    /// In a cluster, report ready only on the leader.
    leader: bool,
}

/// Readiness probe: the broker accepts requests, or knows the leader of its cluster
#[utoipa::path(
    get, path = "/readyz", tag = "operation", security(()), params(ReadyQuery),
    responses(
        (status = 200, description = "The probe passes", body = String, content_type = "text/plain"),
        (status = 400, description = "The query is not valid", body = ProblemBody, content_type = "application/problem+json"),
        (status = 503, description = "It is starting, draining or catching up, knows no leader, \
            or with `leader` is not the leader", body = String, content_type = "text/plain"),
    )
)]
async fn readyz(
    State(state): State<HttpState>,
    extract::Query(query): extract::Query<ReadyQuery>,
) -> Response {
    match qwerq_web::readiness::refusal(&state.broker, query.leader) {
        None => "ready\n".into_response(),
        Some(why) => (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")).into_response(),
    }
}

/// Metrics for Prometheus
#[utoipa::path(
    get, path = "/metrics", tag = "operation",
    responses((status = 200, description = "In Prometheus's text format", body = String, content_type = "text/plain"))
)]
async fn scrape(
    State(state): State<HttpState>,
    Extension(caller): Extension<Arc<Caller>>,
) -> Response {
    let most = if state.broker.config().metrics_per_queue == Some(true) {
        usize::MAX
    } else {
        metrics::LABELLED_QUEUES_MAX
    };
    let stats = state.broker.stats(&caller, GroupsOf::AtMost(most)).await;
    let per_queue = state.broker.config().metrics_per_queue;
    let text = match state.broker.cluster_status() {
        Some(status) => metrics::render_node(
            state.broker.metrics(),
            &stats,
            per_queue,
            &status,
            &state.leader_changes,
        ),
        None => metrics::render(state.broker.metrics(), &stats, per_queue),
    };
    ([(header::CONTENT_TYPE, metrics::CONTENT_TYPE)], text).into_response()
}

async fn not_found(request: Request) -> Problem {
    let text = format!(
        "there is no route {}; /api/v1/openapi.json lists all routes",
        request.uri().path()
    );
    Problem::new(ErrorCode::Unsupported, text).with_status(StatusCode::NOT_FOUND)
}

async fn method_not_allowed(request: Request) -> Problem {
    let text = format!(
        "{} does not support {}; the Allow header lists the supported methods",
        request.uri().path(),
        request.method()
    );
    Problem::new(ErrorCode::Unsupported, text).with_status(StatusCode::METHOD_NOT_ALLOWED)
}

#[cfg(test)]
mod tests {
    use qwerq_broker::config::Config;
    use qwerq_broker::front_end::{Budget, Descriptors, Phase, StandIn};
    use qwerq_broker::metrics::QueueStats;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};
    use tokio::sync::oneshot;

    use super::*;

    /// An HTTP server in front of a stub broker that the test controls.
    struct Served {
        address: std::net::SocketAddr,
        stand_in: StandIn,
        stop: oneshot::Sender<()>,
        task: tokio::task::JoinHandle<()>,
    }

    fn config() -> Config {
        Config::in_tests(std::path::Path::new("nowhere"))
    }

    async fn serve_with(config: Config, queues: Vec<QueueStats>) -> Served {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let budget = Arc::new(Budget::new(config.memory_budget));
        let stand_in = StandIn::new(config, queues);
        let (stop, stopped) = oneshot::channel();
        let stopped = Box::pin(async { drop(stopped.await) });
        let port = Port {
            listener,
            descriptors: Descriptors::of_process(),
            tls: None,
            budget,
            stop: stopped,
        };
        let dashboard = Dashboard {
            pages: || OpenApiRouter::new().route("/", any(healthz)),
            open: OpenApiRouter::new,
            instead_of_problems: |request, next| Box::pin(next.run(request)),
        };
        let task = tokio::spawn(serve(
            port,
            stand_in.broker(),
            Arc::new(proto_text::NoProtoText),
            dashboard,
        ));
        Served { address, stand_in, stop, task }
    }

    impl Served {
        /// Sends a GET with these header lines, and returns the status and the whole response.
        async fn get(&self, path: &str, headers: &str) -> (u16, String) {
            let mut stream = TcpStream::connect(self.address).await.unwrap();
            let request = format!("GET {path} HTTP/1.1\r\nConnection: close\r\n{headers}\r\n");
            stream.write_all(request.as_bytes()).await.unwrap();
            let mut answer = String::new();
            stream.read_to_string(&mut answer).await.unwrap();
            let status = answer.split(' ').nth(1).expect("a status line").parse().unwrap();
            (status, answer)
        }
    }

    const LOCAL: &str = "Host: localhost:9877\r\n";

    /// A route with the same access check as all pages. It needs no shard.
    const PAGE: &str = "/api/v1/openapi.json";

    #[tokio::test]
    async fn readiness_is_503_until_ready_and_again_while_draining() {
        let served = serve_with(config(), vec![]).await;
        assert_eq!(served.get("/healthz", LOCAL).await.0, 200);
        let (status, answer) = served.get("/readyz", LOCAL).await;
        assert_eq!(status, 503);
        assert!(answer.ends_with("starting\n"), "{answer}");
        served.stand_in.advance_to(Phase::Ready);
        assert_eq!(served.get("/readyz", LOCAL).await.0, 200);
        served.stand_in.advance_to(Phase::Draining);
        let (status, answer) = served.get("/readyz", LOCAL).await;
        assert_eq!(status, 503);
        assert!(answer.ends_with("draining\n"), "{answer}");
        assert_eq!(served.get("/healthz", LOCAL).await.0, 200);
    }

    #[tokio::test]
    async fn scrape_reports_current_counters_and_queues() {
        let orders =
            QueueStats { name: "orders".into(), depth: 7, in_flight: 2, ..QueueStats::default() };
        let served = serve_with(config(), vec![orders]).await;
        served.stand_in.broker().metrics().published.add(3);
        let (status, answer) = served.get("/metrics", "Host: prometheus-target\r\n").await;
        assert_eq!(status, 200);
        for line in [
            "content-type: text/plain; version=0.0.4; charset=utf-8\r\n",
            "\nqwerq_messages_published_total 3\n",
            "\nqwerq_messages_nacked_total 0\n",
            "\nqwerq_queue_depth{queue=\"orders\"} 7\n",
            "\nqwerq_in_flight_count 2\n",
        ] {
            assert!(answer.contains(line), "{line:?} in {answer}");
        }
    }

    #[tokio::test]
    async fn broker_without_tokens_refuses_unknown_hosts() {
        let served = serve_with(
            Config { allowed_hosts: vec!["Queue.Example".to_owned()], ..config() },
            vec![],
        )
        .await;
        for (host, status) in [
            ("Host: localhost\r\n", 200),
            ("Host: LOCALHOST:9877\r\n", 200),
            ("Host: 127.0.0.1:9877\r\n", 200),
            ("Host: 10.1.2.3\r\n", 200),
            ("Host: [::1]:9877\r\n", 200),
            ("Host: queue.example:9877\r\n", 200),
            ("Host: evil.example\r\n", 403),
            ("Host: evil.example:9877\r\n", 403),
            ("Host: localhost.evil.example\r\n", 403),
            ("Host: 127.0.0.1.evil.example\r\n", 403),
            ("Host: evil.example@localhost\r\n", 403),
            ("Host: localhost\r\nHost: evil.example\r\n", 403),
            ("Host: \r\n", 403),
            ("", 403),
            // If the broker has no tokens, sending one makes no difference.
            ("Host: evil.example\r\nAuthorization: Bearer t\r\n", 403),
        ] {
            assert_eq!(served.get(PAGE, host).await.0, status, "{host:?}");
        }

        let (status, answer) = served.get(PAGE, "Host: evil.example\r\n").await;
        assert_eq!(status, 403);
        assert!(answer.contains("evil.example") && answer.contains("--allowed-hosts"), "{answer}");
        for path in ["/healthz", "/metrics"] {
            assert_eq!(served.get(path, "Host: evil.example\r\n").await.0, 200, "{path}");
        }

        assert_eq!(served.get("/nothing", LOCAL).await.0, 404);
        assert_eq!(served.get("/nothing", "Host: evil.example\r\n").await.0, 403);
        assert_eq!(served.get("http://evil.example/", LOCAL).await.0, 403);
    }

    #[tokio::test]
    async fn broker_with_a_token_requires_it_except_for_probes() {
        let served =
            serve_with(Config { auth_token: Some("s3cret".into()), ..config() }, vec![]).await;
        served.stand_in.advance_to(Phase::Ready);
        for (headers, status) in [
            ("", 401),
            ("Authorization: Bearer wrong\r\n", 401),
            ("Authorization: Basic s3cret\r\n", 401),
            ("Authorization: s3cret\r\n", 401),
            ("Authorization: Bearer wrong\r\nAuthorization: Bearer s3cret\r\n", 401),
            ("Authorization: Bearer s3cret\r\n", 200),
            ("authorization: bearer s3cret\r\n", 200),
        ] {
            for path in [PAGE, "/metrics"] {
                let headers = format!("Host: anything.example\r\n{headers}");
                assert_eq!(served.get(path, &headers).await.0, status, "{path} {headers:?}");
            }
            for path in ["/healthz", "/readyz"] {
                assert_eq!(
                    served.get(path, &format!("{LOCAL}{headers}")).await.0,
                    200,
                    "{path} {headers:?}"
                );
            }
        }

        assert_eq!(served.get("/nothing", LOCAL).await.0, 401);
        let (_, answer) = served.get(PAGE, LOCAL).await;
        assert!(answer.contains("www-authenticate: Bearer\r\n"), "{answer}");
    }

    #[tokio::test]
    async fn serve_returns_after_shutdown() {
        let served = serve_with(config(), vec![]).await;
        assert_eq!(served.get("/healthz", LOCAL).await.0, 200);
        served.stop.send(()).expect("the server waits for it");
        served.task.await.unwrap();
    }
}
