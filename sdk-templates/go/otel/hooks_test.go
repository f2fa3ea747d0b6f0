package qwerqotel_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	qwerqotel "github.com/jonas/qwer-q/sdk-templates/go/otel"
	qwerq "github.com/jonas/qwer-q/sdk-templates/go/runtime"
	"github.com/jonas/qwer-q/sdk-templates/go/runtime/qwerqtest"
)

// scene is a client with the hooks, and what they have recorded.
type scene struct {
	t        *testing.T
	broker   *qwerqtest.Broker
	client   *qwerq.Client
	provider *sdktrace.TracerProvider
	spans    *tracetest.InMemoryExporter
	metrics  *metric.ManualReader
}

func begin(t *testing.T) *scene {
	s := &scene{t: t, broker: qwerqtest.NewBroker(t), spans: tracetest.NewInMemoryExporter(), metrics: metric.NewManualReader()}
	s.provider = sdktrace.NewTracerProvider(sdktrace.WithSyncer(s.spans))
	hooks := qwerqotel.Hooks(
		qwerqotel.WithTracerProvider(s.provider), qwerqotel.WithMeterProvider(metric.NewMeterProvider(metric.WithReader(s.metrics))),
	)
	var err error
	if s.client, err = qwerq.Dial(t.Context(), s.broker.Address(), qwerq.WithHooks(hooks)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.client.Close(context.Background()) })
	return s
}

// work runs a worker until the test ends.
func (s *scene) work(handler qwerq.Handler) {
	// The span around the worker is nobody's parent.
	ctx, span := s.provider.Tracer("test").Start(s.t.Context(), "main")
	worker := qwerq.Worker{Handlers: []qwerq.Handler{handler}}
	go worker.Run(ctx)
	s.t.Cleanup(func() { span.End() })
}

func (s *scene) span(name string) tracetest.SpanStub {
	s.t.Helper()
	for _, span := range s.spans.GetSpans() {
		if span.Name == name {
			return span
		}
	}
	s.t.Fatalf("no span %s in %v", name, s.spans.GetSpans())
	return tracetest.SpanStub{}
}

func attributes(span tracetest.SpanStub) map[string]string {
	all := map[string]string{}
	for _, attribute := range span.Attributes {
		all[string(attribute.Key)] = attribute.Value.Emit()
	}
	return all
}

func TestAHandlerGoesOnWithTheTraceOfThePublish(t *testing.T) {
	s := begin(t)
	s.work(s.client.Handler("orders", func(ctx context.Context, d *qwerq.Delivery) error {
		_, err := s.client.Publish(ctx, "invoices", nil)
		return err
	}, qwerq.Group("billing")))
	ctx, request := s.provider.Tracer("test").Start(t.Context(), "request")
	if _, err := s.client.Publish(ctx, "orders", []byte("tea")); err != nil {
		t.Fatal(err)
	}
	request.End()
	published := s.broker.Published("orders")[0]
	if handled := s.broker.Deliver("orders", qwerqtest.Message{Payload: published.Payload, Headers: published.Headers, Attempt: 2}); handled.Settlement != qwerqtest.Acked {
		t.Fatalf("%+v", handled)
	}
	send, process, invoice := s.span("send orders"), s.span("process orders"), s.span("send invoices")
	for _, pair := range [][2]tracetest.SpanStub{{s.span("request"), send}, {send, process}, {process, invoice}} {
		parent, child := pair[0], pair[1]
		if child.Parent.SpanID() != parent.SpanContext.SpanID() || child.SpanContext.TraceID() != parent.SpanContext.TraceID() {
			t.Errorf("%s is no child of %s", child.Name, parent.Name)
		}
	}
	about := attributes(process)
	if about["messaging.destination.name"] != "orders" || about["messaging.consumer.group.name"] != "billing" || about["qwerq.attempt"] != "2" {
		t.Error(about)
	}
	if id := attributes(send)["messaging.message.id"]; len(id) != 32 {
		t.Error(id)
	}
}

func TestACallContinuesTheTrace(t *testing.T) {
	s := begin(t)
	tracer := s.provider.Tracer("test")
	go s.client.Serve(t.Context(), "prices", func(ctx context.Context, _ *qwerq.Request) (qwerq.Reply, error) {
		_, lookup := tracer.Start(ctx, "lookup")
		lookup.End()
		return qwerq.Reply{}, nil
	})
	ctx, request := tracer.Start(t.Context(), "request")
	var err error = qwerq.ErrNoResponders
	for errors.Is(err, qwerq.ErrNoResponders) {
		s.spans.Reset()
		_, err = s.client.Call(ctx, "prices", nil)
	}
	if err != nil {
		t.Fatal(err)
	}
	request.End()

	chain := []string{"request", "call prices", "serve prices", "lookup"}
	for i, child := range chain[1:] {
		if s.span(child).Parent.SpanID() != s.span(chain[i]).SpanContext.SpanID() {
			t.Errorf("%s is no child of %s", child, chain[i])
		}
	}
	if spans := s.spans.GetSpans(); len(spans) != len(chain) {
		t.Errorf("the hooks for messages ran too: %v", spans)
	}
}

func TestACallWithFullHeadersGetsNoTraceHeader(t *testing.T) {
	s := begin(t)
	go s.client.Serve(t.Context(), "prices", func(_ context.Context, request *qwerq.Request) (qwerq.Reply, error) {
		return qwerq.Reply{Headers: request.Headers}, nil
	})
	var many []qwerq.PublishOption
	for i := range 64 {
		many = append(many, qwerq.AddHeader(strconv.Itoa(i), "1"))
	}
	large := []qwerq.PublishOption{qwerq.AddHeader("id", strings.Repeat("é", 16<<10-1))}

	for _, headers := range [][]qwerq.PublishOption{many, large} {
		var reply qwerq.Reply
		var err error = qwerq.ErrNoResponders
		for errors.Is(err, qwerq.ErrNoResponders) {
			reply, err = s.client.Call(t.Context(), "prices", nil, headers...)
		}
		if err != nil || len(reply.Headers) != len(headers) {
			t.Errorf("a call with %d headers arrived with %d: %v", len(headers), len(reply.Headers), err)
		}
	}
}

func TestFailuresAreOnTheSpans(t *testing.T) {
	s := begin(t)
	s.work(s.client.Handler("orders", func(context.Context, *qwerq.Delivery) error {
		return qwerq.Reject(qwerq.Fail(qwerq.ErrInvalidArgument, "no such customer"))
	}))
	s.broker.Deliver("orders", qwerqtest.Message{})
	process := s.span("process orders")
	if process.Status.Code != codes.Error || attributes(process)["error.type"] != "invalid-argument" || process.Parent.IsValid() {
		t.Errorf("%+v", process)
	}
	if _, err := s.client.Publish(t.Context(), "orders", make([]byte, 32<<20)); !errors.Is(err, qwerq.ErrMessageTooLarge) {
		t.Error(err)
	}
	if send := s.span("send orders"); send.Status.Code != codes.Error || attributes(send)["error.type"] != "message-too-large" {
		t.Errorf("%+v", send)
	}
}

func TestOnlyAFaultFailsTheSpanOfAResponder(t *testing.T) {
	relayed := &qwerq.Error{Code: qwerq.ErrInvalidArgument, Name: "invalid-argument", Details: map[string]string{"queue": "other"}}
	for returned, answer := range map[error]string{
		fmt.Errorf("wallet 7: %w", qwerq.ErrNotFound):     "not-found",
		qwerq.FailWith("frozen", "call us", nil):          "frozen",
		qwerq.Fail(qwerq.ErrInvalidArgument, "no wallet"): "invalid-argument",
		fmt.Errorf("id: %w", qwerq.ErrInvalidArgument):    "invalid-argument",
		qwerq.AppCode("overloaded"):                       "",
		errors.New("the database is down"):                "",
		relayed:                                           "",
	} {
		s := begin(t)
		go s.client.Serve(t.Context(), "wallets", func(context.Context, *qwerq.Request) (qwerq.Reply, error) {
			return qwerq.Reply{}, returned
		})
		var err error = qwerq.ErrNoResponders
		for errors.Is(err, qwerq.ErrNoResponders) {
			_, err = s.client.Call(t.Context(), "wallets", nil)
		}

		span := s.span("serve wallets")
		about, isFault := attributes(span), answer == ""
		if (span.Status.Code == codes.Error) != isFault || (about["error.type"] != "") != isFault || about["qwerq.error.code"] != answer {
			t.Errorf("%v: %v, %v", returned, span.Status, about)
		}
	}
}

func TestASnoozeIsNoFailure(t *testing.T) {
	s := begin(t)
	s.work(s.client.Handler("orders", func(context.Context, *qwerq.Delivery) error { return qwerq.Snooze(time.Minute) }))
	if handled := s.broker.Deliver("orders", qwerqtest.Message{}); handled.Settlement != qwerqtest.Snoozed {
		t.Errorf("%+v", handled)
	}
	process := s.span("process orders")
	if about := attributes(process); process.Status.Code != codes.Unset || about["error.type"] != "" || about["qwerq.snoozed"] != "true" {
		t.Errorf("%+v", process)
	}
}

func TestABatchHasLinksToTheSpansOfItsMessages(t *testing.T) {
	s := begin(t)
	s.work(s.client.BatchHandler("orders", func(context.Context, []*qwerq.Delivery) error { return nil }, qwerq.Batch(2, time.Hour)))
	if _, err := s.client.PublishAll(t.Context(), "orders", make([]qwerq.Outgoing, 2)); err != nil {
		t.Fatal(err)
	}
	published := s.broker.Published("orders")
	s.broker.DeliverAll("orders", qwerqtest.Message{Headers: published[0].Headers}, qwerqtest.Message{Headers: published[1].Headers})
	process := s.span("process orders")
	if len(process.Links) != 2 || process.Parent.IsValid() || attributes(process)["messaging.batch.message_count"] != "2" {
		t.Errorf("%+v", process)
	}
}

func TestMessagesAreCountedAndMeasured(t *testing.T) {
	s := begin(t)
	s.work(s.client.Handler("orders", func(context.Context, *qwerq.Delivery) error { return nil }))
	for range 3 {
		if _, err := s.client.Publish(t.Context(), "orders", nil); err != nil {
			t.Fatal(err)
		}
	}
	s.broker.Deliver("orders", qwerqtest.Message{})
	var measured metricdata.ResourceMetrics
	if err := s.metrics.Collect(t.Context(), &measured); err != nil {
		t.Fatal(err)
	}
	counts := map[string]int64{}
	for _, metric := range measured.ScopeMetrics[0].Metrics {
		switch data := metric.Data.(type) {
		case metricdata.Sum[int64]:
			counts[metric.Name] = data.DataPoints[0].Value
		case metricdata.Histogram[float64]:
			counts[metric.Name] = int64(data.DataPoints[0].Count)
		}
	}
	want := map[string]int64{
		"messaging.client.sent.messages": 3, "messaging.client.operation.duration": 3,
		"messaging.client.consumed.messages": 1, "messaging.process.duration": 1,
	}
	for name, count := range want {
		if counts[name] != count {
			t.Errorf("%s is %d", name, counts[name])
		}
	}
}
