// Logs slow publishes, and discards unsent messages when their caller stops waiting.

package qwerq

import (
	"context"
	"time"
)

// A publish that waits this long is logged.
const slowPublish = 5 * time.Second

// watchPublishes starts the one timer for all publishes. The caller must hold Client.mu.
func (c *Client) watchPublishes() {
	if c.publishWatch == nil {
		c.publishWatch = time.AfterFunc(slowPublish, c.lookAtPublishes)
	}
}

// lookAtPublishes logs a warning while publishes are pending and the broker is unresponsive.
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
		go c.log.report(line{event: "a publish has waited 5 s for a broker", why: why})
		left = slowPublish
	}
	c.publishWatch.Reset(left)
}

// confirm waits for a publish. If ctx is done first, it discards the message unless it was already
// sent.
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
	<-r.done // the result won the race
	return r.published, r.err
}

// notSent wraps a context error to indicate that the message was never sent.
func notSent(ctx context.Context, err error) error {
	if err != nil && err == ctx.Err() {
		return &UnconfirmedError{cause: err}
	}
	return err
}

// giveUp abandons a publish, or its whole batch if that is atomic. The caller must hold Client.mu.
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

// sweep removes abandoned entries. giveUp amortises the cost by waiting until half are abandoned.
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

// wanted returns the messages of a batch that still have a waiter, or nil.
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
