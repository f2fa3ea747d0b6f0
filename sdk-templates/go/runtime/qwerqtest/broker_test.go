package qwerqtest_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/wrapperspb"

	qwerq "github.com/jonas/qwer-q/sdk-templates/go/runtime"
	"github.com/jonas/qwer-q/sdk-templates/go/runtime/qwerqtest"
)

type text = wrapperspb.StringValue

var (
	orders   = qwerq.Contract{Queue: "orders", MessageType: "google.protobuf.StringValue"}
	invoices = qwerq.Contract{Queue: "invoices", MessageType: "google.protobuf.StringValue"}
	prices   = qwerq.Contract{Queue: "prices", MessageType: "google.protobuf.StringValue", ReplyType: "google.protobuf.StringValue"}
)

// billing is a worker as a program has it: it asks for a price and publishes an invoice.
func billing(c *qwerq.Client) *qwerq.Worker {
	invoice, price := qwerq.NewQueue[*text](c, &invoices), qwerq.NewService[*text, *text](c, &prices)
	return &qwerq.Worker{Handlers: []qwerq.Handler{
		qwerq.NewQueue[*text](c, &orders).Handler(func(ctx context.Context, m *qwerq.Message[*text]) error {
			switch tenant, _ := m.Headers.Get("tenant"); {
			case tenant == "":
				return qwerq.Reject(errors.New("no tenant"))
			case tenant == "busy":
				return qwerq.Snooze(0)
			case m.Attempt < 2:
				return qwerq.RetryAfter(time.Minute, errors.New("not yet"))
			}
			cents, err := price.Call(ctx, m.Body)
			if err != nil {
				return err
			}
			_, err = invoice.Publish(ctx, wrapperspb.String(m.Body.Value+": "+cents.Value), qwerq.AddHeader("tenant", "7"), qwerq.OrderingKey("k"))
			return err
		}),
		price.Handler(func(_ context.Context, article *text) (*text, error) {
			if article.Value == "gold" {
				return nil, qwerq.Fail(qwerq.ErrInvalidArgument, "not for sale")
			}
			return wrapperspb.String("990"), nil
		}),
	}}
}

func dial(t *testing.T, broker *qwerqtest.Broker) *qwerq.Client {
	t.Helper()
	c, err := qwerq.Dial(t.Context(), broker.Address())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
	return c
}

func TestAHandlerIsDrivenWithoutABroker(t *testing.T) {
	broker := qwerqtest.NewBroker(t)
	c := dial(t, broker)
	ended := make(chan error, 1)
	running, stop := context.WithCancel(t.Context())
	go func() { ended <- billing(c).Run(running) }()
	tenant := map[string]string{"tenant": "7"}
	for _, given := range []struct {
		message qwerqtest.Message
		want    string
	}{
		{qwerqtest.Message{Body: wrapperspb.String("tea")}, "rejected: no tenant"},
		{qwerqtest.Message{Body: wrapperspb.String("tea"), Headers: tenant}, "nacked: not yet after 1m0s"},
		{qwerqtest.Message{Body: wrapperspb.String("tea"), Headers: tenant, Attempt: 2}, "acked: "},
		{qwerqtest.Message{Body: wrapperspb.String("gold"), Headers: tenant, Attempt: 2}, "nacked: invalid-argument (1001): not for sale"},
		{qwerqtest.Message{Payload: []byte{0xff}}, "rejected: qwerq: the payload (queue orders, seq 4) is not a google.protobuf.StringValue"},
		{qwerqtest.Message{Headers: map[string]string{"tenant": "busy"}}, "snoozed: snoozed after 0s"},
	} {
		handled := broker.Deliver("orders", given.message)
		got := fmt.Sprintf("%s: %s", handled.Settlement, handled.Reason)
		if handled.RetryAfter != nil {
			got += fmt.Sprint(" after ", *handled.RetryAfter)
		}
		if got[:min(len(got), len(given.want))] != given.want {
			t.Errorf("%s instead of %s", got, given.want)
		}
	}
	published := broker.Published("invoices")
	if len(published) != 1 || published[0].Headers["tenant"] != "7" || published[0].OrderingKey != "k" {
		t.Fatalf("%+v", published)
	}
	var invoice text
	if err := published[0].Decode(&invoice); err != nil || invoice.Value != "tea: 990" {
		t.Error(&invoice, err)
	}
	stop()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

func TestAWorkerEndsThoughAHandlerIgnoresTheEndOfItsContext(t *testing.T) {
	t.Parallel()
	broker := qwerqtest.NewBroker(t)
	c, err := qwerq.Dial(t.Context(), broker.Address(), qwerq.WithGrace(0))
	if err != nil {
		t.Fatal(err)
	}
	begun, finish := make(chan struct{}), make(chan struct{})
	defer close(finish)
	worker := qwerq.Worker{Handlers: []qwerq.Handler{c.Handler("orders", func(context.Context, *qwerq.Delivery) error {
		close(begun)
		<-finish
		return nil
	})}}
	running, stop := context.WithCancel(t.Context())
	settled := make(chan qwerqtest.Handled, 1)
	go func() { settled <- broker.Deliver("orders", qwerqtest.Message{}) }()
	go func() {
		<-begun
		stop()
	}()
	if err := worker.Run(running); err == nil || !strings.Contains(err.Error(), "queue orders has not returned") {
		t.Error(err)
	}
	if err := c.Close(context.Background()); err != nil {
		t.Error(err)
	}
	if handled := <-settled; handled.Settlement != qwerqtest.Nacked {
		t.Errorf("%+v", handled)
	}
}

func TestAHandlerOfBatchesGetsWhatIsDeliveredTogether(t *testing.T) {
	broker := qwerqtest.NewBroker(t)
	c := dial(t, broker)
	running, stop := context.WithCancel(t.Context())
	defer stop()
	handler := func(_ context.Context, messages []*qwerq.Message[*text]) error {
		_ = messages[0].Ack()
		return fmt.Errorf("%d messages", len(messages))
	}
	worker := qwerq.Worker{Handlers: []qwerq.Handler{qwerq.NewQueue[*text](c, &orders).BatchHandler(handler, qwerq.Batch(3, time.Hour))}}
	go worker.Run(running)
	handled := broker.DeliverAll("orders", qwerqtest.Message{}, qwerqtest.Message{Payload: []byte{0xff}}, qwerqtest.Message{})
	if handled[0].Settlement != qwerqtest.Acked || handled[1].Settlement != qwerqtest.Rejected || handled[2].Reason != "2 messages" {
		t.Errorf("%+v", handled)
	}
}

func TestDelayedMessagesAreReplacedAndCancelled(t *testing.T) {
	broker := qwerqtest.NewBroker(t)
	queue := qwerq.NewQueue[*text](dial(t, broker), &orders)
	var last qwerq.Published
	for i, key := range []string{"a", "a", "b", "c"} {
		var err error
		options := []qwerq.PublishOption{qwerq.Delay(time.Hour), qwerq.DelayKey(key), qwerq.Lane("acme"), qwerq.Priority(i - i%2)}
		if last, err = queue.Publish(t.Context(), wrapperspb.String(fmt.Sprint(i)), options...); err != nil || last.Replaced != (i == 1) {
			t.Fatalf("message %d: %+v, %v", i, last, err)
		}
	}
	for _, want := range []bool{true, false} {
		if removed, err := queue.Cancel(t.Context(), "b"); removed != want || err != nil {
			t.Errorf("by key: %v, %v", removed, err)
		}
		if removed, err := queue.CancelByID(t.Context(), last.ID); removed != want || err != nil {
			t.Errorf("by id: %v, %v", removed, err)
		}
	}
	var body text
	left := broker.Delayed("orders")
	if len(left) != 1 || left[0].Decode(&body) != nil || body.Value != "1" || left[0].Lane != "acme" || *left[0].Priority != 0 {
		t.Errorf("left: %+v", left)
	}
}

func TestAPriorityDoesNotWrapAround(t *testing.T) {
	broker := qwerqtest.NewBroker(t)
	c := dial(t, broker)
	for _, priority := range []int{-1, 256, 1 << 30} {
		_, err := c.PublishAtomic(t.Context(), "orders", []qwerq.Outgoing{{}, {Options: []qwerq.PublishOption{qwerq.Priority(priority)}}})
		if !errors.Is(err, qwerq.ErrInvalidArgument) || len(broker.Published("orders")) != 0 {
			t.Errorf("priority %d: %v", priority, err)
		}
	}
}

func TestAHandlerSeesLaneAndPriority(t *testing.T) {
	broker := qwerqtest.NewBroker(t)
	c := dial(t, broker)
	go c.Handle(t.Context(), "orders", func(_ context.Context, d *qwerq.Delivery) error {
		return d.Reject(fmt.Sprintf("%s %d %s", d.Lane, d.Priority, d.DelayKey))
	})
	handled := broker.DeliverAll("orders", qwerqtest.Message{}, qwerqtest.Message{Lane: "acme", Priority: new(int), DelayKey: "k"})
	if handled[0].Reason != " 4 " || handled[1].Reason != "acme 0 k" {
		t.Errorf("%+v", handled)
	}
}
