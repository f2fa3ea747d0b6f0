package qwerq_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"time"

	"google.golang.org/protobuf/types/known/wrapperspb"

	qwerq "github.com/jonas/qwer-q/sdk-templates/go/runtime"
)

func ExampleDial() {
	ctx := context.Background()
	client, err := qwerq.Dial(ctx, "localhost:9876",
		qwerq.WithName("billing"),
		qwerq.WithWait(30*time.Second), // The broker may still be starting.
		qwerq.WithHooks(qwerq.LogHooks(slog.Default())),
	)
	if err != nil {
		log.Print(err)
		return
	}
	defer client.Close(context.Background())

	fmt.Println(client.State())
}

func ExampleClient_Publish() {
	ctx := context.Background()
	client, err := qwerq.Dial(ctx, "localhost:9876")
	if err != nil {
		log.Print(err)
		return
	}
	defer client.Close(context.Background())

	published, err := client.Publish(ctx, "orders", []byte("order 42"),
		qwerq.OrderingKey("customer-7"),
		qwerq.IdempotencyKey("order-42"),
	)
	switch {
	case err == nil:
		fmt.Println("stored as", published.ID)
	case qwerq.IsRetryable(err):
		fmt.Println("try again later:", err)
	default:
		fmt.Println("failed:", err)
	}
}

func ExampleClient_Submit() {
	ctx := context.Background()
	client, err := qwerq.Dial(ctx, "localhost:9876")
	if err != nil {
		log.Print(err)
		return
	}
	defer client.Close(context.Background())

	var receipts []*qwerq.Receipt
	for i := range 100 {
		receipt, err := client.Submit(ctx, "orders", fmt.Appendf(nil, "order %d", i))
		if err != nil {
			log.Print(err)
			return
		}
		receipts = append(receipts, receipt)
	}

	for _, receipt := range receipts {
		if _, err := receipt.Wait(ctx); err != nil {
			log.Print(err)
		}
	}
}

func ExampleClient_PublishAll() {
	ctx := context.Background()
	client, err := qwerq.Dial(ctx, "localhost:9876")
	if err != nil {
		log.Print(err)
		return
	}
	defer client.Close(context.Background())

	_, err = client.PublishAll(ctx, "orders", []qwerq.Outgoing{
		{Payload: []byte("order 1")},
		{Payload: []byte("order 2"), Options: []qwerq.PublishOption{qwerq.Priority(9)}},
	})
	var batch *qwerq.BatchError
	if errors.As(err, &batch) {
		for i, result := range batch.Results {
			if result.Err != nil {
				log.Printf("message %d: %v", i, result.Err)
			}
		}
	}
}

// Merge a report once all of its pages are rendered, or after an hour at the latest.
func ExampleClient_PublishParts() {
	ctx := context.Background()
	client, err := qwerq.Dial(ctx, "localhost:9876")
	if err != nil {
		log.Print(err)
		return
	}
	defer client.Close(context.Background())

	pages := []qwerq.Outgoing{{Payload: []byte("page 1")}, {Payload: []byte("page 2")}}
	merge := client.AfterParts("merge", []byte("report 7"), "report-7", time.Hour)
	if _, err := client.PublishParts(ctx, "render", pages, merge); err != nil {
		log.Print(err)
	}
}

func ExampleClient_Cancel() {
	ctx := context.Background()
	client, err := qwerq.Dial(ctx, "localhost:9876")
	if err != nil {
		log.Print(err)
		return
	}
	defer client.Close(context.Background())

	_, err = client.Publish(ctx, "reminders", []byte("cart 7"),
		qwerq.Delay(24*time.Hour), qwerq.DelayKey("cart-7"))
	if err != nil {
		log.Print(err)
		return
	}

	removed, err := client.Cancel(ctx, "reminders", "cart-7")
	if err != nil {
		log.Print(err)
		return
	}
	fmt.Println("removed:", removed)
}

func ExampleClient_Handle() {
	ctx, stop := qwerq.StopOnSignal(context.Background())
	defer stop()

	client, err := qwerq.Dial(ctx, "localhost:9876")
	if err != nil {
		log.Print(err)
		return
	}
	defer client.Close(context.Background())

	err = client.Handle(ctx, "orders", func(ctx context.Context, d *qwerq.Delivery) error {
		if len(d.Payload) == 0 {
			return qwerq.Reject(errors.New("empty order")) // Retrying would not help.
		}
		fmt.Printf("billing %s\n", d.Payload)
		return nil
	}, qwerq.Group("billing"), qwerq.Concurrency(8))
	if !errors.Is(err, context.Canceled) {
		log.Print(err)
	}
}

func ExampleClient_Consume() {
	ctx, stop := qwerq.StopOnSignal(context.Background())
	defer stop()

	client, err := qwerq.Dial(ctx, "localhost:9876")
	if err != nil {
		log.Print(err)
		return
	}
	defer client.Close(context.Background())

	for delivery, err := range client.Consume(ctx, "orders") {
		if err != nil {
			log.Print(err)
			return
		}
		fmt.Printf("received %s\n", delivery.Payload)
		delivery.Ack()
	}
}

func ExampleClient_Fetch() {
	ctx := context.Background()
	client, err := qwerq.Dial(ctx, "localhost:9876")
	if err != nil {
		log.Print(err)
		return
	}
	defer client.Close(context.Background())

	deliveries, err := client.Fetch(ctx, "orders", 10, qwerq.Wait(5*time.Second))
	if err != nil {
		log.Print(err)
		return
	}
	for _, delivery := range deliveries {
		fmt.Printf("received %s\n", delivery.Payload)
		delivery.Ack()
	}
}

func ExampleWorker() {
	ctx, stop := qwerq.StopOnSignal(context.Background())
	defer stop()

	client, err := qwerq.Dial(ctx, "localhost:9876")
	if err != nil {
		log.Print(err)
		return
	}
	defer client.Close(context.Background())

	bill := func(ctx context.Context, d *qwerq.Delivery) error {
		fmt.Printf("billing %s\n", d.Payload)
		return nil
	}
	index := func(ctx context.Context, batch []*qwerq.Delivery) error {
		fmt.Println("indexing", len(batch), "products")
		return nil
	}

	worker := qwerq.Worker{Handlers: []qwerq.Handler{
		client.Handler("orders", bill, qwerq.Timeout(time.Minute)),
		client.BatchHandler("products", index, qwerq.Batch(500, time.Second)),
	}}
	if err := worker.Run(ctx); err != nil {
		log.Print(err)
	}
}

func ExampleClient_Call() {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()

	client, err := qwerq.Dial(ctx, "localhost:9876")
	if err != nil {
		log.Print(err)
		return
	}
	defer client.Close(context.Background())

	reply, err := client.Call(ctx, "greetings", []byte("Ada"))
	if err != nil {
		log.Print(err)
		return
	}
	fmt.Printf("%s\n", reply.Payload)
}

func ExampleClient_Serve() {
	ctx, stop := qwerq.StopOnSignal(context.Background())
	defer stop()

	client, err := qwerq.Dial(ctx, "localhost:9876")
	if err != nil {
		log.Print(err)
		return
	}
	defer client.Close(context.Background())

	greet := func(ctx context.Context, request *qwerq.Request) (qwerq.Reply, error) {
		if len(request.Payload) == 0 {
			return qwerq.Reply{}, qwerq.Fail(qwerq.ErrInvalidArgument, "the name is empty")
		}
		return qwerq.Reply{Payload: fmt.Appendf(nil, "Hello, %s", request.Payload)}, nil
	}
	if err := client.Serve(ctx, "greetings", greet); !errors.Is(err, context.Canceled) {
		log.Print(err)
	}
}

// Wait for the result of a Process handler. The queue must keep records.
func ExampleClient_Wait() {
	ctx := context.Background()
	client, err := qwerq.Dial(ctx, "localhost:9876")
	if err != nil {
		log.Print(err)
		return
	}
	defer client.Close(context.Background())

	published, err := client.Publish(ctx, "reports", []byte("report 7"))
	if err != nil {
		log.Print(err)
		return
	}

	result, err := client.Wait(ctx, "reports", published.ID, time.Minute)
	if err != nil {
		log.Print(err)
		return
	}
	fmt.Printf("%s\n", result)
}

func ExampleClient_DeadLetters() {
	ctx := context.Background()
	client, err := qwerq.Dial(ctx, "localhost:9876")
	if err != nil {
		log.Print(err)
		return
	}
	defer client.Close(context.Background())

	filter := qwerq.DeadLetterFilter{Since: time.Now().Add(-time.Hour)}
	for letter, err := range client.DeadLetters(ctx, "orders", filter) {
		if err != nil {
			log.Print(err)
			return
		}
		fmt.Println(letter.ID, letter.Reason, letter.Error)
	}
}

func ExampleQueue() {
	ctx, stop := qwerq.StopOnSignal(context.Background())
	defer stop()

	client, err := qwerq.Dial(ctx, "localhost:9876")
	if err != nil {
		log.Print(err)
		return
	}
	defer client.Close(context.Background())

	// Generated code normally creates the queue, with your own message type.
	names := qwerq.NewQueue[*wrapperspb.StringValue](client, &qwerq.Contract{Queue: "names"})
	_, err = names.Publish(ctx, wrapperspb.String("Ada"))
	if err != nil {
		log.Print(err)
		return
	}

	greet := func(ctx context.Context, m *qwerq.Message[*wrapperspb.StringValue]) error {
		fmt.Println("Hello,", m.Body.GetValue())
		return nil
	}
	if err := names.Handle(ctx, greet); !errors.Is(err, context.Canceled) {
		log.Print(err)
	}
}

func ExampleQueueOutbox_Publish() {
	ctx := context.Background()
	db, err := sql.Open("pgx", "postgres://localhost/shop") // Import a driver for this.
	if err != nil {
		log.Print(err)
		return
	}
	defer db.Close()

	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		log.Print(err)
		return
	}
	defer tx.Rollback()

	// Generated code normally creates the outbox, with your own message type.
	signups := qwerq.NewOutbox[*wrapperspb.StringValue](&qwerq.Contract{Queue: "signups"})
	_, err = signups.Publish(ctx, qwerq.Tx(tx.ExecContext), wrapperspb.String("Ada"))
	if err != nil {
		log.Print(err)
		return
	}

	// The message is published only if the transaction commits.
	if err := tx.Commit(); err != nil {
		log.Print(err)
	}
}
