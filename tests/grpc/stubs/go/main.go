// This program reads one request per line from stdin, and sends it to the broker with grpc-go.
// tests/grpc/slow/stubs.rs writes the requests, and checks the answers.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"example.com/stubs/gen/queues"
	rpcv1 "example.com/stubs/gen/qwerq/rpc/v1"
	shopv1 "example.com/stubs/gen/shop/v1"
)

func main() {
	address, token, ca := os.Args[1], os.Args[2], os.Args[3]
	transport := insecure.NewCredentials()
	if ca != "" {
		var err error
		if transport, err = credentials.NewClientTLSFromFile(ca, ""); err != nil {
			log.Fatal(err)
		}
	}
	connection, err := grpc.NewClient(address, grpc.WithTransportCredentials(transport))
	if err != nil {
		log.Fatal(err)
	}
	orders := queues.NewOrdersClient(connection)
	ctx := metadata.AppendToOutgoingContext(context.Background(), "authorization", "Bearer "+token)

	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		answer, err := run(ctx, orders, strings.Fields(lines.Text()))
		if err != nil {
			answer = "error " + err.Error()
		}
		fmt.Println(answer)
	}
}

func run(ctx context.Context, orders queues.OrdersClient, words []string) (string, error) {
	number, _ := strconv.ParseInt(words[len(words)-1], 10, 64)
	switch words[0] {
	case "publish":
		order := &shopv1.Order{Id: words[1], TotalCents: number}
		_, err := orders.Publish(ctx, &queues.OrdersMessage{Body: order})
		return "published", err
	case "take":
		request := &rpcv1.TakeRequest{LeaseMs: uint64(number), WaitMs: new(uint32(200))}
		taken, err := orders.Take(ctx, request)
		for _, job := range taken.GetJobs() {
			return fmt.Sprintf("%s %d %s", job.Body.Id, job.Delivery.Attempt, job.Delivery.Lease), nil
		}
		return "none", err
	default:
		method := orders.Ack
		if words[0] == "renew" {
			method = orders.Renew
		}
		settled, err := method(ctx, &rpcv1.Leases{Leases: words[1:]})
		return fmt.Sprint("lost ", len(settled.GetLost())), err
	}
}
