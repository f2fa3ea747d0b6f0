package qwerq

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"
)

// takesBack ends leases, and returns when the client has read that.
func (p *peer) takesBack(c *Client, messages ...byte) {
	p.t.Helper()
	recall := wireRecall{Ended: "an operator has dropped the message", Cancel: true}
	for _, n := range messages {
		recall.LeaseIDs = append(recall.LeaseIDs, leaseID(n))
	}
	p.send(opRecall, 0, &recall)
	publishing := in(func() error { _, err := c.Publish(ctx, "other", nil); return err })
	var publish wirePublish
	p.acceptPublish(p.expect(opPublish, &publish), &publish, 0)
	<-publishing
}

func TestABatchIsCancelledWhenItsLastLeaseEnds(t *testing.T) {
	lines, logging := newLogged()
	c, p := newScripted(t).dial(logging)
	begun := make(chan context.Context, 2)
	runs(t, &Worker{Handlers: []Handler{c.BatchHandler("orders", func(ctx context.Context, batch []*Delivery) error {
		if batch[0].Attempt == 1 && batch[0].Seq == 1 {
			batch[0].Ack()
			begun <- ctx
			<-ctx.Done()
		}
		return ctx.Err()
	}, Batch(3, time.Hour))}})
	number := p.opens("billing").Subscription
	p.deliver(number, 600_000, 1, 2, 3)
	p.settles(opAck, 1)
	handler := <-begun
	if p.takesBack(c, 2); handler.Err() != nil {
		t.Error("it is cancelled though it has a lease")
	}
	p.takesBack(c, 3)
	if <-handler.Done(); context.Cause(handler).Error() != "an operator has dropped the message" {
		t.Error(context.Cause(handler))
	}
	if line := lines.until("a handler is cancelled"); !strings.Contains(line, "an operator has dropped") {
		t.Error(line)
	}
	p.deliver(number, 600_000, 4, 5, 6)
	p.expect(opAck, &wireSettle{})
}

func TestAMessageThatEndsWhileItsBatchIsFilledNeverBegins(t *testing.T) {
	c, p := newScripted(t).dial()
	got := make(chan []*Delivery, 1)
	runs(t, &Worker{Handlers: []Handler{c.BatchHandler("orders", func(_ context.Context, batch []*Delivery) error {
		got <- batch
		return nil
	}, Batch(2, time.Hour))}})
	number := p.opens("billing").Subscription
	first := &wireDelivered{LeaseID: leaseID(1), Seq: 1, LeaseMS: 600_000}
	p.send(opMessage, 0, &wireDeliver{Subscription: number, ReportBegun: true, Messages: []*wireDelivered{first}})
	p.expect(opExtendVisibility, &wireSettle{})
	p.takesBack(c, 1)
	p.deliver(number, 600_000, 2, 3)
	for _, d := range <-got {
		if d.Seq == 1 {
			t.Error("it has begun")
		}
	}
}

func TestALoopCannotSettleAMessageThatHasEndedAndCloseDoesNotWaitForIt(t *testing.T) {
	c, p := newScripted(t).dial()
	var s *Subscription
	opening := in(func() (err error) { s, err = c.Subscribe(ctx, "orders"); return err })
	p.deliver(p.opens("billing").Subscription, 600_000, 1)
	<-opening
	d, err := s.Next(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if err := d.Snooze(-time.Second); !errors.Is(err, ErrInvalidArgument) || d.Stale() {
		t.Error(err)
	}
	p.takesBack(c, 1)
	if running := c.work.running.Load(); running != 0 {
		t.Error(running)
	}
	if err := d.AckConfirmed(ctx); !errors.Is(err, ErrStaleLease) {
		t.Error(err)
	}
}
