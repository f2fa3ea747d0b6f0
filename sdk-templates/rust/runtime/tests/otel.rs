//! The hooks for OpenTelemetry against a scripted broker: which spans there are, and whose children
//! they are.

#![expect(clippy::unwrap_used, reason = "tests panic when something is not as scripted")]

use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::support::{Peer, broker, bytes_of, connect, delivered, message};
use opentelemetry::Context;
use opentelemetry::context::FutureExt;
use opentelemetry::global;
use opentelemetry::trace::{SpanId, Status, TraceContextExt, Tracer};
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{SdkTracerProvider, SpanData, SpanExporter};
use qwerq::call_errors::CallError;
use qwerq::otel::OpenTelemetry;
use qwerq::proto::{Opcode, wire};
use qwerq::worker::Batch;
use qwerq::{App, Client, ContractInfo, Ctx, Failure, Message, Raw, ServeOptions, Service};

#[derive(Debug, Clone, Default)]
struct Spans(Arc<Mutex<Vec<SpanData>>>);

impl SpanExporter for Spans {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        self.0.lock().unwrap().extend(batch);
        Ok(())
    }
}

impl Spans {
    fn named(&self, name: &str) -> SpanData {
        self.0
            .lock()
            .unwrap()
            .iter()
            .find(|span| span.name == name)
            .unwrap_or_else(|| panic!("there is a span {name}"))
            .clone()
    }
}

fn fact(span: &SpanData, name: &str) -> String {
    span.attributes
        .iter()
        .find(|fact| fact.key.as_str() == name)
        .map(|fact| fact.value.to_string())
        .unwrap_or_default()
}

#[qwerq::consumer("orders", group = "billing")]
async fn bill(_order: Raw, ctx: Ctx) -> Result<(), Failure> {
    global::tracer("shop").in_span("bill", |_| ());
    if ctx.attempt() == 1 { Ok(()) } else { Err(Failure::retry("no such customer")) }
}

#[tokio::test(start_paused = true)]
async fn handlers_and_responders_continue_the_trace_of_the_sender() {
    let spans = Spans::default();
    global::set_tracer_provider(
        SdkTracerProvider::builder().with_simple_exporter(spans.clone()).build(),
    );
    let (dial, broker) = broker();
    let (client, mut peer, _broker) =
        connect(Client::builder("test").dial(dial).hooks(OpenTelemetry::new()), broker).await;

    let request = Context::current_with_span(global::tracer("shop").start("request"));
    let publishing = tokio::spawn({
        let (client, request) = (client.clone(), request.clone());
        async move { client.publish("orders", message("tea")).with_context(request).await }
    });
    let (id, publish) = peer.publish().await;
    peer.publish_ack(id, 7, 1).await;
    publishing.await.unwrap().unwrap();
    request.span().end();

    let app = tokio::spawn(App::new(client.clone()).worker(bill).run_until(std::future::pending()));
    let subscription = peer.consume_ack().await.subscription;
    let headers = publish.items[0].headers.clone();
    let messages = vec![wire::Delivered { headers: headers.clone(), ..delivered(7) }];
    peer.send(
        Opcode::Message,
        None,
        &wire::Deliver { subscription, messages, searched: None, report_begun: false },
    )
    .await;
    peer.expect::<wire::Settle>(Opcode::Ack).await;

    let [request, send, process, bill] =
        ["request", "send orders", "process orders", "bill"].map(|name| spans.named(name));
    for (parent, child) in [(&request, &send), (&send, &process), (&process, &bill)] {
        assert_eq!(
            child.parent_span_id,
            parent.span_context.span_id(),
            "{} and {}",
            parent.name,
            child.name
        );
        assert_eq!(child.span_context.trace_id(), parent.span_context.trace_id());
    }
    assert_eq!(fact(&send, "messaging.message.id"), fact(&process, "messaging.message.id"));
    assert_eq!(
        (fact(&process, "messaging.destination.name"), fact(&process, "qwerq.attempt")),
        ("orders".to_owned(), "1".to_owned())
    );

    spans.0.lock().unwrap().clear();
    let messages = vec![wire::Delivered { attempt: 2, ..delivered(8) }];
    peer.send(
        Opcode::Message,
        None,
        &wire::Deliver { subscription, messages, searched: None, report_begun: false },
    )
    .await;
    peer.expect::<wire::Settle>(Opcode::Nack).await;
    assert_eq!(spans.named("process orders").status, Status::error("no such customer"));

    // The tracer provider is global, so this cannot be a test of its own.
    a_batch_links_to_its_senders(&client, &mut peer, &spans).await;
    a_call_continues_the_trace(&client, &mut peer, &spans).await;
    only_a_fault_fails_the_span_of_a_responder(&client, &mut peer, &spans).await;
    a_call_gets_a_trace_header_only_if_it_fits(&client, &mut peer).await;
    app.abort();
}

#[qwerq::consumer("clicks", batch = 3)]
async fn insert(_clicks: Batch<Raw>) -> Result<(), Failure> {
    Ok(())
}

async fn a_batch_links_to_its_senders(client: &Client, peer: &mut Peer, spans: &Spans) {
    tokio::spawn(App::new(client.clone()).worker(insert).run_until(std::future::pending()));
    let subscription = peer.consume_ack().await.subscription;
    let traced = |seq: u64| {
        let value = format!("00-{seq:032x}-{seq:016x}-01");
        let headers = vec![wire::Header { name: "traceparent".to_owned(), value }];
        wire::Delivered { headers, ..delivered(seq) }
    };
    let messages = vec![traced(21), delivered(22), traced(23)];
    let deliver = wire::Deliver { subscription, messages, ..Default::default() };
    peer.send(Opcode::Message, None, &deliver).await;
    peer.expect::<wire::Settle>(Opcode::Ack).await;

    let span = spans.named("process clicks");
    let linked: Vec<_> = span.links.iter().map(|link| link.span_context.span_id()).collect();
    assert_eq!(linked, [21_u64, 23].map(|id| SpanId::from_bytes(id.to_be_bytes())));
    assert_eq!(span.parent_span_id, SpanId::INVALID);
    assert_eq!(fact(&span, "messaging.batch.message_count"), "3");
}

async fn a_call_continues_the_trace(client: &Client, peer: &mut Peer, spans: &Spans) {
    spans.0.lock().unwrap().clear();
    let contract = ContractInfo::new("prices", "Article", [0; 32], 0);
    let prices = Service::<u64, u64>::of(client, contract, "Price");
    let responder = prices.clone();
    tokio::spawn(async move {
        responder
            .serve(|_, _| async { Ok(global::tracer("shop").in_span("lookup", |_| 990)) })
            .await
    });
    let subscription = peer.consume_ack().await.subscription;

    let request = Context::current_with_span(global::tracer("shop").start("request"));
    let calling = tokio::spawn(async move { prices.call(&7).await }.with_context(request.clone()));
    let (id, call) = peer.expect::<wire::Call>(Opcode::Call).await;
    peer.send(Opcode::Call, None, &wire::Call { subscription, ..call }).await;
    let (_, response) = peer.expect::<wire::CallResponse>(Opcode::CallResponse).await;
    peer.send(Opcode::CallResponse, id, &response).await;
    assert_eq!(calling.await.unwrap().unwrap(), 990);
    request.span().end();

    let chain = ["request", "call prices", "serve prices", "lookup"].map(|name| spans.named(name));
    for pair in chain.windows(2) {
        assert_eq!(pair[1].parent_span_id, pair[0].span_context.span_id(), "{}", pair[1].name);
    }
    assert_eq!(spans.0.lock().unwrap().len(), chain.len(), "the hooks for messages do not run");
}

async fn only_a_fault_fails_the_span_of_a_responder(
    client: &Client,
    peer: &mut Peer,
    spans: &Spans,
) {
    let contract = ContractInfo::new("stock", "Code", [0; 32], 0);
    let stock = Service::<String, u64>::of(client, contract, "Count");
    let fail = |code: String, _| async move {
        Err(match code.strip_prefix("relayed ") {
            Some(code) => CallError::new(code, "as scripted").with_detail("queue", "other"),
            None => CallError::new(code, "as scripted"),
        })
    };
    tokio::spawn(async move {
        stock.serve_with_codes(std::future::pending(), ServeOptions::default(), fail).await
    });
    let subscription = peer.consume_ack().await.subscription;

    for (code, is_answer) in [
        ("not-found", true),
        ("invalid-argument", true),
        ("internal", false),
        ("overloaded", false),
        ("relayed invalid-argument", false),
    ] {
        spans.0.lock().unwrap().clear();
        let payload = bytes_of(&code.to_owned());
        let call = wire::Call { subscription, payload, timeout_ms: 60_000, ..Default::default() };
        peer.send(Opcode::Call, None, &call).await;
        peer.expect::<wire::CallResponse>(Opcode::CallResponse).await;

        let span = spans.named("serve stock");
        assert_eq!(span.status == Status::Unset, is_answer, "{code}");
        assert_eq!(fact(&span, "error.type").is_empty(), is_answer, "{code}");
        assert_eq!(fact(&span, "qwerq.error.code"), if is_answer { code } else { "" });
    }
}

async fn a_call_gets_a_trace_header_only_if_it_fits(client: &Client, peer: &mut Peer) {
    // The value of a `traceparent` has 55 bytes.
    let longest = (32 << 10) - "h0".len() - "traceparent".len() - 55;
    for (given, length, sent) in [(63, 1, 64), (64, 1, 64), (1, longest, 2), (1, longest + 1, 1)] {
        let mut request = Message::new("tea");
        for number in 0..given {
            request = request.header(format!("h{number}"), "x".repeat(length));
        }

        let client = client.clone();
        tokio::spawn(async move { client.call("prices", request, Duration::ZERO).await });
        let (_, call) = peer.expect::<wire::Call>(Opcode::Call).await;
        assert_eq!(call.headers.len(), sent, "{given} headers of {length} bytes");
    }
}
