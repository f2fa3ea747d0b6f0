package qwerqotel

import (
	"context"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"
)

// meter has the instruments that OpenTelemetry's conventions for messaging name.
type meter struct {
	sentMessages, consumedMessages metric.Int64Counter
	sendTime, processTime          metric.Float64Histogram
}

func newMeter(provider metric.MeterProvider) *meter {
	instruments := provider.Meter(scope)
	counter := func(name, about string) metric.Int64Counter {
		made, err := instruments.Int64Counter(name, metric.WithUnit("{message}"), metric.WithDescription(about))
		if err != nil {
			otel.Handle(err)
		}
		return made
	}
	histogram := func(name, about string) metric.Float64Histogram {
		made, err := instruments.Float64Histogram(name, metric.WithUnit("s"), metric.WithDescription(about),
			metric.WithExplicitBucketBoundaries(0.005, 0.01, 0.025, 0.05, 0.075, 0.1, 0.25, 0.5, 0.75, 1, 2.5, 5, 7.5, 10))
		if err != nil {
			otel.Handle(err)
		}
		return made
	}
	return &meter{
		sentMessages:     counter("messaging.client.sent.messages", "Messages that the program has published."),
		consumedMessages: counter("messaging.client.consumed.messages", "Messages delivered to handlers."),
		sendTime:         histogram("messaging.client.operation.duration", "Duration of publishes."),
		processTime:      histogram("messaging.process.duration", "Duration of handler calls."),
	}
}

func (m *meter) sent(ctx context.Context, took time.Duration, facts []attribute.KeyValue) {
	with := metric.WithAttributeSet(attribute.NewSet(facts...))
	m.sentMessages.Add(ctx, 1, with)
	m.sendTime.Record(ctx, took.Seconds(), with)
}

func (m *meter) processed(ctx context.Context, took time.Duration, messages int, facts []attribute.KeyValue) {
	with := metric.WithAttributeSet(attribute.NewSet(facts...))
	m.consumedMessages.Add(ctx, int64(messages), with)
	m.processTime.Record(ctx, took.Seconds(), with)
}
