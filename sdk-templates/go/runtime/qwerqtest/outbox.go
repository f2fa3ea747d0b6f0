// An outbox transaction without a database.

package qwerqtest

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"sync"

	"google.golang.org/protobuf/encoding/protowire"

	qwerq "github.com/jonas/qwer-q/sdk-templates/go/runtime"
)

// outboxRow is an element of the parameter of an outbox's insert.
type outboxRow struct {
	Queue   string
	ID      string
	Payload []byte
	Options struct {
		Headers        map[string]string
		OrderingKey    string `json:"ordering_key"`
		IdempotencyKey string `json:"idempotency_key"`
		Lane           string
		Priority       *uint64
		DelayKey       string  `json:"delay_key"`
		UniqueKey      string  `json:"unique_key"`
		DelayMS        *uint64 `json:"delay_ms"`
		MaxDelayMS     *uint64 `json:"max_delay_ms"`
		DeliverAtMS    *uint64 `json:"deliver_at_ms"`
	}
}

// Transaction calls work with a transaction to pass to an outbox in place of a database's. If work
// returns nil, the outbox's messages are published to the broker, as the relay does after a commit.
// Otherwise they are discarded, and Transaction returns the error.
func (b *Broker) Transaction(work func(qwerq.Transaction) error) error {
	var mu sync.Mutex
	var rows []outboxRow
	hasEnded := false
	err := work(qwerq.Tx(func(_ context.Context, _ string, arguments ...any) (int, error) {
		mu.Lock()
		defer mu.Unlock()
		if hasEnded {
			return 0, errors.New("qwerqtest: the transaction has ended")
		}
		var inserted []outboxRow
		err := json.Unmarshal([]byte(arguments[0].(string)), &inserted)
		rows = append(rows, inserted...)
		return len(inserted), err
	}))

	mu.Lock()
	defer mu.Unlock()
	hasEnded = true
	if err != nil {
		return err
	}
	return b.relay(rows)
}

func (b *Broker) relay(rows []outboxRow) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	defer b.forward()
	var errs []error
	for _, row := range rows {
		if result := parse(b.store(row.Queue, row.item())); result.has(5) {
			reason := parse(result.bytes(5)).text(3)
			errs = append(errs, fmt.Errorf("qwerqtest: queue %s refuses an outbox message: %s", row.Queue, reason))
		}
	}
	return errors.Join(errs...)
}

// item converts the row to a PublishItem.
func (r *outboxRow) item() fields {
	o := &r.Options
	id, _ := hex.DecodeString(r.ID) // The outbox has just encoded it.
	item := bytes(bytes(nil, 1, r.Payload), 8, id)
	for name, value := range o.Headers {
		item = bytes(item, 2, text(text(nil, 1, name), 2, value))
	}
	for field, value := range map[protowire.Number]string{3: o.OrderingKey, 4: o.IdempotencyKey, 9: o.Lane, 11: o.DelayKey, 14: o.UniqueKey} {
		item = text(item, field, value)
	}
	for field, value := range map[protowire.Number]*uint64{5: o.DelayMS, 6: o.DeliverAtMS, 10: o.Priority, 13: o.MaxDelayMS} {
		if value != nil {
			item = present(item, field, *value)
		}
	}
	return parse(item)
}
