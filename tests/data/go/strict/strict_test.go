package shop

import (
	"context"
	"errors"
	"testing"
	"time"

	"example.com/shop/queues"
	"example.com/shop/queues/qwerq"
	"example.com/shop/queues/qwerq/qwerqtest"
	shopv1 "example.com/shop/queues/shop/v1"
)

func dial(t *testing.T) (*qwerqtest.Broker, *queues.Queues) {
	broker := qwerqtest.NewBroker(t)
	c, err := queues.Dial(t.Context(), broker.Address())
	if err != nil {
		t.Fatal(err)
	}
	return broker, c
}

func TestASubsetIsReadButNotForwarded(t *testing.T) {
	broker, c := dial(t)
	bill := func(ctx context.Context, m *qwerq.Message[queues.OrdersSubset]) error {
		if m.Body.GetId() != "o-1" || m.Body.GetCard() != "visa" || !m.IsLastAttempt() {
			t.Errorf("%+v", m)
		}
		_, err := c.Quotes.Publish(ctx, m.Body.(*shopv1.Order))
		return err
	}
	go c.Orders.Handle(t.Context(), bill, qwerq.Group(queues.OrdersGroup_Billing))

	order := &shopv1.Order{Id: "o-1", Most: 7, Payment: &shopv1.Order_Card{Card: "visa"}}
	handled := broker.Deliver("orders", qwerqtest.Message{Body: order, LastAttempt: true})
	if handled.Settlement != qwerqtest.Nacked || len(broker.Published("quotes")) != 0 {
		t.Errorf("%+v", handled)
	}
}

func TestAHandlerOfASubsetReturnsAResult(t *testing.T) {
	broker, c := dial(t)
	broker.Forward("quotes")
	price := func(_ context.Context, m *qwerq.Message[queues.QuotesSubset]) (*shopv1.Quote, error) {
		return &shopv1.Quote{Cents: uint64(len(m.Body.GetTags()))}, nil
	}
	go c.Quotes.Process(t.Context(), price)

	published, err := c.Quotes.Publish(t.Context(), &shopv1.Order{Tags: []string{"a", "b"}})
	if err != nil {
		t.Fatal(err)
	}
	if quote, err := c.Quotes.Wait(t.Context(), published.ID, time.Minute); quote.GetCents() != 2 {
		t.Errorf("%v: %v", quote, err)
	}
}

func TestAnUndeclaredGroupIsRefused(t *testing.T) {
	_, c := dial(t)
	mistyped := qwerq.Group("biling")
	if _, err := c.Orders.Subscribe(t.Context(), mistyped); !errors.Is(err, qwerq.ErrInvalidArgument) {
		t.Error(err)
	}
	if _, err := c.Orders.Fetch(t.Context(), 1, mistyped); !errors.Is(err, qwerq.ErrInvalidArgument) {
		t.Error(err)
	}
	// This queue declares no groups.
	if _, err := c.Requests.Subscribe(t.Context(), mistyped); err != nil {
		t.Error(err)
	}
}
