// Reads a payment on every path, and prints its payer. Run by tests/clients/contract_break.rs.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"example.com/reader/queues"
	bankv1 "example.com/reader/queues/bank/v1"
	"example.com/reader/queues/qwerq"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	ctx := context.Background()
	finishedID := must(qwerq.ParseMessageID(os.Args[1]))
	q := must(queues.Dial(ctx, os.Getenv("QWERQ_BROKER")))

	for message, err := range q.Payments.Consume(ctx) {
		fmt.Println("message", must(message, err).Body.Payer)
		break
	}
	for _, message := range must(q.Refunds.Fetch(ctx, 1)) {
		fmt.Println("fetch", message.Body.Payer)
	}
	for letter, err := range q.Payments.DeadLetters(ctx, qwerq.DeadLetterFilter{}) {
		fmt.Println("dead-letter", must(letter, err).Body.Payer)
	}
	fmt.Println("result", must(q.Payments.Wait(ctx, finishedID, time.Minute)).Payer)
	for _, schedule := range must(q.Payments.Schedules(ctx)) {
		fmt.Println("schedule", schedule.Body.Payer)
	}
	fmt.Println("reply", must(q.Quotes.Call(ctx, &bankv1.Payment{})).Payer)

	if _, err := q.Payments.Publish(ctx, &bankv1.Payment{Payer: "ann"}); errors.Is(err, qwerq.ErrContractUnknown) {
		fmt.Println("publish refused")
	} else {
		fmt.Println("publish", must("stored", err))
	}

	serving, stop := context.WithCancel(ctx)
	defer stop()
	err := q.Quotes.Serve(serving, func(_ context.Context, request *bankv1.Payment) (*bankv1.Payment, error) {
		fmt.Println("request", request.Payer)
		stop()
		return &bankv1.Payment{}, nil
	})
	if !errors.Is(err, context.Canceled) {
		log.Fatal(err)
	}
}
