// Queue management and last attempts, with a real broker.

package conversation

import (
	"context"
	"errors"
	"testing"
	"time"

	"example.com/shop/queues/qwerq"
	shopv1 "example.com/shop/queues/shop/v1"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newQueue creates a queue whose messages get two attempts.
func newQueue(t *testing.T, name string) *qwerq.Queue[*shopv1.Order] {
	client := dial(t).Client()
	_, err := client.CreateQueue(ctx, name, qwerq.QueueOptions{MaxDeliveries: 2})
	check(t, err)
	return qwerq.NewQueue[*shopv1.Order](client, &qwerq.Contract{Queue: name})
}

func TestCountsFollowAMessageFromAPauseToItsLastAttempt(t *testing.T) {
	q := newQueue(t, "managed")
	check(t, q.Pause(ctx))
	_, err := q.Publish(ctx, &shopv1.Order{Id: "o-1"})
	check(t, err)
	if counts, err := q.Counts(ctx); counts != (qwerq.QueueCounts{Ready: 1, Paused: true}) {
		t.Errorf("%+v: %v", counts, err)
	}

	check(t, q.Resume(ctx))
	running, stop := context.WithCancel(ctx)
	defer stop()
	handler := q.Handler(func(ctx context.Context, m *qwerq.Message[*shopv1.Order]) error {
		if m.IsLastAttempt() != (m.Attempt == 2) {
			t.Errorf("attempt %d: IsLastAttempt is %t", m.Attempt, m.IsLastAttempt())
		}
		if m.Attempt == 1 {
			return qwerq.RetryAfter(0, errors.New("once more"))
		}
		defer stop()
		return m.RejectConfirmed(ctx, "hopeless")
	})
	check(t, (&qwerq.Worker{Concurrency: 2, Handlers: []qwerq.Handler{handler}}).Run(running))
	if counts, err := q.Counts(ctx); counts != (qwerq.QueueCounts{Dead: 1}) {
		t.Errorf("%+v: %v", counts, err)
	}
}

func TestAnUpsertReplacesTheWholeSchedule(t *testing.T) {
	q := newQueue(t, "scheduled")
	nightly := qwerq.ScheduleOptions{Cron: "0 3 * * *", TZ: "Europe/Berlin", Lane: "acme"}
	for _, want := range []struct {
		id, tz  string
		options qwerq.ScheduleOptions
	}{{"o-1", "Europe/Berlin", nightly}, {"", "UTC", qwerq.ScheduleOptions{Every: time.Hour}}} {
		_, err := q.UpsertSchedule(ctx, "acme", &shopv1.Order{Id: want.id}, want.options)
		check(t, err)
		all, err := q.Schedules(ctx)
		if err != nil || len(all) != 1 {
			t.Fatalf("%+v: %v", all, err)
		}
		got := all[0]
		hasTimes := got.Cron == want.options.Cron && got.Every == want.options.Every && got.TZ == want.tz
		if !hasTimes || got.Body.Id != want.id || !got.FromCode || got.NextRun.IsZero() {
			t.Errorf("%+v", got)
		}
	}

	for _, invalid := range []qwerq.ScheduleOptions{{}, {Cron: "@daily", Every: time.Hour}, {Every: -1}} {
		_, err := q.UpsertSchedule(ctx, "acme", &shopv1.Order{}, invalid)
		if !errors.Is(err, qwerq.ErrInvalidArgument) {
			t.Errorf("%+v: %v", invalid, err)
		}
	}
	for _, want := range []bool{true, false} {
		if removed, err := q.DeleteSchedule(ctx, "acme"); err != nil || removed != want {
			t.Errorf("removed is %t: %v", removed, err)
		}
	}
}
