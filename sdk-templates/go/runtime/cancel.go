// Cancelling a delayed message. The request waits for the client's earlier publishes to the queue, and is never sent twice.

package qwerq

import (
	"context"
	"slices"
)

// Cancel removes the delayed message with that DelayKey. true: it is removed, and nobody gets it. false: the queue has no such message, or the
// message is due already. It first waits for the results of what this client has submitted to the queue, so it overtakes no publish.
//
// After ErrDisconnected or the end of ctx the message may be removed or not. Cancel it again to make sure; false can then mean that the first
// request has removed it.
func (c *Client) Cancel(ctx context.Context, queue, delayKey string) (removed bool, err error) {
	delayKey = keyText(delayKey)
	if delayKey == "" {
		return false, Fail(ErrInvalidArgument, "the delay key is empty; give the key that the message was published with")
	}
	if err := checkLength("delay key", delayKey, delayKeyBytesMax); err != nil {
		return false, err
	}
	return c.cancelDelayed(ctx, &wireCancelDelayed{Queue: queue, DelayKey: delayKey})
}

// CancelByID is Cancel for the delayed message with that id. The broker searches for it, so a delay key is faster.
func (c *Client) CancelByID(ctx context.Context, queue string, id MessageID) (removed bool, err error) {
	return c.cancelDelayed(ctx, &wireCancelDelayed{Queue: queue, ID: id[:]})
}

// Cancel removes the delayed message with that DelayKey, and reports whether there was one. See Client.Cancel.
func (q *Queue[M]) Cancel(ctx context.Context, delayKey string) (removed bool, err error) {
	return q.client.Cancel(ctx, q.contract.Queue, delayKey)
}

// CancelByID removes the delayed message with that id, and reports whether there was one. See Client.Cancel.
func (q *Queue[M]) CancelByID(ctx context.Context, id MessageID) (removed bool, err error) {
	return q.client.CancelByID(ctx, q.contract.Queue, id)
}

func (c *Client) cancelDelayed(ctx context.Context, message *wireCancelDelayed) (bool, error) {
	if err := c.afterEarlierPublishes(ctx, message.Queue); err != nil {
		return false, err
	}
	// It does not repeat: a second request would answer false for a message that the first one has removed.
	r := &request{op: opCancelDelayed, flowControl: "cancelling a delayed message"}
	var cancelled wireDelayedCancelled
	err := c.exchange(ctx, r, message, opDelayedCancelled, &cancelled)
	return cancelled.Removed, err
}

// afterEarlierPublishes waits for the results of what this client has submitted to the queue, so that a request overtakes no publish.
func (c *Client) afterEarlierPublishes(ctx context.Context, queue string) error {
	// The order of the frames is not enough: a publish is sent again after `overloaded` and after a lost connection.
	for _, earlier := range c.unanswered(queue) {
		select {
		case <-earlier.done:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// generation counts the publishes to a destination between two cancels that have no result yet. Guarded by the client's lock.
type generation struct {
	count int
	done  chan struct{} // closed when all have their results; nil while more may join
}

// track counts a message that was handed in.
func (l *publishQueue) track(r *Receipt) {
	if l.generation == nil {
		l.generation = &generation{}
	}
	l.generation.count++
	r.generation = l.generation
}

// end: one of its messages has its result.
func (g *generation) end() {
	if g.count--; g.count == 0 && g.done != nil {
		close(g.done)
	}
}

// unanswered gives the generations of all that was handed in for the queue so far, under any contract.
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
