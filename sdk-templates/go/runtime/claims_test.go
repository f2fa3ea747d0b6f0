// The shared suite covers the claim protocol. These tests cover what it cannot express.

package qwerq

import (
	"context"
	"errors"
	"testing"
	"time"
)

// offlineWithMessage returns a delivery whose connection was lost after before has run.
func offlineWithMessage(t *testing.T, before func(*peer, *Delivery)) (*scripted, *Delivery) {
	b := newScripted(t)
	c, p := b.dial()
	var s *Subscription
	opening := in(func() (err error) { s, err = c.Subscribe(ctx, "orders"); return err })
	p.deliver(p.opens("billing").Subscription, 3_600_000, 1)
	<-opening
	d, err := s.Next(ctx)
	if err != nil {
		t.Fatal(err)
	}
	before(p, d)
	p.conn.Close()
	// The client dials only after it has suspended the session.
	b.acceptBare().conn.Close()
	return b, d
}

func TestAnExtendInFlightIsSentAgainAfterItsClaim(t *testing.T) {
	var extended <-chan error
	b, d := offlineWithMessage(t, func(p *peer, d *Delivery) {
		extended = in(func() error { return d.Extend(ctx, time.Hour) })
		p.expect(opExtendVisibility, &wireSettle{})
	})

	p := b.accept()
	var claim, extend wireSettle
	p.expect(opExtendVisibility, &claim)
	p.send(opExtendVisibilityAck, p.expect(opExtendVisibility, &extend), &wireSettled{Settled: 1})
	if err := <-extended; err != nil || claim.Claim == nil || extend.Claim != nil || d.Stale() {
		t.Errorf("%+v, %+v: %v", claim, extend, err)
	}
}

func TestAnOfflineConfirmationFailsWhenTheClientEnds(t *testing.T) {
	_, d := offlineWithMessage(t, func(*peer, *Delivery) {})
	confirmed, err := d.client.settle(d.lease, leaseAction{op: opAck}, true)
	if err != nil {
		t.Fatal(err)
	}
	d.client.kill()
	if err := <-confirmed; !errors.Is(err, ErrStaleLease) {
		t.Error(err)
	}
}

func TestALongOutageFailsAConfirmationButKeepsItsAck(t *testing.T) {
	b, d := offlineWithMessage(t, func(*peer, *Delivery) {})
	confirmed, err := d.client.settle(d.lease, leaseAction{op: opAck}, true)
	if err != nil {
		t.Fatal(err)
	}
	d.client.mu.Lock()
	d.client.suspendedAt = time.Now().Add(-offlineWait)
	d.client.mu.Unlock()

	b.acceptBare().conn.Close()
	if err := <-confirmed; !errors.Is(err, ErrStaleLease) {
		t.Error(err)
	}
	b.accept().settles(opAck, 1)
}

func TestAnUnsentAckDoesNotFailClose(t *testing.T) {
	_, d := offlineWithMessage(t, func(*peer, *Delivery) {})
	d.Ack()
	if err := d.client.Close(ctx); err != nil {
		t.Error(err)
	}
}

func TestTheMaximumLeaseTimeAppliesWhileOffline(t *testing.T) {
	b := newScripted(t)
	c, p := b.dial(WithMaxLease(time.Second))
	cause := make(chan error, 1)
	runs(t, &Worker{Handlers: []Handler{c.Handler("orders", func(ctx context.Context, _ *Delivery) error {
		p.conn.Close()
		<-ctx.Done()
		cause <- context.Cause(ctx)
		return nil
	})}})
	p.deliver(p.opens("billing").Subscription, 500, 1)
	if err := <-cause; err != errLeaseRanOut {
		t.Error(err)
	}
	b.accept().settles(opNack, 1)
}

func TestASurvivingBatchBlocksItsMessagesButNoSlot(t *testing.T) {
	b := newScripted(t)
	c, p := b.dial()
	begun, finish := make(chan uint64, 3), make(chan struct{})
	runs(t, &Worker{Concurrency: 2, Handlers: []Handler{c.BatchHandler("orders", func(_ context.Context, batch []*Delivery) error {
		first := batch[0].Seq
		if begun <- first; first == 1 {
			<-finish
		}
		return nil
	}, Batch(2, time.Hour), Concurrency(2))}})
	p.deliver(p.opens("billing").Subscription, 3_600_000, 1, 2)
	<-begun

	p.conn.Close()
	p = b.accept()
	number := p.opens("billing").Subscription
	p.send(opRecall, 0, &wireRecall{LeaseIDs: [][]byte{leaseID(1), leaseID(2)}, Ended: "refused", Cancel: true})
	p.deliver(number, 3_600_000, 2, 1, 3, 4)
	beside := <-begun
	close(finish)
	if after := <-begun; beside != 3 || after != 2 {
		t.Errorf("the batches start with %d and %d", beside, after)
	}
}

func TestRecentSettlementsAreBounded(t *testing.T) {
	var recent recentSettlements
	ack := note{leaseAction: leaseAction{op: opAck}, leases: [][]byte{leaseID(1)}}
	for _, test := range []struct{ bytes, frames int }{{26, recentLeasesMax}, {resultBytesMax, 16}} {
		payload := make([]byte, test.bytes)
		for range 2 * recentLeasesMax {
			recent.add(ack, payload)
		}
		if len(recent.frames) != test.frames {
			t.Errorf("%d frames of %d bytes", len(recent.frames), test.bytes)
		}
	}
	if recent.trim(time.Now().Add(2 * recentAgeMax)); len(recent.frames)+recent.leases+recent.bytes != 0 {
		t.Errorf("%d frames are left", len(recent.frames))
	}
}

func TestReconnectsAreHurriedWithoutSpinningOrGivingUpEarly(t *testing.T) {
	const year = 365 * 24 * time.Hour
	single := &session{began: time.Now().Add(time.Hour)}
	b := &backoff{policy: Reconnect{First: year, Max: year}}
	for _, want := range []time.Duration{0, claimPauseMax} {
		b.hurryAfter(single)
		if pause, _ := b.nextAfter(nil, true); pause != want {
			t.Errorf("%v, want %v", pause, want)
		}
	}

	node := &session{agreed: agreed{cluster: true}}
	for attempts, retries := range map[int]bool{1: true, -1: false} {
		b = &backoff{policy: Reconnect{First: year, Max: year, Attempts: attempts}}
		b.hurryAfter(node)
		for range 5 {
			if pause, ok := b.nextAfter(&ConnectError{electing: time.Second}, false); ok != retries || ok && pause > failoverPauseMax {
				t.Errorf("%v, %t with %d attempts", pause, ok, attempts)
			}
		}
	}
}
