package qwerq

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// logged has the lines of a client.
type logged chan string

func (l logged) Write(text []byte) (int, error) {
	l <- string(text)
	return len(text), nil
}

func newLogged() (logged, DialOption) {
	lines := make(logged, 1000)
	return lines, WithLogger(slog.New(slog.NewTextHandler(lines, nil)))
}

// until gives the next line with the text.
func (l logged) until(text string) string {
	for {
		if line := <-l; strings.Contains(line, text) {
			return line
		}
	}
}

// settles waits until a message is settled so, and gives the reason. Renewals may come between.
func (p *peer) settles(op opcode, message byte) string {
	p.t.Helper()
	f := p.next()
	for f.op == opExtendVisibility {
		f = p.next()
	}
	var settle wireSettle
	if err := f.decode(op, &settle); err != nil || len(settle.LeaseIDs) != 1 || settle.LeaseIDs[0][0] != message {
		p.t.Fatalf("%+v, %v", settle, err)
	}
	return settle.Reason
}

func TestAnErrorIsNackedWithItsTypeAndLoggedOnceWithACount(t *testing.T) {
	lines, logging := newLogged()
	c, p := newScripted(t).dial(logging)
	stop := runs(t, &Worker{Handlers: []Handler{c.Handler("orders", func(_ context.Context, d *Delivery) error {
		if d.Seq == 4 {
			panic("oops")
		}
		return fmt.Errorf("order %d: %w", d.Seq, net.UnknownNetworkError("a\nforged line"))
	})}})
	number := p.opens("billing").Subscription
	for n := range byte(3) {
		p.deliver(number, 60_000, n)
		if reason := p.settles(opNack, n); !strings.HasPrefix(reason, fmt.Sprintf("net.UnknownNetworkError: order %d: ", n)) {
			t.Error(reason)
		}
	}
	p.deliver(number, 60_000, 4)
	p.settles(opNack, 4)
	if err := stop(); err != nil {
		t.Error(err)
	}
	c.kill()
	var all string
	for len(lines) > 0 {
		all += <-lines
	}
	if strings.Contains(all, "order 1") || strings.Contains(all, "\nforged") || !strings.Contains(all, "repeats=") || !strings.Contains(all, "run_test.go") {
		t.Error(all)
	}
}

func TestTheTableOfFoldedLinesIsBounded(t *testing.T) {
	log := newLogger(slog.New(slog.DiscardHandler))
	defer log.flush()
	for n := range 2 * foldedMax {
		log.report(line{event: "a handler failed", why: strings.Repeat("x", n)})
	}
	log.mu.Lock()
	defer log.mu.Unlock()
	if len(log.folded) > foldedMax+1 {
		t.Error(len(log.folded))
	}
}

func TestHandlersThatIgnoreTheirTimeoutAreAbandonedUpToALimit(t *testing.T) {
	t.Parallel()
	lines, logging := newLogged()
	c, p := newScripted(t).dial(logging)
	var begun atomic.Int64
	hang := make(chan struct{})
	defer close(hang)
	stop := runs(t, &Worker{Handlers: []Handler{c.BatchHandler("orders", func(context.Context, []*Delivery) error {
		begun.Add(1)
		<-hang
		return nil
	}, Batch(1, 0), Timeout(time.Millisecond))}})
	number := p.opens("billing").Subscription
	for n := range byte(abandonedMax + 1) {
		p.deliver(number, 600_000, n)
		if reason := p.settles(opNack, n); reason != "the handler did not finish within its timeout of 1ms" {
			t.Fatal(reason)
		}
	}
	lines.until("no message is taken")
	p.deliver(number, 600_000, 200)
	lines.until("a handler is stuck")
	if begun.Load() > abandonedMax+1 {
		t.Error(begun.Load())
	}
	hang <- struct{}{}
	p.settles(opNack, 200)
	if err := stop(); err != nil {
		t.Error(err)
	}
}

func TestAHandlerIsCancelledAfterMaxLeaseAndTheNextOneIsNot(t *testing.T) {
	for _, isLost := range []bool{false, true} {
		b := newScripted(t)
		lines, logging := newLogged()
		c, p := b.dial(logging, WithMaxLease(0))
		causes := make(chan error, 1)
		stop := runs(t, &Worker{Handlers: []Handler{c.Handler("orders", func(ctx context.Context, d *Delivery) error {
			if d.Seq == 1 {
				// The short lease begins when the handler has the message.
				go d.Extend(ctx, 300*time.Millisecond)
				<-ctx.Done()
				causes <- context.Cause(ctx)
			}
			return ctx.Err()
		})}})
		number := p.opens("billing").Subscription
		p.deliver(number, 60_000, 1)
		p.send(opExtendVisibilityAck, p.expect(opExtendVisibility, &wireSettle{}), &wireSettled{})
		if isLost {
			p.conn.Close()
			for isNacked := false; !isNacked; time.Sleep(time.Millisecond) {
				c.mu.Lock()
				isNacked = c.hasUnsentSettlements()
				c.mu.Unlock()
			}
			p = b.accept()
			p.opens("billing")
		} else if reason := p.settles(opNack, 1); reason != "the lease ran out after max_lease" {
			t.Error(reason)
		}
		lines.until("the lease ran out after max_lease")
		p.deliver(number, 60_000, 2)
		p.settles(opAck, 2)
		if err := stop(); err != nil || <-causes != errLeaseRanOut {
			t.Error(err)
		}
	}
}

func TestWorkThatKeepsItsContextOutlivesALaterHandlerAndEndsWithTheWorker(t *testing.T) {
	c, p := newScripted(t).dial(WithLogger(slog.New(slog.DiscardHandler)), WithMaxLease(0))
	kept := make(chan context.Context, 2)
	stop := runs(t, &Worker{Handlers: []Handler{c.Handler("orders", func(ctx context.Context, d *Delivery) error {
		if d.Seq == 1 {
			child, cancel := context.WithCancel(ctx)
			t.Cleanup(cancel)
			kept <- child
		} else if d.Seq == 2 {
			kept <- ctx
		} else {
			go d.Extend(ctx, 300*time.Millisecond)
			<-ctx.Done()
		}
		return nil
	})}})
	number := p.opens("billing").Subscription
	for n := range byte(2) {
		p.deliver(number, 600_000, n+1)
		p.settles(opAck, n+1)
	}
	p.deliver(number, 600_000, 3)
	p.settles(opNack, 3)
	p.deliver(number, 600_000, 2)
	first, second := <-kept, <-kept
	p.settles(opAck, 2)
	runtime.GC()
	if first.Err() != nil || second.Err() != nil {
		t.Error(context.Cause(first), context.Cause(second))
	}
	if err := stop(); err != nil || second.Err() != context.Canceled {
		t.Error(err, second.Err())
	}
	<-first.Done()
}

func TestContextsThatNobodyKeepsAreFreed(t *testing.T) {
	const contexts = 20_000
	all, cancel := context.WithCancel(ctx)
	defer cancel()
	objects := func() uint64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return stats.HeapObjects
	}
	before := objects()
	for range contexts {
		(&handlerContext{all: all}).Done()
	}
	for began := time.Now(); objects() > before+contexts; runtime.Gosched() {
		if time.Since(began) > waitTimeout {
			t.Fatalf("%d objects before, %d after", before, objects())
		}
	}
}

type withStack struct{ error }

func (withStack) Format(to fmt.State, _ rune) { fmt.Fprint(to, "refused at billing.go:12") }

func TestTheStackOfAnErrorIsLogged(t *testing.T) {
	if l := failure(line{}, fmt.Errorf("order 1: %w", withStack{errors.New("refused")})); l.stack != "refused at billing.go:12" {
		t.Error(l.stack)
	}
}

// recording is a connection that knows which messages it has written about.
type recording struct {
	net.Conn
	acked *sync.Map
}

func (c recording) Write(frames []byte) (int, error) {
	n, err := c.Conn.Write(frames)
	for message := range byte(4) {
		if strings.Contains(string(frames), string(leaseID(message+1))) {
			c.acked.Store(uint64(message+1), true)
		}
	}
	return n, err
}

func TestAMessageThatMayEndTheProcessWaitsForTheAcknowledgementBeforeIt(t *testing.T) {
	var acked sync.Map
	c, p := newScripted(t).dial(WithDialer(func(_ context.Context, address string) (net.Conn, error) {
		conn, err := net.Dial("tcp", address)
		return recording{conn, &acked}, err
	}))
	stop := runs(t, &Worker{Handlers: []Handler{c.Handler("orders", func(_ context.Context, d *Delivery) error {
		if _, isWritten := acked.Load(d.Seq - 1); d.Seq > 1 && !isWritten {
			t.Errorf("message %d has begun too early", d.Seq)
		}
		return nil
	})}})
	p.deliver(p.opens("billing").Subscription, 600_000, 1, 2, 3, 4)
	for n := range byte(4) {
		p.settles(opAck, n+1)
	}
	if err := stop(); err != nil {
		t.Error(err)
	}
}

func TestMemoryStaysFlatOverABacklog(t *testing.T) {
	const size, messages, ahead = 100_000, 1_000, 8
	heap := func() uint64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return stats.HeapAlloc
	}
	c, p := newScripted(t).dial()
	next := make(chan struct{})
	runs(t, &Worker{Handlers: []Handler{c.Handler("orders", func(context.Context, *Delivery) error { <-next; return nil }, Timeout(time.Hour))}})
	defer close(next)
	number, before := p.opens("billing").Subscription, heap()
	for n := range messages {
		message := &wireDelivered{LeaseID: leaseID(byte(n)), Attempt: 1, LeaseMS: 3_600_000, Payload: make([]byte, size)}
		p.send(opMessage, 0, &wireDeliver{Subscription: number, Messages: []*wireDelivered{message}})
		if n >= ahead {
			next <- struct{}{}
			p.settles(opAck, byte(n-ahead))
		}
	}
	if after := heap(); after > before+size*messages/4 {
		t.Errorf("%d bytes before, %d after", before, after)
	}
}

func TestAClientSaysWhyItWaits(t *testing.T) {
	t.Parallel()
	b := newScripted(t)
	lines, logging := newLogged()
	var isRefused atomic.Bool
	c, p := b.dial(logging, WithWait(waitTimeout), WithDialer(func(_ context.Context, address string) (net.Conn, error) {
		if !isRefused.Swap(true) {
			return nil, errors.New("no authority")
		}
		return net.Dial("tcp", address)
	}))
	lines.until("no authority")
	published := in(func() error { _, err := c.Publish(ctx, "orders", nil); return err })
	id := p.expect(opPublish, &wirePublish{})
	lines.until("a publish has waited 5 s")
	p.send(opPublishAck, id, &wirePublishAck{Results: []*wirePublishResult{{ID: make([]byte, 16)}}, ContractUnknown: true})
	lines.until("does not know the contract")
	if err := <-published; err != nil {
		t.Error(err)
	}
}

func TestAWorkerSaysThatTheBrokerDoesNotKnowItsContract(t *testing.T) {
	lines, logging := newLogged()
	c, p := newScripted(t).dial(logging)
	runs(t, &Worker{Handlers: []Handler{c.Handler("orders", func(context.Context, *Delivery) error { return nil })}})
	var consume wireConsume
	id := p.expect(opConsume, &consume)
	p.send(opConsumeAck, id, &wireConsumeAck{Subscription: consume.Subscription, Group: "billing", ContractUnknown: true})
	if line := lines.until("does not know the contract"); !strings.Contains(line, "queue=orders") || !strings.Contains(line, "qwer-q apply") {
		t.Error(line)
	}
}
