// Serves Pricing over gRPC, places an order, and prints its shipment.
package main

import (
	"context"
	"fmt"
	"log"
	"net"
	"os"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	moneyv1 "example.com/acme/gen/acme/money/v1"
	shopv1 "example.com/acme/gen/acme/shop/v1"
	"example.com/acme/queues"
)

type pricing struct {
	shopv1.UnimplementedPricingServer
}

func (pricing) AddFee(_ context.Context, order *shopv1.Order) (*shopv1.Order, error) {
	order.Total.Cents += 100
	return order, nil
}

func main() {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	server := grpc.NewServer()
	shopv1.RegisterPricingServer(server, pricing{})
	go server.Serve(listener)
	fmt.Println(listener.Addr())

	ctx := context.Background()
	c, err := queues.Dial(ctx, os.Getenv("QWERQ_BROKER"))
	check(err)
	_, err = c.Placed.Publish(ctx, &shopv1.Order{Id: "o-1", Total: &moneyv1.Money{Cents: 50}})
	check(err)

	for m, err := range c.Shipped.Consume(ctx) {
		check(err)
		fmt.Println(m.Body.Order.Id, m.Body.Order.Total.Cents, status.FromProto(m.Body.Status).Message())
		check(m.Ack())
		break
	}
	check(c.Close(ctx))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
