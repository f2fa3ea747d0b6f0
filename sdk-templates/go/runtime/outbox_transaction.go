// Inserts outbox rows through a database driver, and verifies that a transaction is open.

package qwerq

import (
	"context"
	"fmt"
	"os"
	"reflect"
	"runtime"
	"slices"
	"strings"
)

const outboxInsert = "insert into qwerq_outbox (queue, message_id, payload, contract, options) select m ->> 'queue', coalesce(cast(m ->> 'id' as uuid), gen_random_uuid()), decode(m ->> 'payload', 'base64'), decode(m ->> 'contract', 'hex'), m -> 'options' from json_array_elements(cast(cast($1 as text) as json)) with ordinality as messages (m, n) order by n"

// outboxInTransaction holds if an earlier statement has given the transaction an ID, which is never
// so in autocommit mode. Otherwise it assigns an ID, so that it holds for the next statement.
const outboxInTransaction = "case when pg_current_xact_id_if_assigned() is not null then true " +
	"when pg_current_xact_id() is not null " +
	"then set_config('qwerq.skipped', cast($1 as text), true) is null end"

// outboxWasSkipped holds if outboxInTransaction has skipped these rows.
const outboxWasSkipped = "pg_current_xact_id_if_assigned() is null " +
	"or current_setting('qwerq.skipped', true) = cast($1 as text)"

// outboxProbe always returns a row, which tells a real driver's count of zero from a test double's.
const outboxProbe = "select length(cast($1 as text))"

// unknownRowCount stands for a result without a row count.
const unknownRowCount = -1

// The methods of these types need no check by the server.
var (
	autocommitTypes = []string{
		"database/sql.(*DB).", "database/sql.(*Conn).", "/pgx/v5.(*Conn).",
		"/pgxpool.(*Pool).", "/pgxpool.(*Conn).",
	}
	transactionTypes = []string{"database/sql.(*Tx).", "/pgx/v5.Tx.", "/pgxpool.(*Tx)."}
)

// sqlResult is the result type of database/sql.
type sqlResult interface{ RowsAffected() (int64, error) }

// commandTag is the result type of pgx.
type commandTag interface {
	RowsAffected() int64
	String() string
}

// Transaction is an open PostgreSQL transaction for use with a [QueueOutbox]. Create one with [Tx].
type Transaction struct {
	// exec returns the number of inserted rows, or unknownRowCount.
	exec func(ctx context.Context, statement, parameter string) (int64, error)
	// needsCheck is set if only the server can tell whether a transaction is open.
	needsCheck bool
	// mustCount is set if the result type is not that of a known driver, and so not of its test double.
	mustCount bool
	// refusal is set if exec does not belong to a transaction.
	refusal error
}

// Tx adapts a database transaction for the outbox. Use Tx(tx.Exec) for pgx, Tx(tx.ExecContext) for
// database/sql and sqlx, and Tx(tx.Statement.ConnPool.ExecContext) for GORM.
//
// Publishing fails with [ErrInvalidArgument] if exec would autocommit. For this check, any other
// function must return the driver's result, or the row count as an int or int64.
func Tx[R any](exec func(ctx context.Context, statement string, arguments ...any) (R, error)) Transaction {
	if exec == nil {
		return Transaction{}
	}
	name := runtime.FuncForPC(reflect.ValueOf(exec).Pointer()).Name()
	isReceiver := func(prefix string) bool { return strings.Contains(name, prefix) }
	if slices.ContainsFunc(autocommitTypes, isReceiver) {
		return Transaction{refusal: autocommitError(strings.TrimSuffix(name, "-fm"))}
	}

	result := reflect.TypeFor[R]()
	hasCount := result.Implements(reflect.TypeFor[sqlResult]()) ||
		result.Implements(reflect.TypeFor[commandTag]())
	return Transaction{
		needsCheck: !slices.ContainsFunc(transactionTypes, isReceiver),
		mustCount:  !hasCount,
		exec: func(ctx context.Context, statement, parameter string) (int64, error) {
			result, err := exec(ctx, statement, parameter)
			if err != nil {
				return 0, err
			}
			return rowCount(result), nil
		},
	}
}

// insert inserts the count rows in parameter, and fails if the driver reports fewer.
func (tx Transaction) insert(ctx context.Context, parameter string, count int64) error {
	var inserted int64
	var err error
	if tx.needsCheck {
		inserted, err = tx.execChecked(ctx, parameter)
	} else {
		inserted, err = tx.execPlain(ctx, parameter)
	}
	if err == nil && inserted != unknownRowCount && inserted < count {
		const text = "the outbox inserted %d of %d rows; roll back, and check the driver and " +
			"the triggers of qwerq_outbox"
		return Fail(ErrInvalidArgument, fmt.Sprintf(text, inserted, count))
	}
	return err
}

// execPlain runs the insert in a transaction that is known to be open.
func (tx Transaction) execPlain(ctx context.Context, parameter string) (int64, error) {
	inserted, err := tx.exec(ctx, outboxStatement(), parameter)
	if err != nil || inserted != 0 {
		return inserted, err
	}

	// A test double may not expect the probe. If a real transaction fails here, its commit fails too.
	if selected, _ := tx.exec(ctx, outboxProbe, parameter); selected > 0 {
		return 0, nil
	}
	return unknownRowCount, ctx.Err()
}

// execChecked runs the insert on the condition that a transaction is open.
func (tx Transaction) execChecked(ctx context.Context, parameter string) (int64, error) {
	insertIf := func(condition string) (int64, error) {
		const order = "order by n"
		where := "where (select " + condition + ") "
		return tx.exec(ctx, strings.TrimSuffix(outboxStatement(), order)+where+order, parameter)
	}
	for attempt := range 2 {
		inserted, err := insertIf(outboxInTransaction)
		if inserted == unknownRowCount && tx.mustCount {
			return 0, Fail(ErrInvalidArgument, "the outbox cannot verify the transaction, because its function "+
				"returned no row count; roll back, and return the count or the driver's result")
		}
		if inserted == unknownRowCount {
			// A wrapper hides the result, so nothing can be verified. The rows must still be inserted.
			_, err = insertIf(outboxWasSkipped)
		}
		if err != nil || inserted != 0 {
			return inserted, err
		}

		if attempt == 0 && !tx.mustCount {
			if selected, err := tx.exec(ctx, outboxProbe, parameter); err != nil || selected == 0 {
				return unknownRowCount, err
			}
		}
	}
	return 0, autocommitError("a pool or a connection without a transaction")
}

// outboxStatement returns the insert for the schema in QWERQ_DATABASE_SCHEMA, if that is set.
func outboxStatement() string {
	schema := os.Getenv("QWERQ_DATABASE_SCHEMA")
	if schema == "" {
		return outboxInsert
	}
	quoted := `"` + strings.ReplaceAll(schema, `"`, `""`) + `"`
	return strings.Replace(outboxInsert, "qwerq_outbox", quoted+".qwerq_outbox", 1)
}

func rowCount(result any) int64 {
	switch result := result.(type) {
	case int:
		return int64(result)
	case int64:
		return result
	case sqlResult:
		if count, err := result.RowsAffected(); err == nil {
			return count
		}
	case commandTag:
		// An empty tag does not come from a server.
		if result.String() != "" {
			return result.RowsAffected()
		}
	}
	return unknownRowCount
}

func autocommitError(what string) error {
	const text = "the outbox got %s, which would commit the message by itself, outside your " +
		"transaction; begin a transaction, and pass its method"
	return Fail(ErrInvalidArgument, fmt.Sprintf(text, what))
}
