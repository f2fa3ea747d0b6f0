package qwerq

import (
	"context"
	"errors"
	"strings"
	"testing"
)

func TestASubmittedMessageThatFailsIsLoggedAndCloseSaysWhatNeverLeft(t *testing.T) {
	lines, logging := newLogged()
	b := newScripted(t)
	c, p := b.dial(logging, WithReconnect(Reconnect{Attempts: -1}))
	c.Submit(ctx, "orders", nil)
	p.send(opError, p.expect(opPublish, &wirePublish{}), ErrQueueFull.toWire("full"))
	if line := lines.until("a submitted message"); !strings.Contains(line, "queue=orders") || !strings.Contains(line, "queue-full") {
		t.Error(line)
	}
	c.Submit(ctx, "orders", nil, IdempotencyKey("k"))
	p.expect(opPublish, &wirePublish{})
	p.conn.Close()
	<-c.Done()
	if err := c.Close(ctx); !errors.Is(err, ErrDisconnected) {
		t.Error(err)
	}
}

func TestALoopHasWrittenItsLastAckWhenItEnds(t *testing.T) {
	c, p := newScripted(t).dial()
	go func() {
		for d := range c.Consume(ctx, "orders") {
			d.Ack()
			break
		}
		c.cut()
	}()
	p.deliver(p.opens("billing").Subscription, 600_000, 1)
	p.settles(opAck, 1)
}

func TestAWorkerThatIsGivenUpLeavesTheWorkOfOthersAlone(t *testing.T) {
	c, p := newScripted(t).dial()
	begun, finish := make(chan struct{}), make(chan struct{})
	defer close(finish)
	handler := func(context.Context, *Delivery) error {
		begun <- struct{}{}
		<-finish
		return nil
	}
	var number uint32
	for n := range byte(2) {
		runs(t, &Worker{Handlers: []Handler{c.Handler("orders", handler)}})
		number = p.opens("billing").Subscription
		p.deliver(number, 600_000, n)
		<-begun
	}
	both := c.work.running.Load()
	c.mu.Lock()
	late := c.subscriptions[number]
	c.mu.Unlock()
	late.giveUp()
	p.settles(opNack, 1)
	if running := c.work.running.Load(); running != both/2 {
		t.Errorf("a stop waits for %d of %d", running, both)
	}
}
