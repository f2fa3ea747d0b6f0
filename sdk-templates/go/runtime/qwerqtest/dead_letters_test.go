package qwerqtest_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	qwerq "github.com/jonas/qwer-q/sdk-templates/go/runtime"
	"github.com/jonas/qwer-q/sdk-templates/go/runtime/qwerqtest"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

func TestAHandlerGetsOldAndNewDeadLettersOnceAndSkipsUndecodableOnes(t *testing.T) {
	ctx, broker := t.Context(), qwerqtest.NewBroker(t)
	client, err := qwerq.Dial(ctx, broker.Address())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close(ctx)
	queue := qwerq.NewQueue[*wrapperspb.StringValue](client, &qwerq.Contract{Queue: "exports"})
	fail := func(context.Context, *qwerq.Delivery) error { return errors.New("boom") }
	worker := &qwerq.Worker{Handlers: []qwerq.Handler{client.Handler("exports", fail, qwerq.Group("billing"))}}
	failJob := func(payload string) {
		if _, err := client.Publish(ctx, "exports", []byte(payload)); err != nil {
			t.Fatal(err)
		}
		if failed := new(qwerqtest.DrainError); !errors.As(broker.Drain(ctx, worker), &failed) || len(failed.Failures) != 1 {
			t.Fatal("the job has not failed:", failed)
		}
	}

	var calls []string
	giveUp := func(_ context.Context, letter *qwerq.TypedDeadLetter[*wrapperspb.StringValue]) error {
		calls = append(calls, fmt.Sprintf("%s %s %d %s", letter.Body.Value, letter.Reason, letter.Attempts, letter.Group))
		return nil
	}
	failJob("\n\x03old")
	worker.Handlers = slices.Insert(worker.Handlers, 0, queue.DeadLetterHandler(giveUp))
	failJob("\xff")
	failJob("\n\x03new")
	if want := []string{"old max-deliveries 30 billing", "new max-deliveries 30 billing"}; !slices.Equal(calls, want) {
		t.Errorf("got %q, want %q", calls, want)
	}

	worker.Handlers = append(worker.Handlers, client.Handler("exports", fail, qwerq.Group("mail")))
	if err := worker.Run(ctx); !errors.Is(err, qwerq.ErrInvalidArgument) {
		t.Error("the group is ambiguous:", err)
	}
}

// logLines receives the lines that a client logs.
type logLines chan string

func (l logLines) Write(text []byte) (int, error) {
	l <- string(text)
	return len(text), nil
}

func TestADeadLetterHandlerThatExceedsTheJobsTimeoutIsLoggedAndNotCancelled(t *testing.T) {
	ctx, broker, lines := t.Context(), qwerqtest.NewBroker(t), make(logLines, 100)
	client, err := qwerq.Dial(ctx, broker.Address(), qwerq.WithLogger(slog.New(slog.NewTextHandler(lines, nil))))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close(ctx)
	if _, err := client.Publish(ctx, "exports", nil); err != nil {
		t.Fatal(err)
	}

	var line string
	fail := func(context.Context, *qwerq.Delivery) error { return errors.New("boom") }
	giveUp := func(ctx context.Context, _ *qwerq.DeadLetter) error {
		for !strings.Contains(line, "still running after the job's timeout") {
			line = <-lines
		}
		if ctx.Err() != nil {
			t.Error("the call was cancelled")
		}
		return nil
	}
	err = broker.Drain(ctx, &qwerq.Worker{Handlers: []qwerq.Handler{
		client.Handler("exports", fail, qwerq.Timeout(20*time.Millisecond)),
		client.DeadLetterHandler("exports", giveUp),
	}})
	if !strings.Contains(line, t.Name()) {
		t.Errorf("the line %q does not name the handler; the drain returned %v", line, err)
	}
}
