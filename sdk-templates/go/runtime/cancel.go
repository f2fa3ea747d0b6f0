// Cancelling a delayed message. The request waits for the client's earlier publishes to the queue,
// and is never sent twice.

package qwerq

import (
	"context"
	"slices"
)

// Cancel removes the delayed message with the given [DelayKey] and reports whether it did. It
// returns false if there is no such message or the message is already due. Cancel first waits for
// this client's pending publishes to the queue, so it never overtakes them.
//
// After [ErrDisconnected] or a context error, the outcome is unknown. Call Cancel again to make
// sure; false may then mean that the first request removed the message.
func (c *Client) Cancel(ctx context.Context, queue, delayKey string) (removed bool, err error) {
	delayKey = keyText(delayKey)
	if delayKey == "" {
		return false, Fail(ErrInvalidArgument, "the delay key is empty; pass the key that the message was published with")
	}
	if err := checkLength("delay key", delayKey, delayKeyBytesMax); err != nil {
		return false, err
	}
	return c.cancelDelayed(ctx, &wireCancelDelayed{Queue: queue, DelayKey: delayKey})
}

// CancelByID is like [Client.Cancel] but identifies the message by its ID. It is slower, because
// the broker has to search for the message.
func (c *Client) CancelByID(ctx context.Context, queue string, id MessageID) (removed bool, err error) {
	return c.cancelDelayed(ctx, &wireCancelDelayed{Queue: queue, ID: id[:]})
}

// Cancel removes the delayed message with that DelayKey, and reports whether there was one. See
// [Client.Cancel].
func (q *Queue[M]) Cancel(ctx context.Context, delayKey string) (removed bool, err error) {
	return q.client.Cancel(ctx, q.contract.Queue, delayKey)
}

// CancelByID removes the delayed message with that ID, and reports whether there was one. See
// [Client.Cancel].
func (q *Queue[M]) CancelByID(ctx context.Context, id MessageID) (removed bool, err error) {
	return q.client.CancelByID(ctx, q.contract.Queue, id)
}

func (c *Client) cancelDelayed(ctx context.Context, message *wireCancelDelayed) (bool, error) {
	if err := c.afterEarlierPublishes(ctx, message.Queue); err != nil {
		return false, err
	}
	// It does not repeat: a second request would answer false for a message that the first one has
	// removed.
	r := &request{op: opCancelDelayed}
	var cancelled wireDelayedCancelled
	err := c.exchange(ctx, r, message, opDelayedCancelled, &cancelled)
	return cancelled.Removed, err
}

// afterEarlierPublishes waits for this client's pending publishes to the queue, so that a request
// cannot overtake them.
func (c *Client) afterEarlierPublishes(ctx context.Context, queue string) error {
	// The order of the frames is not enough: a publish is sent again after `overloaded` and after a
	// lost connection.
	for _, earlier := range c.unanswered(queue) {
		select {
		case <-earlier.done:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// generation counts the pending publishes to a destination that were submitted between two cancels.
// Guarded by Client.mu.
type generation struct {
	count int
	done  chan struct{} // closed when all have their results; nil while more may join
}

// track adds a publish to the current generation.
func (l *publishQueue) track(r *Receipt) {
	if l.generation == nil {
		l.generation = &generation{}
	}
	l.generation.count++
	r.generation = l.generation
}

// end records that one of the generation's publishes has completed.
func (g *generation) end() {
	if g.count--; g.count == 0 && g.done != nil {
		close(g.done)
	}
}

// unanswered seals and returns all generations with pending publishes to the queue, under any
// contract.
func (c *Client) unanswered(queue string) (all []*generation) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for to, l := range c.publishQueues {
		if to.queue != queue {
			continue
		}
		if l.generation != nil {
			l.generation.done = make(chan struct{})
			l.earlier, l.generation = append(l.earlier, l.generation), nil
		}
		l.earlier = slices.DeleteFunc(l.earlier, func(g *generation) bool { return g.count == 0 })
		all = append(all, l.earlier...)
	}
	return all
}
