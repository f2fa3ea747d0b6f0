// The Go service of tests/cluster/slow_compat/fleet/restarts, which describes what it does.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"sync"
	"time"

	"example.com/program/qwerq"
)

func exists(file string) bool {
	_, err := os.Stat(file)
	return err == nil
}

func untilExists(file string) {
	for !exists(file) {
		time.Sleep(50 * time.Millisecond)
	}
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	name, next := os.Args[1], os.Args[2]
	ctx := context.Background()
	client, err := qwerq.Dial(ctx, os.Getenv("QWERQ_BROKER"))
	must(err)

	checkout := func(ctx context.Context, order *qwerq.Request) (qwerq.Reply, error) {
		fmt.Fprintf(os.Stderr, "checkout %s\n", order.Payload)
		time.Sleep(250 * time.Millisecond)
		reply, err := client.Call(ctx, "charge-"+next, order.Payload)
		if err == nil {
			_, err = client.Publish(ctx, "events", fmt.Appendf(nil, "paid %s", order.Payload))
		}
		return reply, err
	}
	charge := func(_ context.Context, order *qwerq.Request) (qwerq.Reply, error) {
		fmt.Fprintf(os.Stderr, "charge %s\n", order.Payload)
		time.Sleep(250 * time.Millisecond)
		return qwerq.Reply{Payload: order.Payload}, nil
	}
	worker := qwerq.Worker{
		Handlers: []qwerq.Handler{client.CallHandler("checkout-"+name, checkout), client.CallHandler("charge-"+name, charge)},
		OnReady:  func() { fmt.Println("ready") },
	}
	serving, stopServing := context.WithCancel(ctx)
	served := make(chan error)
	go func() { served <- worker.Run(serving) }()
	untilExists("start")

	var orders sync.WaitGroup
	count := 0
	for ; !exists("stop"); count++ {
		order := fmt.Sprintf("%s-%d", name, count)
		receipt, err := client.Submit(ctx, "events", []byte("placed "+order))
		must(err)
		orders.Add(1)
		go func() {
			defer orders.Done()
			_, placing := receipt.Wait(ctx)
			_, calling := client.Call(ctx, "checkout-"+next, []byte(order))
			if err := errors.Join(placing, calling); err != nil {
				fmt.Fprintf(os.Stderr, "failed %s: %v\n", order, err)
			} else {
				fmt.Fprintf(os.Stderr, "replied %s\n", order)
			}
		}()
		time.Sleep(100 * time.Millisecond)
	}
	orders.Wait()
	fmt.Println(count)

	untilExists("close")
	stopServing()
	must(<-served)
	must(client.Close(ctx))
}
