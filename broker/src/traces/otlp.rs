//! Converts spans to OTLP messages. `export.rs` sends them.

use std::time::{Instant, SystemTime, UNIX_EPOCH};

use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTracePartialSuccess, ExportTraceServiceRequest, ExportTraceServiceResponse,
};
use opentelemetry_proto::tonic::common::v1::{
    AnyValue, InstrumentationScope, KeyValue, any_value::Value,
};
use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_proto::tonic::trace::v1::{
    ResourceSpans, ScopeSpans, Span as OtlpSpan, Status, span::SpanKind, status::StatusCode,
};
use prost::Message;

use super::span::{Span, Work};

/// Decodes the partial success in a collector's response. It is empty if `body` is not OTLP. A
/// message without rejected spans is a warning.
pub(super) fn partial_success(body: &[u8]) -> ExportTracePartialSuccess {
    let response = ExportTraceServiceResponse::decode(body).unwrap_or_default();
    response.partial_success.unwrap_or_default()
}

/// One reading of the monotonic clock and of the wall clock, to convert between them.
#[derive(Debug, Clone, Copy)]
pub(super) struct Epoch {
    instant: Instant,
    unix_nanos: u64,
}

impl Epoch {
    pub(super) fn now() -> Epoch {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Epoch {
            instant: Instant::now(),
            unix_nanos: u64::try_from(since.as_nanos()).unwrap_or(u64::MAX),
        }
    }

    /// Takes a new reading if the two clocks no longer agree: the machine has slept, or somebody
    /// has set the wall clock. Otherwise the reading stays, so that the spans of one trace fit
    /// together exactly.
    pub(super) fn renew(&mut self) {
        const AGREED_NANOS: u64 = 100_000_000;
        let now = Epoch::now();
        if self.unix_nanos(now.instant).abs_diff(now.unix_nanos) > AGREED_NANOS {
            *self = now;
        }
    }

    fn unix_nanos(&self, at: Instant) -> u64 {
        let nanos =
            |duration: std::time::Duration| u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
        match at.checked_duration_since(self.instant) {
            Some(after) => self.unix_nanos.saturating_add(nanos(after)),
            None => self.unix_nanos.saturating_sub(nanos(self.instant.duration_since(at))),
        }
    }
}

/// A batch of spans of this process; `instance` tells it from other brokers.
pub(super) fn request(spans: &[Span], epoch: Epoch, instance: &str) -> ExportTraceServiceRequest {
    let version = env!("CARGO_PKG_VERSION");
    let resource = Resource {
        attributes: vec![
            text("service.name", "qwer-q"),
            text("service.version", version),
            text("service.instance.id", instance),
        ],
        ..Resource::default()
    };
    let scope = InstrumentationScope {
        name: "qwer-q".to_owned(),
        version: version.to_owned(),
        ..InstrumentationScope::default()
    };
    let scope_spans = ScopeSpans {
        scope: Some(scope),
        spans: spans.iter().map(|span| on_wire(span, epoch)).collect(),
        ..ScopeSpans::default()
    };
    ExportTraceServiceRequest {
        resource_spans: vec![ResourceSpans {
            resource: Some(resource),
            scope_spans: vec![scope_spans],
            ..ResourceSpans::default()
        }],
    }
}

fn on_wire(span: &Span, epoch: Epoch) -> OtlpSpan {
    let mut attributes = vec![
        text("messaging.system", "qwerq"),
        text("messaging.operation.name", span.work.name()),
        text("messaging.destination.name", &span.queue),
    ];
    if let Some(message) = &span.message {
        let id = hex::encode(message);
        attributes.push(text("messaging.message.id", &id));
    }

    if span.attempt > 0 {
        attributes.push(attribute("qwerq.attempt", Value::IntValue(span.attempt.into())));
    }
    if let Some(error) = &span.error {
        attributes.push(text("error.type", error));
    }

    let operation = span.work.name();
    OtlpSpan {
        trace_id: span.parent.trace_id.to_vec(),
        span_id: span.id.to_vec(),
        parent_span_id: span.parent.span_id.to_vec(),
        name: if span.work.names_queue() {
            format!("{operation} {}", span.queue)
        } else {
            operation.to_owned()
        },
        kind: if matches!(span.work, Work::Validate | Work::Commit) {
            SpanKind::Internal.into()
        } else {
            SpanKind::Server.into()
        },
        start_time_unix_nano: epoch.unix_nanos(span.started),
        end_time_unix_nano: epoch.unix_nanos(span.ended),
        attributes,
        status: span
            .error
            .as_ref()
            .map(|error| Status { message: error.clone(), code: StatusCode::Error.into() }),
        ..OtlpSpan::default()
    }
}

fn text(key: &str, value: &str) -> KeyValue {
    attribute(key, Value::StringValue(value.to_owned()))
}

fn attribute(key: &str, value: Value) -> KeyValue {
    let value = Some(AnyValue { value: Some(value) });
    KeyValue { key: key.to_owned(), value, ..KeyValue::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spans_are_not_early_after_a_suspend() {
        const HOUR_NANOS: u64 = 3_600_000_000_000;
        let now = Epoch::now();
        let mut before_suspend = Epoch { unix_nanos: now.unix_nanos - HOUR_NANOS, ..now };
        before_suspend.renew();
        assert!(before_suspend.unix_nanos(now.instant).abs_diff(now.unix_nanos) < HOUR_NANOS / 2);
    }
}
