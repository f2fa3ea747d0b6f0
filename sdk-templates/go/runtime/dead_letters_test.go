package qwerq

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/wrapperspb"
)

func TestDeadLettersHaveTheirMessageAndTheReason(t *testing.T) {
	c, p := newScripted(t).dial()
	queue := NewQueue[*wrapperspb.StringValue](c, &Contract{Queue: "names", MessageType: "google.protobuf.StringValue"})
	var letters []*TypedDeadLetter[*wrapperspb.StringValue]
	var broken *DecodeError
	reading := in(func() error {
		for letter, err := range queue.DeadLetters(ctx, DeadLetterFilter{Group: "billing", Reason: "rejected"}) {
			if err != nil && !errors.As(err, &broken) {
				return err
			}
			letters = append(letters, letter)
		}
		return nil
	})
	headers := []*wireHeader{
		{"qwerq-reason", "rejected"}, {"qwerq-error", "no such customer"}, {"qwerq-group", "billing"}, {"qwerq-attempts", "3"},
		{"qwerq-failed-at", "2026-12-01T15:26:22.809Z"},
	}
	next := uint64(9)
	for _, page := range []struct {
		from    uint64
		fetched wireFetched
	}{
		{0, wireFetched{Messages: []*wireDelivered{{Seq: 4, Payload: []byte("\n\x03Ada"), Headers: headers}}, NextSeq: &next}},
		{9, wireFetched{Messages: []*wireDelivered{{Seq: 11, Payload: []byte{0xff}}}}},
	} {
		var asked wireDeadLetters
		id := p.expect(opDeadLetters, &asked)
		if asked.Queue != "names" || asked.Group != "billing" || asked.Reason != "rejected" || asked.FromSeq != page.from || asked.SinceMS != nil {
			t.Errorf("%+v", asked)
		}
		p.send(opFetched, id, &page.fetched)
	}
	if err := <-reading; err != nil || len(letters) != 2 || broken == nil || broken.Seq != 11 {
		t.Fatal(err, letters, broken)
	}
	first := letters[0]
	failedAt := time.Date(2026, 12, 1, 15, 26, 22, 809e6, time.UTC)
	if first.Body.Value != "Ada" || first.Error != "no such customer" || first.Group != "billing" || first.Attempts != 3 || !first.FailedAt.Equal(failedAt) {
		t.Errorf("%+v", first.DeadLetter)
	}
}

func TestRedrivingGoesOnUntilAllIsDone(t *testing.T) {
	c, p := newScripted(t).dial()
	var total Redriven
	redriving := in(func() (err error) { total, err = c.Redrive(ctx, "names", DeadLetterFilter{}); return err })
	next := uint64(1000)
	p.send(opRedriven, p.expect(opRedrive, &wireRedrive{}), &wireRedriven{Redriven: 2, Refused: 1, Refusal: ErrSchemaViolation.toWire("no"), NextSeq: &next})
	var second wireRedrive
	p.send(opRedriven, p.expect(opRedrive, &second), &wireRedriven{Redriven: 3})
	if err := <-redriving; err != nil || total.Redriven != 5 || total.Refused != 1 || !errors.Is(total.Refusal, ErrSchemaViolation) || second.Letters.FromSeq != 1000 {
		t.Error(err, total)
	}
}

func TestAnUnreadableDeadLetterFailsBeforeItsTypedHandler(t *testing.T) {
	c, p := newScripted(t).dial()
	queue := NewQueue[*wrapperspb.StringValue](c, &Contract{Queue: "names", MessageType: "google.protobuf.StringValue"})
	letters := make(chan *TypedDeadLetter[*wrapperspb.StringValue], 2)
	handler := queue.DeadLetterHandler(func(_ context.Context, letter *TypedDeadLetter[*wrapperspb.StringValue]) error {
		letters <- letter
		return nil
	})
	running, stop := context.WithCancel(ctx)
	ended := in(func() error { return (&Worker{Handlers: []Handler{handler}}).Run(running) })

	payload := []byte("\n\x03Ada")
	p.send(opMessage, 0, &wireDeliver{Subscription: p.opens("default").Subscription, Messages: []*wireDelivered{
		{LeaseID: leaseID(1), LeaseMS: 30_000, Payload: payload, Unreadable: true},
		{LeaseID: leaseID(2), LeaseMS: 30_000, Payload: []byte("\n\x03Bob")},
	}})
	var failed wireSettle
	if p.expect(opNack, &failed); failed.LeaseIDs[0][0] != 1 || !strings.Contains(failed.Reason, "schema-incompatible") {
		t.Errorf("%+v", failed)
	}
	if letter := <-letters; letter.Body.GetValue() != "Bob" {
		t.Errorf("%+v", letter)
	}
	stop()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}
