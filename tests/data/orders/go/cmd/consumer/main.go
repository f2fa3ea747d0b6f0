// Bills orders until Ctrl-C: go run ./cmd/consumer.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"example.com/orders/queues"
	"example.com/orders/queues/qwerq"
	shopv1 "example.com/orders/queues/shop/v1"
)

func main() {
	ctx, stop := qwerq.StopOnSignal(context.Background())
	defer stop()
	if err := run(ctx); err != nil {
		log.Fatal(err)
	}
	fmt.Println("stopped")
}

func run(ctx context.Context) (err error) {
	// The broker may start after its consumers.
	c, err := queues.Dial(ctx, cmp.Or(os.Getenv("QWERQ_BROKER"), "localhost:9876"), qwerq.WithWait(30*time.Second))
	if err != nil {
		return err
	}
	// Has the last acks confirmed.
	defer func() { err = cmp.Or(err, c.Close(context.WithoutCancel(ctx))) }()
	return worker(c).Run(ctx)
}

func worker(c *queues.Queues) *qwerq.Worker {
	return &qwerq.Worker{
		Handlers: []qwerq.Handler{c.Orders.Handler(handle, qwerq.Group("billing"))},
		OnReady:  func() { fmt.Println("waiting for orders") },
	}
}

// handle bills an order. When it fails the order comes again after the queue's retry_backoff.
func handle(_ context.Context, order *qwerq.Message[*shopv1.Order]) error {
	if err := bill(order.Body, order.Attempt); err != nil {
		fmt.Printf("cannot bill %s, attempt %d: %v\n", order.Body.Id, order.Attempt, err)
		return err
	}
	fmt.Printf("billed %s, attempt %d\n", order.Body.Id, order.Attempt)
	return nil
}

// bill stands for a real payment provider, which is slow to decide about large orders.
func bill(order *shopv1.Order, attempt uint32) error {
	if order.TotalCents > 1_000 && attempt == 1 {
		return errors.New("the payment provider wants more time")
	}
	return nil
}
