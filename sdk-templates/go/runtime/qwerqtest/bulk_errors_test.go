package qwerqtest_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	qwerq "github.com/jonas/qwer-q/sdk-templates/go/runtime"
	"github.com/jonas/qwer-q/sdk-templates/go/runtime/qwerqtest"
)

func TestEveryBulkPublishNamesTheMessageThatCannotBeEncoded(t *testing.T) {
	ctx, broker := t.Context(), qwerqtest.NewBroker(t)
	client, err := qwerq.Dial(ctx, broker.Address())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close(ctx)
	contract := &qwerq.Contract{Queue: "notes"}
	notes := qwerq.NewQueue[*text](client, contract)
	batch := []*text{{Value: "a"}, {Value: "\xff"}, {Value: "c"}}

	_, atomic := notes.PublishAtomic(ctx, batch)
	_, parts := notes.PublishParts(ctx, batch, notes.AfterParts(batch[0], "set", time.Minute))
	outbox := broker.Transaction(func(tx qwerq.Transaction) error {
		_, err := qwerq.NewOutbox[*text](contract).PublishAll(ctx, tx, batch)
		return err
	})
	for _, err := range []error{atomic, parts, outbox} {
		if !strings.HasSuffix(fmt.Sprint(err), "(message 2 of 3)") {
			t.Error(err)
		}
	}

	_, failed := notes.PublishAll(ctx, batch)
	for i, result := range failed.(*qwerq.BatchError).Results {
		if (result.Err != nil) != (i == 1) {
			t.Errorf("message %d: %v", i, result.Err)
		}
	}
	if published := broker.Published("notes"); len(published) != 2 {
		t.Error(published)
	}
}
