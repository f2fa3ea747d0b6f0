// A queue's outbox in PostgreSQL: a publish inserts a row in the program's transaction, and `qwer-q
// outbox relay` sends it after the commit. Knows no connection to a broker, and imports no driver.
// The row is made in outbox_row.go, and inserted in outbox_transaction.go.

package qwerq

import (
	"context"
	"encoding/json"
	"fmt"

	"google.golang.org/protobuf/proto"
)

// QueueOutbox publishes messages of type M as part of a PostgreSQL transaction. `qwer-q outbox
// relay` forwards them to the broker after the commit.
type QueueOutbox[M proto.Message] struct{ contract *Contract }

// NewOutbox returns the outbox for a contract's queue. It is called by generated code.
func NewOutbox[M proto.Message](contract *Contract) QueueOutbox[M] { return QueueOutbox[M]{contract} }

// Publish validates a message, inserts it into the outbox within tx, and returns its ID. The relay
// publishes it after the commit. [Delay], [MaxDelay] and [TTL] are measured from that publish.
func (o QueueOutbox[M]) Publish(ctx context.Context, tx Transaction, message M, options ...PublishOption) (MessageID, error) {
	ids, err := o.PublishAll(ctx, tx, []M{message}, options...)
	if err != nil {
		return MessageID{}, err
	}
	return ids[0], nil
}

// PublishAll inserts messages with a single statement and returns their IDs. If any message is
// invalid, none is inserted. The options apply to all messages; use [Each] for per-message options.
func (o QueueOutbox[M]) PublishAll(ctx context.Context, tx Transaction, messages []M, options ...PublishOption) ([]MessageID, error) {
	if tx.refusal != nil {
		return nil, tx.refusal
	}
	if tx.exec == nil {
		return nil, Fail(ErrInvalidArgument, "the outbox got no transaction; pass qwerq.Tx(tx.Exec) or qwerq.Tx(tx.ExecContext)")
	}
	if err := checkBatchKeys(options, len(messages)); err != nil {
		return nil, err
	}
	rows, ids := make([]outboxRow, len(messages)), make([]MessageID, len(messages))
	for place, message := range messages {
		payload, err := encode(message)
		if err != nil {
			return nil, atIndex(err, place, len(messages))
		}
		if rows[place], ids[place], err = newOutboxRow(o.contract, payload, optionsOf(options, place)); err != nil {
			return nil, err
		}
	}
	parameter, err := json.Marshal(rows)
	if err == nil && len(rows) > 0 {
		err = tx.insert(ctx, string(parameter), int64(len(rows)))
	}
	if err != nil {
		return nil, fmt.Errorf("qwerq: insert into the outbox of queue %s: %w", o.contract.Queue, err)
	}
	return ids, nil
}
