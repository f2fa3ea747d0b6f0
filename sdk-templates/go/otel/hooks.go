// Package qwerqotel provides OpenTelemetry hooks for the QWER-Q client. The hooks propagate trace
// context from publishers to handlers and record messaging metrics.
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

// codeApplication is the number that all application errors share.
const codeApplication qwerq.Code = 1200

// Option configures [Hooks].
type Option func(*providers)

type providers struct {
	tracers trace.TracerProvider
	meters  metric.MeterProvider
}

// WithTracerProvider sets the provider used to create spans. The default is the global provider.
func WithTracerProvider(provider trace.TracerProvider) Option {
	return func(p *providers) { p.tracers = provider }
}

// WithMeterProvider sets the provider used to record metrics. The default is the global provider.
func WithMeterProvider(provider metric.MeterProvider) Option {
	return func(p *providers) { p.meters = provider }
}

// Hooks returns hooks that create a "send QUEUE" span for each published message and a "process
// QUEUE" span for each handler call. The traceparent header makes the process span a child of the
// send span, even across programs. The span of a batch links to its messages' send spans instead. A
// handler's context carries its span, so messages published with it join the trace. A
// request/reply call has the spans "call QUEUE" and "serve QUEUE". An application error, such as
// [qwerq.ErrNotFound], does not mark the latter as failed.
//
// The hooks also record the metrics messaging.client.sent.messages,
// messaging.client.consumed.messages, messaging.client.operation.duration and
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
					// The handler panicked. Record the failure and let the panic propagate.
					finish(errPanic)
				}
			}()
			err := next(ctx)
			ended = true
			finish(err)
			return err
		},
		AroundCall: func(ctx context.Context, request *qwerq.Publishing, next func(context.Context) (qwerq.Reply, error)) (qwerq.Reply, error) {
			facts := trace.WithAttributes(about("send", request.Queue)...)
			ctx, span := tracer.Start(ctx, "call "+request.Queue, trace.WithSpanKind(trace.SpanKindClient), facts)
			propagator().Inject(ctx, outgoing{request})
			return observe(ctx, next, func(err error) { end(span, err) })
		},
		AroundServe: func(ctx context.Context, request *qwerq.Request, next func(context.Context) (qwerq.Reply, error)) (qwerq.Reply, error) {
			// A call without a trace must not join the one in which the responder was started.
			ctx = Context(trace.ContextWithSpanContext(ctx, trace.SpanContext{}), request.Headers)
			facts := trace.WithAttributes(about("process", request.Queue)...)
			ctx, span := tracer.Start(ctx, "serve "+request.Queue, trace.WithSpanKind(trace.SpanKindServer), facts)
			return observe(ctx, next, func(err error) {
				if code := answerCode(err); code != "" {
					span.SetAttributes(attribute.String("qwerq.error.code", code))
					err = nil
				}
				end(span, err)
			})
		},
	}
}

// observe runs one side of a call, and passes its outcome to finish even if it panics.
func observe(ctx context.Context, next func(context.Context) (qwerq.Reply, error), finish func(error)) (qwerq.Reply, error) {
	outcome := errPanic
	defer func() { finish(outcome) }()
	reply, err := next(ctx)
	outcome = err
	return reply, err
}

// answerCode returns the code of a handler's error that rejects the request, which the broker's
// metrics count as an application-error. For a fault it returns "".
func answerCode(err error) string {
	var code qwerq.AppCode
	if errors.As(err, &code) {
		err = qwerq.FailWith(code, "", nil)
	}
	var failed *qwerq.Error
	if !errors.As(err, &failed) {
		if errors.Is(err, qwerq.ErrInvalidArgument) && !errors.Is(err, context.DeadlineExceeded) {
			return qwerq.ErrInvalidArgument.String()
		}
		return ""
	}

	// A rejection that names a queue is the failure of the handler's own request.
	isRejection := failed.Code/1000 == 1 && failed.Details["queue"] == "" && failed.Code != qwerq.ErrMessageTooLarge
	if failed.Code == codeApplication || isRejection {
		return failed.Name
	}
	return ""
}

var errPanic = errors.New("the handler panicked")

// Context returns a copy of ctx with the trace context from a message's headers. Use it to continue
// the trace in a Consume loop. Handlers already receive such a context.
func Context(ctx context.Context, headers qwerq.Headers) context.Context {
	return propagator().Extract(ctx, incoming(headers))
}

// sender returns the publisher's span context from a message's headers.
func sender(message *qwerq.Delivery) trace.SpanContext {
	return trace.SpanContextFromContext(Context(context.Background(), message.Headers))
}

// propagator combines the application's propagator with W3C trace context, which the broker reads.
func propagator() propagation.TextMapPropagator {
	return propagation.NewCompositeTextMapPropagator(otel.GetTextMapPropagator(), propagation.TraceContext{})
}

func about(operation, queue string) []attribute.KeyValue {
	// The slice has no spare capacity, so appending to it makes a copy.
	return []attribute.KeyValue{
		attribute.String("messaging.system", "qwerq"), attribute.String("messaging.operation.name", operation),
		attribute.String("messaging.operation.type", operation), attribute.String("messaging.destination.name", queue),
	}
}

func messageID(id qwerq.MessageID) attribute.KeyValue {
	return attribute.String("messaging.message.id", hex.EncodeToString(id[:]))
}

// end ends a span and returns the metric attributes for its error.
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
