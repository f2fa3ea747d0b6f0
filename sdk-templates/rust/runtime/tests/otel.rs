//! The hooks for OpenTelemetry against a scripted broker: which spans there are, and whose children
//! they are.

#![expect(clippy::unwrap_used, reason = "tests panic when something is not as scripted")]

use std::sync::{Arc, Mutex};

use crate::support::{broker, connect, delivered, message};
use opentelemetry::Context;
use opentelemetry::context::FutureExt;
use opentelemetry::global;
use opentelemetry::trace::{Status, TraceContextExt, Tracer};
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{SdkTracerProvider, SpanData, SpanExporter};
use qwerq::otel::OpenTelemetry;
use qwerq::proto::{Opcode, wire};
use qwerq::{App, Client, Ctx, Failure, Raw};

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
async fn a_handler_continues_the_trace_of_the_publish() {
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

    let app = tokio::spawn(App::new(client).worker(bill).run_until(std::future::pending()));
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
    app.abort();
}
