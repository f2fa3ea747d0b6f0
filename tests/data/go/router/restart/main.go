// Runs two jobs with one ordering key. The first keeps running until the broker has restarted.
package main

import (
	"context"
	"fmt"
	"log"
	"net"
	"os"
	"time"

	"example.com/shop/queues"
	photosv1 "example.com/shop/queues/photos/v1"
	"example.com/shop/queues/qwerq"
)

type studio struct{ q *queues.Queues }

func (studio) Erase(context.Context, *qwerq.Message[*photosv1.Photo]) error { return nil }

func (s studio) Resize(ctx context.Context, job *qwerq.Message[*photosv1.Photo]) (*photosv1.Thumbnail, error) {
	fmt.Println("resizing", job.Body.Id)
	if job.Body.Id == "first" {
		for s.q.Client().Connected() {
			time.Sleep(time.Millisecond)
		}
		fmt.Println("publishing while offline")
		_, err := s.q.Photos.Erase.Publish(ctx, job.Body)
		check(err)
	}
	return &photosv1.Thumbnail{Url: "/small/" + job.Body.Id}, nil
}

// dial follows the broker to its new port.
func dial(ctx context.Context, _ string) (net.Conn, error) {
	address, err := os.ReadFile("address")
	check(err)
	return new(net.Dialer).DialContext(ctx, "tcp", string(address))
}

func main() {
	ctx := context.Background()
	q, err := queues.Dial(ctx, os.Getenv("QWERQ_BROKER"), qwerq.WithDialer(dial))
	check(err)
	photos := []*photosv1.Photo{{Id: "first"}, {Id: "second"}}
	published, err := q.Photos.Resize.PublishAll(ctx, photos, qwerq.OrderingKey("album"))
	check(err)

	var worker qwerq.Worker
	q.Photos.Implement(&worker, studio{q}, qwerq.Concurrency(4))
	go func() { check(worker.Run(ctx)) }()

	var urls string
	for _, job := range published {
		thumbnail, err := q.Photos.Resize.Wait(ctx, job.ID, 10*time.Minute)
		check(err)
		urls += thumbnail.Url + "\n"
	}
	fmt.Print(urls)
	check(q.Close(ctx))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
