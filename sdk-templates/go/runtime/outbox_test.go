// The outbox with transactions that only listen. Real drivers are in tests/clients/outbox of the repository.

package qwerq

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/wrapperspb"
)

var notesOutbox = NewOutbox[*wrapperspb.StringValue](&Contract{Queue: "notes", Fingerprint: "ab12"})

// listeningTx keeps the parameter of each statement.
func listeningTx(heard *[]any) Transaction {
	return Tx(func(_ context.Context, _ string, arguments ...any) (int, error) {
		*heard = append(*heard, arguments...)
		return 1, nil
	})
}

func TestARowHasTheQueueTheContractTheIDThePayloadAndTheOptions(t *testing.T) {
	var heard []any
	own := MessageID{15: 255}
	id, err := notesOutbox.Publish(t.Context(), listeningTx(&heard), wrapperspb.String("a"), ID(own), Priority(0), TTL(0), IdempotencyKey("\xff"))
	const want = `[{"queue":"notes","contract":"ab12","id":"000000000000000000000000000000ff","payload":"CgFh",` +
		`"options":{"idempotency_key":"ff","priority":0,"ttl_ms":0}}]`
	if err != nil || id != own || len(heard) != 1 || heard[0] != want {
		t.Fatal(id, err, heard)
	}
}

func TestWhatABrokerOrPostgreSQLWouldRefuseIsRefusedBeforeTheInsert(t *testing.T) {
	var many []PublishOption
	for at := range 65 {
		many = append(many, AddHeader(strconv.Itoa(at), ""))
	}
	var heard []any
	for want, options := range map[string][]PublishOption{
		"takes no parts":        {Parts(2)},
		"priority is 10":        {Priority(10)},
		"1026 bytes":            {OrderingKey(strings.Repeat("é", 513))},
		"key is empty":          {IdempotencyKey("")},
		"key has the character": {IdempotencyKey("a\x00")},
		"not UTF-8":             {AddHeader("a", "\xff")},
		"the broker's":          {AddHeader("qwerq-x", "")},
		"given twice":           {AddHeader("a", ""), AddHeader("a", "")},
		"header has the char":   {AddHeader("a", "\x00")},
		"32769 bytes":           {AddHeader("a", strings.Repeat("x", 32768))},
		"65 headers":            many,
		"not negative":          {DelayKey("k"), MaxDelay(-1)},
		"give one of them":      {Delay(1), DeliverAt(time.Now())},
		"give a DelayKey":       {MaxDelay(1)},
		"both a UniqueKey and":  {UniqueKey("u"), DelayKey("d")},
	} {
		second := Each(func(place int) []PublishOption { return options[:place*len(options)] })
		_, err := notesOutbox.PublishAll(t.Context(), listeningTx(&heard), []*wrapperspb.StringValue{{}, {}}, second)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", want, err)
		}
	}
	_, err := notesOutbox.Publish(t.Context(), listeningTx(&heard), wrapperspb.String(strings.Repeat("x", 16<<20)))
	if !errors.Is(err, ErrMessageTooLarge) || len(heard) > 0 {
		t.Fatal(err, len(heard))
	}
}

func TestAPoolIsNoTransaction(t *testing.T) {
	for _, tx := range []Transaction{Tx(new(sql.DB).ExecContext), {}} {
		if _, err := notesOutbox.Publish(t.Context(), tx, wrapperspb.String("a")); !errors.Is(err, ErrInvalidArgument) {
			t.Fatal(err)
		}
	}
}

func TestAFunctionMustReturnItsRowCount(t *testing.T) {
	for want, tx := range map[string]Transaction{
		"returned no row count": Tx(func(context.Context, string, ...any) (struct{}, error) { return struct{}{}, nil }),
		"without a transaction": Tx(func(context.Context, string, ...any) (int64, error) { return 0, nil }),
	} {
		if _, err := notesOutbox.Publish(t.Context(), tx, wrapperspb.String("a")); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", want, err)
		}
	}
}

func TestTheRowsOfABatchCannotShareAUniqueKey(t *testing.T) {
	var heard []any
	_, err := notesOutbox.PublishAll(t.Context(), listeningTx(&heard), []*wrapperspb.StringValue{{}, {}}, UniqueKey("u"))
	if !errors.Is(err, ErrInvalidArgument) || len(heard) > 0 {
		t.Fatal(err, heard)
	}
}

func TestTheDriversErrorCanBeFound(t *testing.T) {
	tx := Tx(func(context.Context, string, ...any) (int, error) { return 0, sql.ErrTxDone })
	if _, err := notesOutbox.Publish(t.Context(), tx, wrapperspb.String("a")); !errors.Is(err, sql.ErrTxDone) {
		t.Fatal(err)
	}
}

func TestRowCountsTellATestDoubleFromAFailedInsert(t *testing.T) {
	for _, test := range []struct {
		name    string
		checked bool
		counts  []int64
		want    string
	}{
		{"a double", true, []int64{0, 0}, ""},
		{"a transaction that has written", true, []int64{1}, ""},
		{"a new transaction", true, []int64{0, 1, 1}, ""},
		{"a pool", true, []int64{0, 1, 0}, "would commit the message by itself"},
		{"a double of a known transaction", false, []int64{0, 0}, ""},
		{"a trigger that drops the row", false, []int64{0, 1}, "inserted 0 of 1 rows"},
	} {
		t.Run(test.name, func(t *testing.T) {
			counts := test.counts
			tx := Tx(func(context.Context, string, ...any) (sql.Result, error) {
				count := counts[0]
				counts = counts[1:]
				return driver.RowsAffected(count), nil
			})
			tx.needsCheck = test.checked

			_, err := notesOutbox.Publish(t.Context(), tx, wrapperspb.String("a"))
			if (err == nil) != (test.want == "") || err != nil && !strings.Contains(err.Error(), test.want) {
				t.Errorf("got error %v, want %q", err, test.want)
			}
			if len(counts) > 0 {
				t.Errorf("%d statements were not executed", len(counts))
			}
		})
	}
}

func TestOutboxDropsForwardedRedriveMarks(t *testing.T) {
	options := []PublishOption{AddHeader("a", "b"), AddHeader("qwerq-redrive-group", "mail"), AddHeader("qwerq-redrive-offset", "0")}
	row, _, err := newOutboxRow(&Contract{Queue: "notes"}, nil, options)
	if err != nil || len(row.Options.Headers) != 1 || row.Options.Headers["a"] != "b" {
		t.Fatal(row, err)
	}
}
