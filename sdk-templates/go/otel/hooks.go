// Package qwerqotel has hooks for OpenTelemetry: a trace goes on from whoever publishes a message to whoever handles it, and both are measured.
//
//	queues.Dial(ctx, address, qwerq.WithHooks(qwerqotel.Hooks()))
package qwerqotel

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	qwerq "github.com/jonas/qwer-q/sdk-templates/go/runtime"
)

const scope = "qwerq"

// Option changes where spans and measurements go.
type Option func(*providers)

type providers struct {
	tracers trace.TracerProvider
	meters  metric.MeterProvider
}

// WithTracerProvider has spans made by this provider. Default: the global one.
func WithTracerProvider(provider trace.TracerProvider) Option {
	return func(p *providers) { p.tracers = provider }
}

// WithMeterProvider has measurements made by this provider. Default: the global one.
func WithMeterProvider(provider metric.MeterProvider) Option {
	return func(p *providers) { p.meters = provider }
}

// Hooks has a span `send QUEUE` for every message that is published, and a span `process QUEUE` for every call of a handler. The second is a child of
// the first, in whatever program it is: the message's header traceparent says so. A call with several messages has links to their spans
// instead. A handler's context has its span, so that what it publishes belongs to the trace.
//
// Beside them are the metrics messaging.client.sent.messages, messaging.client.consumed.messages, messaging.client.operation.duration and
// messaging.process.duration.
func Hooks(options ...Option) qwerq.Hooks {
	p := providers{otel.GetTracerProvider(), otel.GetMeterProvider()}
	for _, option := range options {
		option(&p)
	}
	tracer, meter := p.tracers.Tracer(scope, trace.WithInstrumentationVersion(qwerq.Version)), newMeter(p.meters)
	return qwerq.Hooks{
		Publish: func(ctx context.Context, publishing *qwerq.Publishing) func(qwerq.Result) {
			began, facts := time.Now(), about("send", publishing.Queue)
			ctx, span := tracer.Start(ctx, "send "+publishing.Queue, trace.WithSpanKind(trace.SpanKindProducer), trace.WithAttributes(facts...))
			propagator().Inject(ctx, outgoing{publishing})
			return func(result qwerq.Result) {
				if result.Err == nil {
					span.SetAttributes(messageID(result.Published.ID))
				}
				facts := append(facts, end(span, result.Err)...)
				meter.sent(ctx, time.Since(began), facts)
			}
		},
		Handle: func(ctx context.Context, attempt *qwerq.Attempt, next func(context.Context) error) error {
			began, facts := time.Now(), about("process", attempt.Queue)
			if attempt.Group != "" {
				facts = append(facts, attribute.String("messaging.consumer.group.name", attempt.Group))
			}
			start := []trace.SpanStartOption{trace.WithSpanKind(trace.SpanKindConsumer), trace.WithAttributes(facts...)}
			if len(attempt.Messages) == 1 {
				message := attempt.Messages[0]
				start = append(start, trace.WithAttributes(messageID(message.ID), attribute.Int64("qwerq.attempt", int64(message.Attempt))))
				if sender(message).IsValid() {
					ctx = Context(ctx, message.Headers)
				} else {
					start = append(start, trace.WithNewRoot())
				}
			} else {
				start = append(start, trace.WithNewRoot(), trace.WithAttributes(attribute.Int("messaging.batch.message_count", len(attempt.Messages))))
				for _, message := range attempt.Messages {
					if sender := sender(message); sender.IsValid() {
						start = append(start, trace.WithLinks(trace.Link{SpanContext: sender, Attributes: []attribute.KeyValue{messageID(message.ID)}}))
					}
				}
			}
			ctx, span := tracer.Start(ctx, "process "+attempt.Queue, start...)
			ended := false
			finish := func(err error) {
				if qwerq.IsSnooze(err) {
					span.SetAttributes(attribute.Bool("qwerq.snoozed", true))
					err = nil
				}
				facts := append(facts, end(span, err)...)
				meter.processed(ctx, time.Since(began), len(attempt.Messages), facts)
			}
			defer func() {
				if !ended {
					// The handler panicked; the client says what follows.
					finish(errPanic)
				}
			}()
			err := next(ctx)
			ended = true
			finish(err)
			return err
		},
	}
}

var errPanic = errors.New("the handler panicked")

// Context gives a context that belongs to the trace of a message. A loop needs it to go on with the trace; handlers have it already.
func Context(ctx context.Context, headers qwerq.Headers) context.Context {
	return propagator().Extract(ctx, incoming(headers))
}

// sender is the span that a message was published in, as far as its headers say.
func sender(message *qwerq.Delivery) trace.SpanContext {
	return trace.SpanContextFromContext(Context(context.Background(), message.Headers))
}

// propagator writes and reads W3C trace context, which the broker reads, and whatever the program has set, such as baggage.
func propagator() propagation.TextMapPropagator {
	return propagation.NewCompositeTextMapPropagator(otel.GetTextMapPropagator(), propagation.TraceContext{})
}

func about(operation, queue string) []attribute.KeyValue {
	// Its capacity is its length, so that whoever appends makes a copy.
	return []attribute.KeyValue{
		attribute.String("messaging.system", "qwerq"), attribute.String("messaging.operation.name", operation),
		attribute.String("messaging.operation.type", operation), attribute.String("messaging.destination.name", queue),
	}
}

func messageID(id qwerq.MessageID) attribute.KeyValue {
	return attribute.String("messaging.message.id", hex.EncodeToString(id[:]))
}

// end ends a span, and gives what its error adds to measurements.
func end(span trace.Span, err error) (facts []attribute.KeyValue) {
	if err != nil {
		kind := fmt.Sprintf("%T", err)
		if said := new(qwerq.Error); errors.As(err, &said) {
			kind = said.Name
		}
		facts = []attribute.KeyValue{attribute.String("error.type", kind)}
		span.SetAttributes(facts...)
		span.SetStatus(codes.Error, err.Error())
	}
	span.End()
	return facts
}

// outgoing writes headers of a message that is about to be published.
type outgoing struct{ publishing *qwerq.Publishing }

func (o outgoing) Get(string) string      { return "" }
func (o outgoing) Keys() []string         { return nil }
func (o outgoing) Set(name, value string) { o.publishing.SetHeader(name, value) }

// incoming reads the headers of a message.
type incoming qwerq.Headers

func (i incoming) Get(name string) string {
	value, _ := qwerq.Headers(i).Get(name)
	return value
}

func (i incoming) Keys() []string {
	names := make([]string, len(i))
	for at, header := range i {
		names[at] = header.Name
	}
	return names
}

func (i incoming) Set(string, string) {}
