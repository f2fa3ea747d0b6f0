//! In every language, an HTTP request, its publish and the handler form one trace that includes the
//! broker's spans.

use std::collections::HashMap;
use std::fs;
use std::io::Write;
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::Command;
use std::sync::mpsc::Receiver;
use std::time::SystemTime;

use opentelemetry::context::FutureExt;
use opentelemetry::global;
use opentelemetry::propagation::TextMapPropagator;
use opentelemetry::trace::{Status, TraceContextExt, Tracer};
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::trace::{SdkTracerProvider, SpanData, SpanExporter};
use qwerq::otel::OpenTelemetry;
use qwerq::{App, Client, Failure, Message, Raw, State};
use tokio::sync::{mpsc, oneshot};

use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::collector::{Span, collector, export, request};
use crate::support::examples::{orders_fixture, register};
use crate::support::patience::awaited;
use crate::support::program::Program;
use crate::support::{go, http, node};

const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";
const CALLER: &str = "00f067aa0ba902b7";

/// The service, name and parent of each expected span.
const SPANS: [(&str, &str, &str); 6] = [
    ("shop", "POST /orders", ""),
    ("shop", "send orders", "POST /orders"),
    ("qwer-q", "publish orders", "send orders"),
    ("qwer-q", "deliver orders", "send orders"),
    ("shop", "process orders", "send orders"),
    ("shop", "bill", "process orders"),
];

/// A broker that sends its spans to this collector and has the contract of `orders`.
fn broker(collector: SocketAddr) -> Broker {
    let broker = Broker::start(&["--otlp-endpoint", &format!("http://{collector}")]);
    register(&broker, &orders_fixture("rust").join("proto"));
    broker
}

/// Sends a traced request, for which the program publishes an order.
fn ask(server: SocketAddr) {
    let answer = http::ask(
        server,
        "POST",
        "/orders",
        &[("traceparent", &format!("00-{TRACE}-{CALLER}-01"))],
        b"",
    );
    assert_eq!(answer.status, 200, "{}", answer.text());
}

/// Asserts that the collected spans form the trace in [`SPANS`].
fn check(spans: &Receiver<Span>) {
    let spans: Vec<Span> = spans.try_iter().collect();
    let named = |name: &str| {
        spans
            .iter()
            .find(|span| span.name == name)
            .unwrap_or_else(|| panic!("{name} is not in {spans:#?}"))
    };
    for (service, name, parent) in SPANS {
        let parent = if parent.is_empty() { CALLER } else { &named(parent).span_id };
        let span = named(name);
        assert_eq!(
            (span.service.as_str(), span.trace_id.as_str(), span.parent.as_str()),
            (service, TRACE, parent),
            "{name}: {spans:#?}"
        );
        assert!(!span.failed, "{span:?}");
    }

    let ids = ["send orders", "publish orders", "process orders"]
        .map(|name| &named(name).attributes["messaging.message.id"]);
    assert!(ids.iter().all(|id| *id == ids[0]), "{ids:?}");
}

/// Runs a program, sends it a traced request, and checks the spans. The program prints its HTTP
/// address, and publishes and bills an order for each request.
fn assert_trace_propagates(program: impl FnOnce(&Broker) -> Command) {
    let (collector, spans) = collector();
    let mut broker = broker(collector);
    let mut command = program(&broker);
    command
        .env("OTEL_EXPORTER_OTLP_ENDPOINT", format!("http://{collector}"))
        .env("OTEL_SERVICE_NAME", "shop");
    let mut program = Program::start(&mut command, &broker);
    ask(program.line().parse().expect("an address"));
    assert_eq!(program.line(), "billed o-1");
    // The program and the broker flush their spans at shutdown.
    program.terminate();
    program.rest();
    assert!(broker.terminate().success());
    check(&spans);
}

#[test]
fn a_trace_propagates_through_a_go_program() {
    if go::is_missing() {
        return;
    }
    let module = tempfile::tempdir().expect("a temporary directory");
    assert_trace_propagates(|broker| {
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/go/traced");
        for name in ["go.mod", "go.sum", "main.go"] {
            fs::copy(source.join(name), module.path().join(name)).expect("copied");
        }
        let generated = broker
            .command(&[
                "gen",
                "--strict=false",
                "--lang",
                "go",
                "--out",
                "queues",
                "--with",
                "otel",
            ])
            .current_dir(module.path())
            .finish();
        assert!(generated.status.success(), "{generated:?}");
        let built = Command::new("go")
            .args(["build", "-o", "shop", "."])
            .current_dir(module.path())
            .finish();
        assert!(built.status.success(), "{}", String::from_utf8_lossy(&built.stderr));
        Command::new(module.path().join("shop"))
    });
}

#[test]
fn a_trace_propagates_through_a_typescript_program() {
    let Some(modules) = node::node_modules() else { return };
    let project = node::project(&modules);
    assert_trace_propagates(|broker| {
        let src = project.path().join("src");
        let generated = broker
            .command(&["gen", "--strict=false", "--lang", "typescript", "--out", "src/queues"])
            .current_dir(project.path())
            .finish();
        assert!(generated.status.success(), "{generated:?}");
        fs::copy(
            Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/typescript/traced.ts"),
            src.join("traced.ts"),
        )
        .expect("copied");
        node::compile(&modules, project.path());
        let mut program = Command::new("node");
        program.arg(project.path().join("build/traced.js"));
        program
    });
}

/// Exports spans to the collector.
#[derive(Debug)]
struct Exporter(SocketAddr);

impl SpanExporter for Exporter {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        for span in batch {
            let nanoseconds = |time: SystemTime| {
                time.duration_since(SystemTime::UNIX_EPOCH).map_or(0, |since| since.as_nanos())
            };
            let span = Span {
                service: "shop".to_owned(),
                name: span.name.into_owned(),
                trace_id: span.span_context.trace_id().to_string(),
                span_id: span.span_context.span_id().to_string(),
                parent: span.parent_span_id.to_string(),
                start: u64::try_from(nanoseconds(span.start_time)).expect("a year before 2500"),
                end: u64::try_from(nanoseconds(span.end_time)).expect("a year before 2500"),
                attributes: span
                    .attributes
                    .iter()
                    .map(|fact| (fact.key.to_string(), fact.value.to_string()))
                    .collect(),
                failed: matches!(span.status, Status::Error { .. }),
            };
            export(self.0, &span);
        }
        Ok(())
    }
}

#[qwerq::consumer("orders", group = "billing")]
async fn bill(_order: Raw, State(billed): State<mpsc::UnboundedSender<()>>) -> Result<(), Failure> {
    global::tracer("shop").in_span("bill", |_| billed.send(()))?;
    Ok(())
}

/// Accepts one HTTP request, and publishes an order in its trace.
async fn take_order(listener: TcpListener, client: Client) {
    let (stream, _) = tokio::task::spawn_blocking(move || listener.accept())
        .await
        .expect("no panic")
        .expect("a connection");
    let mut reading = stream.try_clone().expect("a socket");
    let (head, _) =
        tokio::task::spawn_blocking(move || request(&mut reading)).await.expect("no panic");
    let headers: HashMap<String, String> = head
        .lines()
        .filter_map(|line| line.split_once(": "))
        .map(|(name, value)| (name.to_lowercase(), value.to_owned()))
        .collect();
    let caller = TraceContextPropagator::new().extract(&headers);
    let context =
        caller.with_span(global::tracer("shop").start_with_context("POST /orders", &caller));
    client
        .publish("orders", Message::new("\n\x03o-1"))
        .with_context(context.clone())
        .await
        .expect("it is an order");
    context.span().end();
    (&stream).write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n").expect("the caller reads");
}

#[test]
fn a_trace_propagates_through_a_rust_program() {
    let (collector, spans) = collector();
    let mut broker = broker(collector);
    global::set_tracer_provider(
        SdkTracerProvider::builder().with_simple_exporter(Exporter(collector)).build(),
    );
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    runtime.block_on(async {
        let builder = Client::builder(broker.broker()).hooks(OpenTelemetry::new());
        let client = builder.connect().await.expect("the broker answers");
        let (bills, mut billed) = mpsc::unbounded_channel::<()>();
        let (stop, stopped) = oneshot::channel::<()>();
        let app = App::new(client.clone())
            .state(bills)
            .worker(bill)
            .run_until(async { drop(stopped.await) });
        let app = tokio::spawn(app);
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let server = listener.local_addr().expect("a bound address");
        let order = tokio::spawn(take_order(listener, client));
        tokio::task::spawn_blocking(move || ask(server)).await.expect("the order is taken");
        order.await.expect("no panic");
        awaited("the order is billed", billed.recv()).await.expect("the app runs");
        stop.send(()).expect("the app runs");
        app.await.expect("no panic").expect("it ends well");
    });
    assert!(broker.terminate().success());
    check(&spans);
}
