package qwerqtest_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"reflect"
	"strings"
	"testing"
	"time"

	qwerq "github.com/jonas/qwer-q/sdk-templates/go/runtime"
	"github.com/jonas/qwer-q/sdk-templates/go/runtime/qwerqtest"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

func clientOf(t *testing.T, broker *qwerqtest.Broker) *qwerq.Client {
	t.Helper()
	client, err := qwerq.Dial(t.Context(), broker.Address())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close(context.Background()) })
	return client
}

func TestADrainRunsTheJobsThatWereOnlySubmitted(t *testing.T) {
	broker := qwerqtest.NewBroker(t)
	consumer := clientOf(t, broker)
	for _, publisher := range []*qwerq.Client{consumer, clientOf(t, broker)} {
		calls := 0
		shorten := func(ctx context.Context, d *qwerq.Delivery) (err error) {
			if calls++; len(d.Payload) > 1 {
				_, err = publisher.Submit(ctx, "notes", d.Payload[1:])
			}
			return err
		}
		if _, err := publisher.Submit(t.Context(), "notes", make([]byte, 50)); err != nil {
			t.Fatal(err)
		}

		worker := &qwerq.Worker{Handlers: []qwerq.Handler{consumer.Handler("notes", shorten)}}
		if err := broker.Drain(t.Context(), worker); err != nil || calls != 50 {
			t.Fatalf("%d of 50 jobs have run: %v", calls, err)
		}
	}
}

func TestADrainErrorWrapsTheErrorOfTheLastAttempt(t *testing.T) {
	broker := qwerqtest.NewBroker(t)
	client := clientOf(t, broker)
	fail := func(_ context.Context, d *qwerq.Delivery) error {
		if d.Attempt == 1 {
			return io.ErrClosedPipe
		}
		return fmt.Errorf("%s: %w", strings.Repeat("long", 5000), io.EOF)
	}
	if _, err := client.Publish(t.Context(), "notes", nil); err != nil {
		t.Fatal(err)
	}

	err := broker.Drain(t.Context(), &qwerq.Worker{Handlers: []qwerq.Handler{client.Handler("notes", fail)}})
	if !errors.Is(err, io.EOF) || errors.Is(err, io.ErrClosedPipe) {
		t.Error("wrong causes:", err)
	}
}

func TestAListedScheduleHasItsOptions(t *testing.T) {
	client := clientOf(t, qwerqtest.NewBroker(t))
	queue := qwerq.NewQueue[*wrapperspb.StringValue](client, &qwerq.Contract{Queue: "notes"})
	for _, want := range []qwerq.ScheduleOptions{
		{},
		{Missed: "all", Jitter: time.Second, Lane: "acme", Headers: qwerq.Headers{{Name: "a", Value: "b"}}},
		{OrderingKey: new(string), Priority: new(int), TTL: new(time.Duration)},
	} {
		want.Every, want.TZ = time.Minute, "UTC"
		if _, err := queue.UpsertSchedule(t.Context(), "digest", wrapperspb.String(""), want); err != nil {
			t.Fatal(err)
		}
		listed, err := queue.Schedules(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if got := listed[0].Options(); !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
}

// go-cmp, with which users' tests compare schedules, panics on an unexported field.
func TestAScheduleHasOnlyExportedFields(t *testing.T) {
	for _, field := range reflect.VisibleFields(reflect.TypeFor[qwerq.Schedule[*wrapperspb.StringValue]]()) {
		if !field.IsExported() {
			t.Error("unexported:", field.Name)
		}
	}
}
