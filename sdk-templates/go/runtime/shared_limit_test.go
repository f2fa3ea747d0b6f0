package qwerq

import (
	"context"
	"errors"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

func succeed(context.Context, *Delivery) error { return nil }

func TestAWorkersLimitSetsTheConcurrencyOfItsHandlers(t *testing.T) {
	c, p := newScripted(t).dial()
	own := NewSharedLimit(2)
	stop := runs(t, &Worker{Concurrency: 4, Handlers: []Handler{
		c.Handler("default", succeed),
		c.Handler("lower", succeed, Concurrency(1)),
		c.Handler("higher", succeed, Concurrency(9)),
		c.Handler("own", succeed, Limit(own)),
		c.BatchHandler("batches", func(context.Context, []*Delivery) error { return nil }),
	}})
	defer stop()

	id := own.id + 1
	for _, want := range [][3]uint32{{id, 4, 4}, {id, 4, 1}, {id, 4, 4}, {own.id, 2, 2}, {id, 0, 1}} {
		got := p.opens("default")
		if [3]uint32{got.SharedLimitID, got.SharedLimit, got.Concurrency} != want {
			t.Errorf("%+v, want the ID, limit and concurrency %v", got, want)
		}
	}
}

func TestAnInvalidLimitOrWeightIsRefused(t *testing.T) {
	c, _ := newScripted(t).dial()
	for _, err := range []error{
		c.Handle(ctx, "orders", succeed, Limit(NewSharedLimit(0))),
		c.Handle(ctx, "orders", succeed, Limit(&SharedLimit{})),
		c.Handle(ctx, "orders", succeed, Weight(0)),
		c.Handle(ctx, "orders", succeed, Weight(1001)),
		(&Worker{Concurrency: -1, Handlers: []Handler{c.Handler("orders", succeed)}}).Run(ctx),
	} {
		if !errors.Is(err, ErrInvalidArgument) {
			t.Error(err)
		}
	}
}

func TestEveryEndOfAHandlerFreesExactlyOneSlot(t *testing.T) {
	c, p := newScripted(t).dial()
	limit, hang := NewSharedLimit(1), make(chan struct{})
	ends := []func(){func() { panic("broken") }, runtime.Goexit, func() { <-hang }, func() { close(hang) }}
	handler := func(_ context.Context, d *Delivery) error {
		ends[d.Payload[0]]()
		return errors.New("failed")
	}
	stop := runs(t, &Worker{Handlers: []Handler{
		c.Handler("orders", handler, Limit(limit), Timeout(50*time.Millisecond)),
	}})

	number := p.opens("default").Subscription
	for n := range ends {
		p.deliver(number, 3_600_000, byte(n))
		p.expect(opNack, &wireSettle{})
	}
	if err := stop(); err != nil || limit.running != 0 {
		t.Errorf("%d slots are taken: %v", limit.running, err)
	}
}

func TestABatchTakesNoSlotWhileItFills(t *testing.T) {
	c, p := newScripted(t).dial()
	sizes := make(chan int, 1)
	count := func(_ context.Context, batch []*Delivery) error { sizes <- len(batch); return nil }
	stop := runs(t, &Worker{Concurrency: 1, Handlers: []Handler{
		c.BatchHandler("full", count, Batch(3, time.Hour)),
		c.BatchHandler("late", count, Batch(3, time.Millisecond)),
	}})
	defer stop()

	full, late := p.opens("default").Subscription, p.opens("default").Subscription
	p.deliver(full, 3_600_000, 1)
	p.deliver(late, 3_600_000, 2, 3)
	first := <-sizes
	p.deliver(full, 3_600_000, 4, 5, 6)
	if second := <-sizes; first != 2 || second != 3 {
		t.Errorf("batches of %d and %d messages", first, second)
	}
}

func TestWaitersThatStopNeitherLoseNorAddSlots(t *testing.T) {
	limit := NewSharedLimit(2)
	var running atomic.Int32
	var all sync.WaitGroup
	for n := range 2000 {
		stop := make(chan struct{})
		all.Add(1)
		go func() {
			defer all.Done()
			go close(stop)
			share := limit.join(1+n%2, 1)
			defer share.cancel()
			if !share.acquire(stop) {
				return
			}
			if running.Add(1) > 2 {
				t.Error("the limit is exceeded")
			}
			runtime.Gosched()
			running.Add(-1)
			share.release()
		}()
	}
	all.Wait()
	if limit.running != 0 || len(limit.waiters) != 0 {
		t.Errorf("%d slots and %d waiters are left", limit.running, len(limit.waiters))
	}
}

func TestBusyHandlersGetSlotsInProportionToTheirWeights(t *testing.T) {
	for _, size := range []int{1, 4, 32} {
		limit := NewSharedLimit(size)
		shares := []*limitShare{limit.join(10, size), limit.join(1, size)}
		var running []*limitShare
		light := 0
		for started := 0; started < 220; {
			before := started
			for _, share := range shares {
				if started < 220 && share.tryAcquire() {
					running = append(running, share)
					if started++; started > 110 && share.weight == 1 {
						light++
					}
				}
			}
			if started == before {
				// All handlers return at the same moment.
				for _, share := range running {
					share.release()
				}
				running = nil
			}
		}
		if light != 10 {
			t.Errorf("with %d slots, %d of 110 jobs were light", size, light)
		}
	}
}

func TestAWaitForAJobOfTheSameLimitNamesTheDeadlock(t *testing.T) {
	_, c, p := dialNewBroker(t)
	errs := make(chan error)
	wait := func(ctx context.Context, d *Delivery) error {
		for _, queue := range []string{"same", "apart"} {
			_, err := c.Wait(ctx, queue, d.ID, time.Millisecond)
			errs <- err
		}
		return nil
	}
	stop := runs(t, &Worker{Concurrency: 1, Handlers: []Handler{
		c.Handler("waits", wait),
		c.Handler("same", succeed),
		c.Handler("apart", succeed, Limit(NewSharedLimit(1))),
	}})
	defer stop()

	waits := p.opens("default").Subscription
	p.opens("default")
	p.opens("default")
	p.deliver(waits, 3_600_000, 1)
	if same := <-errs; !strings.Contains(same.Error(), "concurrency limit (1) that queue same") {
		t.Error(same)
	}
	if apart := <-errs; strings.Contains(apart.Error(), "deadlock") {
		t.Error(apart)
	}
}
