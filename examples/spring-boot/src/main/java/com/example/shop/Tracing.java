package com.example.shop;

import io.opentelemetry.api.GlobalOpenTelemetry;
import io.opentelemetry.api.trace.Span;
import io.opentelemetry.api.trace.SpanKind;
import io.opentelemetry.api.trace.StatusCode;
import io.opentelemetry.api.trace.propagation.W3CTraceContextPropagator;
import io.opentelemetry.context.Context;
import java.util.Map;
import qwerq.Handler;
import qwerq.SnoozeException;

/** Continues a publisher's trace, which the header {@code traceparent} of its message names. */
final class Tracing {
  private Tracing() {}

  /** Runs each job of a handler in the span {@code process QUEUE}. */
  static <T> Handler<T> traced(String queue, Handler<T> handler) {
    return job -> {
      var propagator = W3CTraceContextPropagator.getInstance();
      var span =
          GlobalOpenTelemetry.getTracer("billing")
              .spanBuilder("process " + queue)
              .setSpanKind(SpanKind.CONSUMER)
              .setParent(propagator.extract(Context.root(), job.headers(), Map::get))
              .startSpan();
      try (var _ = span.makeCurrent()) {
        handler.handle(job);
      } catch (Exception error) {
        if (!(error instanceof SnoozeException)) {
          span.recordException(error).setStatus(StatusCode.ERROR);
        }
        throw error;
      } finally {
        span.end();
      }
    };
  }

  static String currentTraceId() {
    return Span.current().getSpanContext().getTraceId();
  }
}
