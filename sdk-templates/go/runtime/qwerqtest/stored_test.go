package qwerqtest_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/wrapperspb"

	qwerq "github.com/jonas/qwer-q/sdk-templates/go/runtime"
	"github.com/jonas/qwer-q/sdk-templates/go/runtime/qwerqtest"
)

// reporting runs workers for pages and reports until the test ends.
func reporting(t *testing.T, broker *qwerqtest.Broker) (*qwerq.Queue[*text], *qwerq.ResultQueue[*text, *text]) {
	c := dial(t, broker)
	pages := qwerq.NewQueue[*text](c, &qwerq.Contract{Queue: "pages"})
	reports := qwerq.NewResultQueue[*text, *text](c, &qwerq.Contract{Queue: "reports"})
	worker := qwerq.Worker{Handlers: []qwerq.Handler{
		pages.Handler(func(_ context.Context, m *qwerq.Message[*text]) error {
			if m.Body.Value == "bad" {
				return errors.New("no such page")
			}
			return nil
		}),
		reports.ProcessHandler(func(_ context.Context, m *qwerq.Message[*text]) (*text, error) {
			parts, _ := m.Parts()
			return wrapperspb.String(fmt.Sprint(m.Body.Value, parts)), errors.Join(m.Progress(10, "begun"), m.Progress(90, "almost"))
		}),
	}}
	go worker.Run(t.Context())
	return pages, reports
}

func TestATestSeesTheResultAndTheProgress(t *testing.T) {
	broker := qwerqtest.NewBroker(t)
	reporting(t, broker)
	handled := broker.Deliver("reports", qwerqtest.Message{Body: wrapperspb.String("may"), Parts: &qwerqtest.PartCounts{Acknowledged: 1, Missing: 2}})
	var result text
	if err := handled.Decode(&result); err != nil || result.Value != "may{3 1 0 2}" || *handled.Progress != (qwerqtest.Progress{Percent: 90, Text: "almost"}) {
		t.Error(handled, result.Value, err)
	}
	if large := broker.Deliver("reports", qwerqtest.Message{Body: wrapperspb.String(strings.Repeat("x", 70_000))}); large.Settlement != qwerqtest.Rejected {
		t.Error(large)
	}
	if plain := broker.Deliver("pages", qwerqtest.Message{}); plain.Result() != nil || plain.Decode(&result) == nil {
		t.Error(plain)
	}
}

// A finishing handler appends its last progress report while the client writes other frames.
func TestProgressDoesNotOverwriteFramesThatAreBeingSent(t *testing.T) {
	broker := qwerqtest.NewBroker(t)
	reporting(t, broker)
	var senders sync.WaitGroup
	for range 4 {
		senders.Add(1)
		go func() {
			defer senders.Done()
			for range 100 {
				handled := broker.Deliver("reports", qwerqtest.Message{})
				if handled.Progress == nil || handled.Progress.Percent != 90 {
					t.Error(handled)
				}
			}
		}()
	}
	senders.Wait()
}

func TestForwardedMessagesEndForWhoeverWaits(t *testing.T) {
	broker, ctx := qwerqtest.NewBroker(t), t.Context()
	pages, reports := reporting(t, broker)
	for _, isDuplicate := range []bool{false, true} {
		if published, err := pages.Publish(ctx, &text{}, qwerq.UniqueKey("7")); err != nil || published.Duplicate != isDuplicate {
			t.Error(published, err)
		}
	}
	set, err := pages.PublishParts(ctx, []*text{{Value: "a"}, {Value: "bad"}}, reports.AfterParts(wrapperspb.String("may"), "may", time.Hour, qwerq.AcceptFailures()))
	if status, _ := reports.Status(ctx, set.After.ID); err != nil || status.State != qwerq.StageDelayed || *broker.Delayed("reports")[0].Parts != 2 {
		t.Fatal(status, err)
	}
	broker.Forward("pages", "reports")
	if result, err := reports.Wait(ctx, set.After.ID, time.Hour); err != nil || result.Value != "may{2 1 1 0}" {
		t.Error(result, err)
	}
	var failed *qwerq.Error
	if _, err = pages.Wait(ctx, set.Parts[1].ID, time.Hour); !errors.As(err, &failed) || failed.Details["error"] != "no such page" {
		t.Error(err)
	}
	if status, err := pages.Status(ctx, set.Parts[1].ID); err != nil || status.State != qwerq.StageDeadLetter || status.Attempt != 30 {
		t.Error(status, err)
	}
	if _, err = pages.Wait(ctx, qwerq.NewMessageID(), time.Hour); !errors.Is(err, qwerq.ErrMessageNotFound) {
		t.Error(err)
	}
}

func TestAMessageFailsWithItsPart(t *testing.T) {
	broker, ctx := qwerqtest.NewBroker(t), t.Context()
	pages, reports := reporting(t, broker)
	broker.Forward("pages", "reports")
	for page, want := range map[string]error{"good": nil, "bad": qwerq.ErrMessageFailed} {
		set, err := pages.PublishParts(ctx, []*text{{Value: page}}, reports.AfterParts(&text{}, page, time.Hour))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := reports.Wait(ctx, set.After.ID, time.Hour); !errors.Is(err, want) {
			t.Error(page, err)
		}
	}
}

func TestASubmittedMessageShowsNoRetryKey(t *testing.T) {
	broker := qwerqtest.NewBroker(t)
	receipt, err := dial(t, broker).Submit(t.Context(), "pages", []byte("a"))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := receipt.Wait(t.Context()); err != nil {
		t.Fatal(err)
	}
	if key := broker.Published("pages")[0].IdempotencyKey; key != "" {
		t.Errorf("the key is %q", key)
	}
}
