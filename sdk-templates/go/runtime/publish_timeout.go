// Publishes that wait long. The log says so. When the caller stops waiting, one that has not left never will, and its memory is free at once.

package qwerq

import (
	"context"
	"time"
)

// The client logs a publish that has waited so long for a broker.
const slowPublish = 5 * time.Second

// watchPublishes starts the one timer for all publishes. Under the lock.
func (c *Client) watchPublishes() {
	if c.publishWatch == nil {
		c.publishWatch = time.AfterFunc(slowPublish, c.lookAtPublishes)
	}
}

// lookAtPublishes says so while publishes wait and no broker answers.
func (c *Client) lookAtPublishes() {
	c.mu.Lock()
	defer c.mu.Unlock()
	since, busy := c.window.busySince()
	if !busy || c.err != nil {
		c.publishWatch = nil
		return
	}
	left := slowPublish - min(time.Since(since), time.Since(c.answeredAt))
	if left <= 0 {
		why := "the broker does not answer"
		if c.session == nil {
			why = "there is no connection"
		}
		go c.log.say(line{event: "a publish has waited 5 s for a broker", why: why})
		left = slowPublish
	}
	c.publishWatch.Reset(left)
}

// confirm waits for the result of a message. When ctx ends first the message is taken back, if it has not left.
func (c *Client) confirm(ctx context.Context, r *Receipt) (Published, error) {
	published, err := r.Wait(ctx)
	if ctx.Err() == nil {
		return published, err
	}
	c.mu.Lock()
	if r.batch != nil {
		defer c.mu.Unlock()
		return Published{}, c.giveUp(r, ctx.Err())
	}
	c.mu.Unlock()
	<-r.done // it was faster
	return r.published, r.err
}

// notSent says so of a message that found no room before ctx ended.
func notSent(ctx context.Context, err error) error {
	if err != nil && err == ctx.Err() {
		return &UnconfirmedError{cause: err}
	}
	return err
}

// giveUp: nobody waits for the message any more. An atomic batch goes as a whole. Under the lock.
func (c *Client) giveUp(r *Receipt, cause error) error {
	b := r.batch
	gone := &UnconfirmedError{MaybeStored: b.sent || !b.lostAt.IsZero(), cause: cause}
	messages, bytes := 0, 0
	for i := range b.entries {
		e := &b.entries[i]
		if e.gone || e.receipt != r && !b.atomic {
			continue
		}
		e.receipt.unread = true
		if b.sent {
			continue
		}
		e.gone = true
		b.gone++
		messages += e.messages
		bytes += e.bytes
		if e.retry != 0 {
			c.retryKeys.settle(e.retry)
		}
		e.receipt.err = gone
		c.tell(e.receipt)
	}
	c.window.give(messages, bytes)
	if 2*b.gone >= len(b.entries) {
		b.sweep()
	}
	return gone
}

// sweep forgets what was taken back. Doing it for half of the batch at once keeps it cheap.
func (b *batch) sweep() {
	if b.gone == 0 {
		return
	}
	b.gone = 0
	left := b.part(func(_ int, e *entry) bool { return !e.gone })
	if left == nil {
		b.items, b.entries = nil, nil
		return
	}
	b.items, b.entries = left.items, left.entries
	for _, e := range b.entries {
		e.receipt.batch = b
	}
}

// wanted is what of a batch that would go out again somebody still waits for; nil: nothing.
func (c *Client) wanted(b *batch) *batch {
	unread := func(_ int, e *entry) bool { return e.receipt.unread }
	for at := range b.entries {
		if unread(at, &b.entries[at]) {
			c.resolveAll(b.part(unread), &DisconnectedError{MaybeStored: true})
			return b.part(func(at int, e *entry) bool { return !unread(at, e) })
		}
	}
	return b
}
