// A queue's outbox in PostgreSQL: a publish inserts a row in the program's transaction, and `qwer-q
// outbox relay` sends it after the commit. Knows no connection to a broker, and imports no driver.
// The row is made in outbox_row.go.

package qwerq

import (
	"context"
	"encoding/json"
	"fmt"
	"reflect"
	"runtime"
	"strings"

	"google.golang.org/protobuf/proto"
)

const outboxInsert = "insert into qwerq_outbox (queue, message_id, payload, contract, options) select m ->> 'queue', coalesce(cast(m ->> 'id' as uuid), gen_random_uuid()), decode(m ->> 'payload', 'base64'), decode(m ->> 'contract', 'hex'), m -> 'options' from json_array_elements(cast(cast($1 as text) as json)) with ordinality as messages (m, n) order by n"

// Transaction is an open PostgreSQL transaction for use with a [QueueOutbox]. Create one with [Tx].
type Transaction struct {
	exec func(ctx context.Context, statement, parameter string) error
	// refusal is set if exec does not belong to a transaction.
	refusal error
}

// commitAlone lists the method name prefixes of types that autocommit.
var commitAlone = []string{"database/sql.(*DB).", "database/sql.(*Conn).", "/pgx/v5.(*Conn).", "/pgxpool.(*Pool).", "/pgxpool.(*Conn)."}

// Tx adapts a database transaction for the outbox. Use Tx(tx.Exec) for pgx and Tx(tx.ExecContext)
// for database/sql.
//
// Publishing fails with [ErrInvalidArgument] if exec belongs to a pool or a connection, which would
// autocommit. This check cannot see through interfaces or wrapper functions.
func Tx[R any](exec func(ctx context.Context, statement string, arguments ...any) (R, error)) Transaction {
	if exec == nil {
		return Transaction{}
	}
	name := runtime.FuncForPC(reflect.ValueOf(exec).Pointer()).Name()
	for _, of := range commitAlone {
		if strings.Contains(name, of) {
			const text = "the outbox got %s, which would commit the message by itself, outside your transaction; begin a transaction, and pass its method"
			return Transaction{refusal: Fail(ErrInvalidArgument, fmt.Sprintf(text, strings.TrimSuffix(name, "-fm")))}
		}
	}
	return Transaction{exec: func(ctx context.Context, statement, parameter string) error {
		_, err := exec(ctx, statement, parameter)
		return err
	}}
}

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
	rows, ids := make([]outboxRow, len(messages)), make([]MessageID, len(messages))
	for place, message := range messages {
		payload, err := encode(message)
		if err != nil {
			return nil, err
		}
		if rows[place], ids[place], err = newOutboxRow(o.contract, payload, optionsOf(options, place)); err != nil {
			return nil, err
		}
	}
	parameter, err := json.Marshal(rows)
	if err == nil && len(rows) > 0 {
		err = tx.exec(ctx, outboxInsert, string(parameter))
	}
	if err != nil {
		return nil, fmt.Errorf("qwerq: insert into the outbox of queue %s: %w", o.contract.Queue, err)
	}
	return ids, nil
}
