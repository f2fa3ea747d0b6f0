// The backend without a broker or a database: go test.
package main

import (
	"context"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"example.com/shop/queues"
	shopv1 "example.com/shop/queues/shop/v1"
	"github.com/jonas/qwer-q/sdk-templates/go/runtime/qwerqtest"
)

// fakeDB answers each query with its next row, and counts the messages for the outbox. It is its own transaction.
type fakeDB struct {
	pgx.Tx
	rows      []row
	published int
}

// row is nil if the query finds nothing.
type row []int64

func (r row) Scan(targets ...any) error {
	if r == nil {
		return pgx.ErrNoRows
	}
	for i, target := range targets {
		*target.(*int64) = r[i]
	}
	return nil
}

func (db *fakeDB) Begin(context.Context) (pgx.Tx, error) { return db, nil }
func (db *fakeDB) Commit(context.Context) error          { return nil }
func (db *fakeDB) Rollback(context.Context) error        { return nil }

func (db *fakeDB) Exec(_ context.Context, statement string, _ ...any) (pgconn.CommandTag, error) {
	db.published += strings.Count(statement, "into qwerq_outbox")
	return pgconn.CommandTag{}, nil
}

func (db *fakeDB) QueryRow(context.Context, string, ...any) (next pgx.Row) {
	next, db.rows = db.rows[0], db.rows[1:]
	return next
}

func start(t *testing.T, db *fakeDB) *qwerqtest.Broker {
	broker := qwerqtest.NewBroker(t)
	q, err := queues.Dial(t.Context(), broker.Address())
	if err != nil {
		t.Fatal(err)
	}
	go backend{db, q}.worker().Run(t.Context())
	return broker
}

func TestAnOrderThatComesTwiceGetsOneInvoiceAndOneMail(t *testing.T) {
	db := &fakeDB{rows: []row{{7}, nil, {7}}}
	broker := start(t, db)
	for range 2 {
		var invoice shopv1.Invoice
		err := broker.Deliver("orders", qwerqtest.Message{Body: &shopv1.Order{Id: 4711}}).Decode(&invoice)
		if err != nil || invoice.Number != 7 || db.published != 1 {
			t.Errorf("invoice %d, %d mails, %v", invoice.Number, db.published, err)
		}
	}
}

func TestARequestBecomesAHundredPartsAndOneLastStep(t *testing.T) {
	broker := start(t, &fakeDB{})
	broker.Deliver("reports.split", qwerqtest.Message{Body: &shopv1.ReportRequest{}})
	if parts, last := len(broker.Published("reports.count")), len(broker.Delayed("reports.add_up")); parts != 100 || last != 1 {
		t.Errorf("%d parts, %d last steps", parts, last)
	}
}

func TestAReportWithoutAllPartsIsRejected(t *testing.T) {
	broker := start(t, &fakeDB{rows: []row{{99, 1, 990}}})
	handled := broker.Deliver("reports.add_up", qwerqtest.Message{Body: &shopv1.ReportRequest{}})
	if handled.Settlement != qwerqtest.Rejected {
		t.Errorf("%+v", handled)
	}
}
