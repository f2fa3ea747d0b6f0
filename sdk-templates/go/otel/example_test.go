package qwerqotel_test

import (
	"context"
	"log"

	qwerqotel "github.com/jonas/qwer-q/sdk-templates/go/otel"
	qwerq "github.com/jonas/qwer-q/sdk-templates/go/runtime"
)

func ExampleHooks() {
	ctx := context.Background()
	client, err := qwerq.Dial(ctx, "localhost:9876", qwerq.WithHooks(qwerqotel.Hooks()))
	if err != nil {
		log.Print(err)
		return
	}
	defer client.Close(context.Background())

	// This creates the span "send orders" and adds a traceparent header to the message.
	if _, err := client.Publish(ctx, "orders", []byte("order 42")); err != nil {
		log.Print(err)
	}
}
