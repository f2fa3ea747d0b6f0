// Publishes to the outbox with each driver. tests/clients/outbox/mod.rs says what every such program does.
package drivers

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
	_ "github.com/jackc/pgx/v5/stdlib"
	"github.com/jmoiron/sqlx"
	"google.golang.org/protobuf/proto"
	"gorm.io/driver/postgres"
	"gorm.io/gorm"

	"example.com/drivers/queues"
	"example.com/drivers/queues/qwerq"
	"example.com/drivers/queues/qwerq/qwerqtest"
	shop "example.com/drivers/queues/shop/v1"
)

const note = "it's \"%s\" $1 :rows \\ é😀\n"

var (
	ctx   = context.Background()
	url   = os.Getenv("DATABASE_URL")
	wrong = &shop.Order{Id: "wrong", Lines: []*shop.Line{{Article: "A-1"}, {Article: "B-2"}}}
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func breaksRules(t *testing.T, err error) {
	t.Helper()
	var refusal *qwerq.Error
	var said []string
	if errors.As(err, &refusal) {
		for _, rule := range refusal.BrokenRules() {
			said = append(said, rule.Field+" "+rule.Rule)
		}
	}
	if strings.Join(said, ", ") != "total_cents int64.gt, lines[1].article string.article" {
		t.Fatal(said, err)
	}
}

// transact commits if the work gives no error, and rolls back if it gives one.
func use(t *testing.T, driver string, transact func(work func(qwerq.Transaction) error) error, commitAlone ...qwerq.Transaction) {
	must(0, transact(func(tx qwerq.Transaction) error {
		_, err := queues.Outbox.Orders.Publish(ctx, tx, wrong)
		breaksRules(t, err)
		id, err := queues.Outbox.Orders.Publish(ctx, tx, &shop.Order{Id: driver, TotalCents: 1},
			qwerq.AddHeader("note", note), qwerq.OrderingKey(driver), qwerq.Lane("eu"), qwerq.Priority(7), qwerq.TTL(time.Hour))
		fmt.Println("committed", driver, id)
		return err
	}))
	transact(func(tx qwerq.Transaction) error {
		must(queues.Outbox.Orders.Publish(ctx, tx, &shop.Order{Id: "rolled back", TotalCents: 1}))
		return errors.New("roll back")
	})
	for _, other := range commitAlone {
		_, err := queues.Outbox.Orders.Publish(ctx, other, &shop.Order{Id: "alone", TotalCents: 1})
		if err == nil || !strings.Contains(err.Error(), "would commit the message by itself") {
			t.Fatal(err)
		}
	}
}

func TestDatabaseSQL(t *testing.T) {
	db := must(sql.Open("pgx", url))
	use(t, "database/sql", func(work func(qwerq.Transaction) error) error {
		tx := must(db.Begin())
		defer tx.Rollback()
		if err := work(qwerq.Tx(tx.ExecContext)); err != nil {
			return err
		}
		return tx.Commit()
	}, qwerq.Tx(db.ExecContext), qwerq.Tx(must(db.Conn(ctx)).ExecContext))
}

func TestSqlx(t *testing.T) {
	db := sqlx.MustOpen("pgx", url)
	var pool sqlx.ExecerContext = db
	use(t, "sqlx", func(work func(qwerq.Transaction) error) error {
		tx := db.MustBegin()
		defer tx.Rollback()
		if err := work(qwerq.Tx(tx.ExecContext)); err != nil {
			return err
		}
		return tx.Commit()
	}, qwerq.Tx(db.ExecContext), qwerq.Tx(pool.ExecContext))
}

func TestGORM(t *testing.T) {
	db := must(gorm.Open(postgres.Open(url)))
	use(t, "gorm", func(work func(qwerq.Transaction) error) error {
		return db.Transaction(func(tx *gorm.DB) error {
			return work(qwerq.Tx(tx.Statement.ConnPool.ExecContext))
		})
	}, qwerq.Tx(db.Statement.ConnPool.ExecContext))
}

func TestAWrapperWithoutResults(t *testing.T) {
	connection := must(pgx.Connect(ctx, url))
	use(t, "pgx-batch", func(work func(qwerq.Transaction) error) error {
		var batch pgx.Batch
		enqueue := func(_ context.Context, statement string, arguments ...any) (pgconn.CommandTag, error) {
			batch.Queue(statement, arguments...)
			return pgconn.CommandTag{}, nil
		}
		if err := work(qwerq.Tx(enqueue)); err != nil {
			return err
		}
		return connection.SendBatch(ctx, &batch).Close()
	})
}

func TestAFunctionThatReturnsItsRowCount(t *testing.T) {
	connection := must(pgx.Connect(ctx, url))
	tx := qwerq.Tx(func(ctx context.Context, statement string, arguments ...any) (int64, error) {
		tag, err := connection.Exec(ctx, statement, arguments...)
		return tag.RowsAffected(), err
	})
	use(t, "function", func(work func(qwerq.Transaction) error) error {
		return pgx.BeginFunc(ctx, connection, func(pgx.Tx) error { return work(tx) })
	}, tx)
}

func TestAMissingRowIsAnError(t *testing.T) {
	db := must(sql.Open("pgx", url))
	tx := qwerq.Tx(func(context.Context, string, ...any) (sql.Result, error) { return db.Exec("select 1") })
	_, err := queues.Outbox.Outbox.PublishAll(ctx, tx, []*shop.Outbox{{}, {}})
	if err == nil || !strings.Contains(err.Error(), "inserted 1 of 2 rows") {
		t.Fatal(err)
	}
}

func TestPgx(t *testing.T) {
	pool := must(pgxpool.New(ctx, url))
	transact := func(work func(qwerq.Transaction) error) error {
		return pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error { return work(qwerq.Tx(tx.Exec)) })
	}
	use(t, "pgx", transact, qwerq.Tx(pool.Exec), qwerq.Tx(must(pool.Acquire(ctx)).Exec), qwerq.Tx(must(pgx.Connect(ctx, url)).Exec))

	own := [][]qwerq.PublishOption{
		{qwerq.DelayKey("d"), qwerq.Delay(time.Hour), qwerq.MaxDelay(2 * time.Hour)}, {qwerq.UniqueKey("u"), qwerq.Delay(time.Millisecond)}, {qwerq.DeliverAt(time.Unix(1, 0))},
	}
	each := qwerq.Each(func(place int) []qwerq.PublishOption { return own[place] })
	must(0, transact(func(tx qwerq.Transaction) error {
		_, err := queues.Outbox.Outbox.PublishAll(ctx, tx, []*shop.Outbox{{}, {}, {}}, qwerq.IdempotencyKey("once"), each)
		return err
	}))
}

func TestTheClientAndTheTestBrokerCheckTheRules(t *testing.T) {
	broker := qwerqtest.NewBroker(t)
	q := must(queues.Dial(ctx, broker.Address()))
	defer q.Close(ctx)
	_, err := q.Orders.Publish(ctx, wrong)
	breaksRules(t, err)
	_, err = q.Client().Publish(ctx, "orders", must(proto.Marshal(wrong)))
	breaksRules(t, err)
	must(q.Orders.Publish(ctx, &shop.Order{TotalCents: 1}))
	if published := broker.Published("orders"); len(published) != 1 {
		t.Fatal(published)
	}
}
