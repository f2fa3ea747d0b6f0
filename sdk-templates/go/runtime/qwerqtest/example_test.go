package qwerqtest_test

import (
	"context"
	"errors"
	"testing"

	qwerq "github.com/jonas/qwer-q/sdk-templates/go/runtime"
	"github.com/jonas/qwer-q/sdk-templates/go/runtime/qwerqtest"
)

func ExampleBroker_Deliver() {
	var t *testing.T // The parameter of your test function.

	broker := qwerqtest.NewBroker(t)
	client, err := qwerq.Dial(t.Context(), broker.Address())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close(context.Background())

	go client.Handle(t.Context(), "orders", func(ctx context.Context, d *qwerq.Delivery) error {
		if len(d.Payload) == 0 {
			return qwerq.Reject(errors.New("empty order"))
		}
		return nil
	})

	handled := broker.Deliver("orders", qwerqtest.Message{})
	if handled.Settlement != qwerqtest.Rejected {
		t.Errorf("an empty order was %s, want rejected", handled.Settlement)
	}
}
