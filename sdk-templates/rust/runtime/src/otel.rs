//! OpenTelemetry hooks that propagate traces from publishers to handlers and record metrics for
//! both.

use std::time::Instant;

use opentelemetry::context::FutureExt;
use opentelemetry::global::{self, BoxedTracer};
use opentelemetry::metrics::{Counter, Histogram};
use opentelemetry::propagation::{Extractor, Injector, TextMapPropagator};
use opentelemetry::trace::{Link, SpanKind, Status, TraceContextExt, Tracer};
use opentelemetry::{Context, KeyValue};
use opentelemetry_sdk::propagation::TraceContextPropagator;
use qwerq_proto::{APPLICATION_ERROR, Class, ErrorCode, wire};

use crate::handler::ctx::Ctx;
use crate::hooks::{
    CallEnd, HandlerFuture, Hooks, Next, PublishEnd, Publishing, ReplyFuture, status_to_error,
};
use crate::id::MessageId;
use crate::message::Headers;
use crate::rpc::CallInfo;

/// Hooks that trace and measure publishes and handlers.
///
/// ```no_run
/// # async fn run() -> Result<(), qwerq::Error> {
/// use qwerq::Client;
/// use qwerq::otel::OpenTelemetry;
///
/// // After the global providers are set.
/// let client = Client::builder("localhost:9876").hooks(OpenTelemetry::new()).connect().await?;
/// # Ok(())
/// # }
/// ```
///
/// Creates a `send QUEUE` span for each publish and a `process QUEUE` span for each handler
/// attempt. The `traceparent` header makes the latter a child of the former, even across processes.
/// The span of a batch of several messages starts a trace, and links to their `send` spans.
/// Messages that a handler publishes join the same trace. A request/reply call has the spans
/// `call QUEUE` and `serve QUEUE`. An application error, such as `not-found`, does not mark the
/// latter as failed.
#[derive(Debug)]
pub struct OpenTelemetry {
    tracer: BoxedTracer,
    propagator: TraceContextPropagator,
    sent: Counter<u64>,
    consumed: Counter<u64>,
    send_time: Histogram<f64>,
    process_time: Histogram<f64>,
}

impl OpenTelemetry {
    /// Creates hooks that use the current global tracer and meter providers.
    #[must_use]
    pub fn new() -> OpenTelemetry {
        let meter = global::meter("qwerq");
        let counter = |name: &'static str| meter.u64_counter(name).with_unit("{message}").build();
        let histogram = |name: &'static str| {
            let bounds = vec![
                0.005, 0.01, 0.025, 0.05, 0.075, 0.1, 0.25, 0.5, 0.75, 1.0, 2.5, 5.0, 7.5, 10.0,
            ];
            meter.f64_histogram(name).with_unit("s").with_boundaries(bounds).build()
        };
        OpenTelemetry {
            tracer: global::tracer("qwerq"),
            propagator: TraceContextPropagator::new(),
            sent: counter("messaging.client.sent.messages"),
            consumed: counter("messaging.client.consumed.messages"),
            send_time: histogram("messaging.client.operation.duration"),
            process_time: histogram("messaging.process.duration"),
        }
    }

    /// Returns the context in which a message was published.
    fn sender(&self, message: &Ctx) -> Context {
        self.propagator.extract_with_context(&Context::new(), &Incoming(message.headers()))
    }

    /// Returns a link to the `send` span of each message that has one.
    fn links(&self, messages: &[Ctx]) -> Vec<Link> {
        let mut links = Vec::new();
        for message in messages {
            let sender = self.sender(message).span().span_context().clone();
            if sender.is_valid() {
                links.push(Link::new(sender, vec![message_id(message.id())], 0));
            }
        }
        links
    }
}

impl Default for OpenTelemetry {
    fn default() -> OpenTelemetry {
        OpenTelemetry::new()
    }
}

impl Hooks for OpenTelemetry {
    fn publish(&self, publishing: &mut Publishing<'_>) -> Option<PublishEnd> {
        let began = Instant::now();
        let mut facts = about("send", publishing.queue());
        let span = self.tracer.span_builder(format!("send {}", publishing.queue()));
        let span =
            span.with_kind(SpanKind::Producer).with_attributes(facts.clone()).start(&self.tracer);
        let context = Context::current_with_span(span);
        self.propagator.inject_context(&context, &mut Outgoing(publishing));
        let sent = self.sent.clone();
        let send_time = self.send_time.clone();
        Some(Box::new(move |result| {
            let span = context.span();
            match result {
                Ok(published) => span.set_attribute(message_id(published.id)),
                Err(error) => {
                    let kind = error.code().map_or("_OTHER", |code| code.name());
                    facts.push(fail(&context, kind, error.to_string()));
                }
            }

            span.end();
            sent.add(1, &facts);
            send_time.record(began.elapsed().as_secs_f64(), &facts);
        }))
    }

    fn handle<'a>(&'a self, ctx: &'a Ctx, next: Next<'a>) -> HandlerFuture<'a> {
        let began = Instant::now();
        let mut facts = about("process", ctx.queue());
        if !ctx.group().is_empty() {
            facts.push(KeyValue::new("messaging.consumer.group.name", ctx.group().to_owned()));
        }

        let mut attributes = facts.clone();
        let (parent, links) = if let [message] = ctx.messages() {
            attributes.push(message_id(message.id()));
            attributes.push(KeyValue::new("qwerq.attempt", i64::from(message.attempt())));
            (self.sender(message), Vec::new())
        } else {
            let count = i64::try_from(ctx.messages().len()).unwrap_or(i64::MAX);
            attributes.push(KeyValue::new("messaging.batch.message_count", count));
            (Context::new(), self.links(ctx.messages()))
        };
        let span = self
            .tracer
            .span_builder(format!("process {}", ctx.queue()))
            .with_kind(SpanKind::Consumer)
            .with_attributes(attributes)
            .with_links(links)
            .start_with_context(&self.tracer, &parent);
        let context = parent.with_span(span);
        Box::pin(async move {
            let result = next.run().with_context(context.clone()).await;
            let span = context.span();
            if let Err(failure) = &result {
                facts.push(fail(&context, "_OTHER", failure.reason().to_owned()));
            }
            span.end();
            self.consumed.add(ctx.messages().len() as u64, &facts);
            self.process_time.record(began.elapsed().as_secs_f64(), &facts);
            result
        })
    }

    fn before_call(&self, request: &mut Publishing<'_>) -> Option<CallEnd> {
        let span = self
            .tracer
            .span_builder(format!("call {}", request.queue()))
            .with_kind(SpanKind::Client)
            .with_attributes(about("send", request.queue()))
            .start(&self.tracer);
        let context = Context::current_with_span(span);
        self.propagator.inject_context(&context, &mut Outgoing(request));
        Some(Box::new(move |result| {
            if let Err(error) = result {
                fail(
                    &context,
                    error.code().map_or("_OTHER", |code| code.name()),
                    error.to_string(),
                );
            }
            context.span().end();
        }))
    }

    fn around_serve<'a>(
        &'a self,
        queue: &'a str,
        call: &'a CallInfo,
        next: ReplyFuture<'a>,
    ) -> ReplyFuture<'a> {
        let caller =
            self.propagator.extract_with_context(&Context::new(), &Incoming(&call.headers));
        let span = self
            .tracer
            .span_builder(format!("serve {queue}"))
            .with_kind(SpanKind::Server)
            .with_attributes(about("process", queue))
            .start_with_context(&self.tracer, &caller);
        let context = caller.with_span(span);
        Box::pin(async move {
            let result = next.with_context(context.clone()).await;
            if let Err(status) = &result {
                let error = status_to_error(status).into_wire();
                if is_answer(&error) {
                    context.span().set_attribute(KeyValue::new("qwerq.error.code", error.name));
                } else {
                    fail(&context, status.code.name(), status.message.clone());
                }
            }
            context.span().end();
            result
        })
    }
}

/// Returns whether a handler's error rejects the request, which the broker's metrics count as an
/// `application-error`. A rejection that names a queue is the failure of the handler's own request.
fn is_answer(error: &wire::Error) -> bool {
    if error.code == APPLICATION_ERROR {
        return true;
    }
    Class::of(error.code) == Some(Class::Rejection)
        && !error.details.contains_key("queue")
        && error.known_code() != Some(ErrorCode::MessageTooLarge)
}

/// Marks the context's span as failed, and returns the error's attribute for metrics.
fn fail(context: &Context, kind: &'static str, text: String) -> KeyValue {
    let kind = KeyValue::new("error.type", kind);
    context.span().set_attribute(kind.clone());
    context.span().set_status(Status::error(text));
    kind
}

fn about(operation: &'static str, queue: &str) -> Vec<KeyValue> {
    vec![
        KeyValue::new("messaging.system", "qwerq"),
        KeyValue::new("messaging.operation.name", operation),
        KeyValue::new("messaging.operation.type", operation),
        KeyValue::new("messaging.destination.name", queue.to_owned()),
    ]
}

/// In hexadecimal, as the broker's spans have it.
fn message_id(id: MessageId) -> KeyValue {
    KeyValue::new("messaging.message.id", format!("{:032x}", u128::from_be_bytes(*id.as_bytes())))
}

/// Writes headers of a message that is about to be published.
struct Outgoing<'p, 'm>(&'p mut Publishing<'m>);

impl Injector for Outgoing<'_, '_> {
    fn set(&mut self, key: &str, value: String) {
        if !value.is_empty() {
            self.0.set_header(key, value);
        }
    }
}

/// Reads headers of a message.
struct Incoming<'h>(&'h Headers);

impl Extractor for Incoming<'_> {
    fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key)
    }

    fn keys(&self) -> Vec<&str> {
        self.0.iter().map(|(name, _)| name).collect()
    }
}
