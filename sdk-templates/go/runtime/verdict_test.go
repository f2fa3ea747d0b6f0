package qwerq

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/emptypb"
)

func TestAVerdictCountsInsideOtherErrors(t *testing.T) {
	other := errors.New("no mail")
	for want, errs := range map[string][]error{
		"REJECT 0 false":  {errors.Join(other, fmt.Errorf("bill: %w", Reject(nil))), errors.Join(Snooze(0), RetryAfter(0, nil), Reject(nil))},
		"NACK 1000 false": {errors.Join(other, RetryAfter(time.Second, nil)), errors.Join(Snooze(0), RetryAfter(time.Second, nil))},
		"NACK 1000 true":  {fmt.Errorf("%w, %w", other, Snooze(time.Second)), errors.Join(errors.Join(Snooze(time.Second)))},
		"NACK 0 true":     {Snooze(0)},
		"NACK 0 false":    {Snooze(-time.Second)},
	} {
		for _, err := range errs {
			what := verdict(ctx, ctx, err)
			if got := fmt.Sprint(what.op, " ", what.delayMS, " ", what.snooze); got != want || IsSnooze(err) != what.snooze {
				t.Errorf("%v: %s instead of %s", err, got, want)
			}
		}
	}
}

func TestASnoozeIsNotLogged(t *testing.T) {
	b := newScripted(t)
	lines := make(logged, 10)
	log := slog.New(slog.NewTextHandler(lines, nil))
	c, p := b.dial(WithLogger(log), WithHooks(LogHooks(log)))
	stop := runs(t, &Worker{Handlers: []Handler{c.Handler("mails", func(context.Context, *Delivery) error { return Snooze(0) })}})
	p.deliver(p.opens("billing").Subscription, 600_000, 0)
	if reason := p.settles(opNack, 0); reason != "snoozed" {
		t.Error(reason)
	}
	stop()
	c.telling.Wait()
	if c.log.flush(); len(lines) != 0 {
		t.Errorf("%d lines", len(lines))
	}
}

func panicsDeep(depth int) error {
	if depth == 0 {
		return explodes()
	}
	return panicsDeep(depth - 1)
}

func explodes() error                     { panic("oops") }
func givesUp() error                      { return Reject(nil) }
func asksAgain() error                    { return RetryAfter(0, nil) }
func nacksItself(d *Delivery) error       { return d.Nack("no") }
func hangs(until chan struct{}) (_ error) { <-until; return }

func TestAFailureSaysWhereItArose(t *testing.T) {
	c, p := newScripted(t).dial(WithLogger(slog.New(slog.DiscardHandler)))
	never := make(chan struct{})
	defer close(never)
	begun := make(chan struct{})
	orders := NewQueue[*emptypb.Empty](c, &Contract{Queue: "orders"})
	runs(t, &Worker{Handlers: []Handler{orders.Handler(func(_ context.Context, m *Message[*emptypb.Empty]) error {
		switch m.Seq {
		case 1:
			return panicsDeep(200)
		case 2:
			return errors.Join(errors.New("no mail"), givesUp())
		case 3:
			return asksAgain()
		case 4:
			return nacksItself(m.Delivery)
		case 5:
			return errors.New("no stack")
		}
		close(begun)
		return hangs(never)
	})}})
	number := p.opens("billing").Subscription
	for n, function := range []string{"explodes", "givesUp", "asksAgain", "nacksItself", "TestAFailureSaysWhereItArose.func1"} {
		message := &wireDelivered{LeaseID: leaseID(byte(n)), Seq: uint64(n + 1), LeaseMS: 600_000}
		p.send(opMessage, 0, &wireDeliver{Subscription: number, Messages: []*wireDelivered{message}})
		var settle wireSettle
		f := p.next()
		f.decode(f.op, &settle)
		lines := strings.Split(settle.Stack, "\n")
		if !strings.HasSuffix(lines[0], "."+function) || strings.Count(settle.Stack, "/verdict_test.go:") != len(lines)/2 || len(settle.Stack) > 4096 {
			t.Errorf("%s:\n%s", function, settle.Stack)
		}
	}

	// The test cancels the handler as its timeout does, and so knows that it has begun.
	p.send(opMessage, 0, &wireDeliver{Subscription: number, Messages: []*wireDelivered{{LeaseID: leaseID(9), Seq: 9, LeaseMS: 600_000}}})
	<-begun
	c.mu.Lock()
	r := c.session.named([][]byte{leaseID(9)})[0].run.Load()
	c.mu.Unlock()
	for !strings.Contains(new(dump).stackOf(r.goroutine, 0), ".hangs\n") {
		time.Sleep(time.Millisecond)
	}
	r.cancel(errTimeLimit)
	var settle wireSettle
	if p.expect(opNack, &settle); !strings.Contains(settle.Stack, ".hangs\n\t") || strings.Contains(settle.Stack, "handle.go") {
		t.Error(settle.Stack)
	}
}

// traced prints its stack as pkg/errors does.
type traced struct{ error }

func (e traced) Format(to fmt.State, _ rune) {
	fmt.Fprintf(to, "%s\nmain.charge\n\t/shop/bill.go:12\nruntime.goexit\n\t/go/src/runtime/asm_amd64.s:1700", e.Error())
}

func TestTheOwnStackOfAnErrorGoesFirstHoweverLongItsTextIs(t *testing.T) {
	err := Reject(traced{errors.New(strings.Repeat("x", 5000))})
	if stack := stackOfFailure(err, "main.bill"); stack != "main.charge\n\t/shop/bill.go:12" {
		t.Error(stack)
	}
}
