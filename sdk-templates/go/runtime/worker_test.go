package qwerq

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"
)

// runs runs a worker of that client; the function stops it and gives what it returned.
func runs(t *testing.T, worker *Worker) (stop func() error) {
	running, cancel := context.WithCancel(ctx)
	ended := in(func() error { return worker.Run(running) })
	t.Cleanup(cancel)
	return func() error {
		cancel()
		return <-ended
	}
}

// invalid is an error whose methods need what it wraps.
type invalid struct{ cause error }

func (i *invalid) Error() string { return i.cause.Error() }
func (i *invalid) Unwrap() error { return i.cause }

func TestAWorkerSettlesByTheResultOfItsHandler(t *testing.T) {
	results := map[byte]func() error{
		1: func() error { return nil },
		2: func() error { return errors.New("later") },
		3: func() error { return fmt.Errorf("billing: %w", Reject(errors.New("hopeless"))) },
		4: func() error { return RetryAfter(3*time.Second, errors.New("busy")) },
		5: func() error { panic("at the disco") },
		6: func() error { return errors.New("\xff" + strings.Repeat("x", 5000)) },
		7: func() error { return Reject(nil) },
		8: func() error { return RetryAfter(time.Second, nil) },
		// Go's best known slip: a nil pointer is no nil error.
		9:  func() error { return (*invalid)(nil) },
		10: func() error { return Reject((*invalid)(nil)) },
		11: func() error { return fmt.Errorf("billing: %w", (*invalid)(nil)) },
		12: func() error { return &invalid{} },
		// As t.FailNow does.
		13: func() error { runtime.Goexit(); return nil },
	}
	readsErrors := Hooks{Handle: func(ctx context.Context, _ *Attempt, next func(context.Context) error) error {
		err := next(ctx)
		if err != nil {
			_ = err.Error()
		}
		return err
	}}
	c, p := newScripted(t).dial(WithHooks(readsErrors))
	ready := make(chan struct{})
	stop := runs(t, &Worker{
		Handlers: []Handler{c.Handler("orders", func(_ context.Context, d *Delivery) error { return results[d.Payload[0]]() })},
		OnReady:  func() { close(ready) },
	})
	number := p.opens("billing").Subscription
	<-ready
	for _, want := range []struct {
		message byte
		op      opcode
		reason  string
		delayMS uint64
	}{
		{1, opAck, "", 0}, {2, opNack, "later", 0}, {3, opReject, "billing: hopeless", 0}, {4, opNack, "busy", 3000},
		{5, opNack, "the handler panicked: at the disco", 0}, {6, opNack, "\uFFFD" + strings.Repeat("x", 4093), 0}, {7, opReject, "", 0}, {8, opNack, "", 1000},
		{9, opNack, "the handler returned a nil *qwerq.invalid", 0}, {10, opReject, "the handler returned a nil *qwerq.invalid", 0},
		{11, opNack, "the handler returned a *fmt.wrapError that cannot be read", 0},
		{12, opNack, "the handler returned a *qwerq.invalid that cannot be read", 0},
		{13, opNack, "the handler ended its goroutine", 0}, {1, opAck, "", 0},
	} {
		p.deliver(number, 60_000, want.message)
		var settle wireSettle
		p.expect(want.op, &settle)
		isReason := strings.HasPrefix(settle.Reason, want.reason) && (want.reason != "" || settle.Reason == "")
		if !isReason || (settle.DelayMS != nil) != (want.delayMS != 0) || want.delayMS != 0 && *settle.DelayMS != want.delayMS {
			t.Errorf("message %d: %+v", want.message, settle)
		}
	}
	if err := stop(); err != nil {
		t.Error(err)
	}
}

func TestAWorkerIsReadyWhenAllSubscriptionsAreOpenAndHandlesNothingBefore(t *testing.T) {
	c, p := newScripted(t).dial()
	var order []string
	handled := make(chan struct{})
	stop := runs(t, &Worker{
		Handlers: []Handler{
			c.Handler("orders", func(context.Context, *Delivery) error { order = append(order, "handled"); close(handled); return nil }),
			c.CallHandler("pricing", func(context.Context, *Request) (Reply, error) { return Reply{}, nil }),
		},
		OnReady: func() { order = append(order, "ready") },
	})
	orders := p.opens("billing")
	p.deliver(orders.Subscription, 60_000, 1)
	consume := p.opens("")
	calls := consume.Subscription
	if consume.Role != roleServe || consume.Worker == 0 || consume.Worker != orders.Worker {
		t.Errorf("%+v", consume)
	}
	<-handled
	stopped := in(stop)
	for served := false; !served; {
		// A responder serves until the broker has heard that it leaves.
		if f := p.next(); f.op == opUnsubscribe {
			var unsubscribe wireUnsubscribe
			if err := f.decode(opUnsubscribe, &unsubscribe); err != nil {
				t.Fatal(err)
			}
			p.send(opSubscriptionEnded, f.id, &wireSubscriptionEnded{Subscription: unsubscribe.Subscription})
			served = unsubscribe.Subscription == calls
		}
	}
	if err := <-stopped; err != nil || !slices.Equal(order, []string{"ready", "handled"}) {
		t.Error(order, err)
	}
}

func TestAWorkerEndsWhenOneOfItsSubscriptionsDoes(t *testing.T) {
	c, p := newScripted(t).dial()
	handler := func(context.Context, *Delivery) error { return nil }
	ended := in(func() error {
		return (&Worker{Handlers: []Handler{c.Handler("orders", handler), c.Handler("invoices", handler)}}).Run(ctx)
	})
	p.opens("billing")
	invoices := p.opens("billing").Subscription
	p.send(opSubscriptionEnded, 0, &wireSubscriptionEnded{Subscription: invoices, Reason: ErrQueueNotFound.toWire("deleted")})
	if err := <-ended; !errors.Is(err, ErrQueueNotFound) || !strings.Contains(err.Error(), "queue invoices") {
		t.Error(err)
	}
	p.expect(opUnsubscribe, &wireUnsubscribe{})
}

func TestAWorkerThatCannotSubscribeLeavesWhatItHadOpened(t *testing.T) {
	c, p := newScripted(t).dial()
	handler := func(context.Context, *Delivery) error { return nil }
	ended := in(func() error {
		return (&Worker{Handlers: []Handler{c.Handler("orders", handler), c.Handler("invoices", handler)}}).Run(ctx)
	})
	p.opens("billing")
	p.send(opError, p.expect(opConsume, &wireConsume{}), ErrGroupRequired.toWire("say which"))
	if err := <-ended; !errors.Is(err, ErrGroupRequired) {
		t.Error(err)
	}
	p.expect(opUnsubscribe, &wireUnsubscribe{})
	if err := (&Worker{}).Run(ctx); err == nil {
		t.Error("a worker without handlers does nothing, and says nothing")
	}
}

func TestABatchIsFilledOrWaitedForNoLongerThanItsTime(t *testing.T) {
	c, p := newScripted(t).dial()
	batches := make(chan []byte)
	handler := func(_ context.Context, deliveries []*Delivery) error {
		var numbers []byte
		for _, d := range deliveries {
			numbers = append(numbers, d.Payload...)
		}
		batches <- numbers
		return nil
	}
	stop := runs(t, &Worker{Handlers: []Handler{c.BatchHandler("full", handler, Batch(3, time.Hour)), c.BatchHandler("late", handler, Batch(3, time.Millisecond))}})
	full := p.opens("billing")
	if full.Prefetch != 6 {
		t.Errorf("%+v", full)
	}
	late := p.opens("billing").Subscription
	p.deliver(full.Subscription, 60_000, 1, 2)
	p.deliver(full.Subscription, 60_000, 3, 4)
	if batch := <-batches; !slices.Equal(batch, []byte{1, 2, 3}) {
		t.Error(batch)
	}
	p.deliver(late, 60_000, 5)
	if batch := <-batches; !slices.Equal(batch, []byte{5}) {
		t.Error(batch)
	}
	settled := map[byte]opcode{}
	collect := func(messages int) {
		for len(settled) < messages {
			f := p.next()
			var settle wireSettle
			if f.op == opUnsubscribe {
				p.send(opSubscriptionEnded, f.id, &wireSubscriptionEnded{})
				continue
			}
			if err := f.decode(f.op, &settle); err != nil {
				t.Fatal(err)
			}
			for _, lease := range settle.LeaseIDs {
				settled[lease[0]] = f.op
			}
		}
	}
	collect(4)
	// The fourth message of the first queue waits for its batch; a stop gives it back uncounted.
	stopped := in(stop)
	collect(5)
	if err := <-stopped; err != nil || settled[1] != opAck || settled[3] != opAck || settled[5] != opAck || settled[4] != opRelease {
		t.Error(settled, err)
	}
}

func TestAHandlerOfBatchesMaySettleSomeItself(t *testing.T) {
	c, p := newScripted(t).dial()
	stop := runs(t, &Worker{Handlers: []Handler{c.BatchHandler("orders", func(_ context.Context, deliveries []*Delivery) error {
		_ = deliveries[0].Ack()
		return errors.New("the others")
	}, Batch(3, time.Hour))}})
	p.deliver(p.opens("billing").Subscription, 60_000, 1, 2, 3)
	var acked, nacked wireSettle
	p.expect(opAck, &acked)
	p.expect(opNack, &nacked)
	if len(acked.LeaseIDs) != 1 || acked.LeaseIDs[0][0] != 1 || len(nacked.LeaseIDs) != 2 || nacked.Reason != "the others" {
		t.Errorf("%+v %+v", acked, nacked)
	}
	if err := stop(); err != nil {
		t.Error(err)
	}
}
