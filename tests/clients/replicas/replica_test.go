// Serves and calls one replica's queue. Run by tests/clients/replicas.rs.
package replica

import (
	"context"
	"errors"
	"fmt"
	"os"
	"testing"

	"example.com/replica/queues"
	depotv1 "example.com/replica/queues/depot/v1"
	"example.com/replica/queues/qwerq"
	"example.com/replica/queues/qwerq/qwerqtest"
)

const name = "depots.berlin.get_stock"

type method = *qwerq.Service[*depotv1.StockRequest, *depotv1.StockLevel]

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func getStock(_ context.Context, request *depotv1.StockRequest) (*depotv1.StockLevel, error) {
	if request.Article == "lost" {
		return &depotv1.StockLevel{Available: -1}, nil
	}
	return &depotv1.StockLevel{Available: 5}, nil
}

func report(t *testing.T, label string, handle method) {
	line := []any{label}
	for _, article := range []string{"tea", "", "lost"} {
		level, err := handle.Call(t.Context(), &depotv1.StockRequest{Article: article})
		var refusal *qwerq.Error
		if errors.As(err, &refusal) {
			line = append(line, refusal.Name)
			continue
		}
		check(t, err)
		line = append(line, level.Available)
	}
	fmt.Println(line...)
}

func whileServing(t *testing.T, handle method, body func()) {
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	ready, ended := make(chan struct{}), make(chan error)
	worker := qwerq.Worker{
		Handlers: []qwerq.Handler{handle.Handler(getStock)},
		OnReady:  func() { close(ready) },
	}
	go func() { ended <- worker.Run(ctx) }()
	<-ready
	body()
	stop()
	check(t, <-ended)
}

func TestReplica(t *testing.T) {
	ctx := t.Context()
	q, err := queues.Dial(ctx, os.Getenv("QWERQ_BROKER"))
	check(t, err)
	berlin := q.WarehouseGetStock.Named(name)
	report(t, "before", berlin)
	check(t, q.WarehouseGetStock.CreateNamed(ctx, name))
	whileServing(t, berlin, func() {
		check(t, q.WarehouseGetStock.CreateNamed(ctx, name))
		report(t, "created", berlin)
		report(t, "declared", q.WarehouseGetStock)
	})
	check(t, q.Client().DeleteQueue(ctx, name))
	report(t, "deleted", berlin)
	check(t, q.Close(ctx))

	fake, err := queues.Dial(ctx, qwerqtest.NewBroker(t).Address())
	check(t, err)
	berlin = fake.WarehouseGetStock.Named(name)
	whileServing(t, berlin, func() { report(t, "in-memory", berlin) })
	check(t, fake.Close(ctx))
}
