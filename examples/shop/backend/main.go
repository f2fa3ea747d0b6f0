// The shop's backend bills orders and makes reports, until Ctrl-C.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"example.com/shop/queues"
	qwerq "github.com/jonas/qwer-q/sdk-templates/go/runtime"
)

// database is what the handlers need of a pool of pgx.
type database interface {
	Begin(ctx context.Context) (pgx.Tx, error)
	Exec(ctx context.Context, statement string, arguments ...any) (pgconn.CommandTag, error)
	QueryRow(ctx context.Context, statement string, arguments ...any) pgx.Row
}

type backend struct {
	db database
	q  *queues.Queues
}

func (b backend) worker() *qwerq.Worker {
	worker := &qwerq.Worker{
		Handlers: []qwerq.Handler{
			b.q.Orders.ProcessHandler(b.bill, qwerq.Group(queues.OrdersGroup_Billing), qwerq.Concurrency(4)),
		},
		OnReady: func() { fmt.Println("the backend is ready") },
	}
	// This compiles only if backend has a method for every job of the service Reports.
	b.q.Reports.Implement(worker, b, qwerq.Concurrency(4))
	return worker
}

func main() {
	ctx, stop := qwerq.StopOnSignal(context.Background())
	defer stop()
	db, err := pgxpool.New(ctx, os.Getenv("DATABASE_URL"))
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()
	q, err := queues.Dial(ctx, cmp.Or(os.Getenv("QWERQ_BROKER"), "localhost:9876"), qwerq.WithWait(30*time.Second))
	if err != nil {
		log.Fatal(err)
	}
	if err := errors.Join(backend{db, q}.worker().Run(ctx), q.Close(context.Background())); err != nil {
		log.Fatal(err)
	}
}
