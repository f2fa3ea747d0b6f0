// Pulling instead of subscribing: fetch under leases, and settle leases by their IDs.

package qwerq

import (
	"context"
	"time"
)

// Fetch leases up to limit messages, each of which the caller must settle. It returns an empty
// slice if none are available; use [Wait] to wait for the first one. Messages that arrive after ctx
// is done are released automatically.
func (c *Client) Fetch(ctx context.Context, queue string, limit int, options ...ConsumeOption) ([]*Delivery, error) {
	o := newConsumeOptions(options)
	if err := o.checkGroup(queue); err != nil {
		return nil, err
	}
	fetch := &wireFetch{
		Queue: queue, Group: o.group, Max: uint32(max(limit, 1)), WaitMS: milliseconds(o.wait), VisibilityTimeoutMS: milliseconds(o.visibility),
		Detached: o.detached, StartAt: o.start.toWire(), Reads: o.reads,
		Contract: o.contract.fingerprint, Descriptors: o.contract.descriptors, Claims: true,
	}
	a, err := c.ask(ctx, opFetch, fetch, false)
	if err != nil {
		return nil, err
	}
	var fetched wireFetched
	if err := a.frame.decode(opFetched, &fetched); err != nil {
		return nil, err
	}
	for _, d := range fetched.Messages {
		logDelivery(c.log.report, queue, d)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastFetch++
	work := c.work.share()
	deliveries := make([]*Delivery, len(fetched.Messages))
	for i, d := range fetched.Messages {
		var l *lease
		if len(d.LeaseID) > 0 {
			l = a.session.hold(d.LeaseID, 0, duration(d.LeaseMS), !o.detached, time.Now())
			l.fetch = c.lastFetch
			c.take(l, work)
		}
		deliveries[i] = c.newDelivery(queue, d, l)
	}
	c.ring() // for the renewals
	return deliveries, nil
}

// AckLeases acknowledges messages by lease ID and waits until that is durable. It returns one error
// per ID, which is nil on success. See [Detached].
func (c *Client) AckLeases(ctx context.Context, ids ...[]byte) []error {
	return c.settleLeases(ctx, leaseAction{op: opAck}, ids)
}

// ReleaseLeases returns messages to the queue by lease ID, without using up an attempt. It returns
// one error per ID, which is nil on success.
func (c *Client) ReleaseLeases(ctx context.Context, ids ...[]byte) []error {
	return c.settleLeases(ctx, leaseAction{op: opRelease}, ids)
}

// RejectLeases rejects messages by lease ID. It returns one error per ID, which is nil on success.
func (c *Client) RejectLeases(ctx context.Context, reason string, ids ...[]byte) []error {
	return c.settleLeases(ctx, leaseAction{op: opReject, reason: reasonOf(reason)}, ids)
}

func (c *Client) settleLeases(ctx context.Context, action leaseAction, ids [][]byte) []error {
	results := make([]error, len(ids))
	waiters := make([]chan error, len(ids))
	c.mu.Lock()
	s := c.session
	if s != nil {
		s.settled(ids)
	}
	for i, id := range ids {
		switch {
		case c.closing:
			results[i] = ErrClosed
		case s == nil:
			results[i] = &DisconnectedError{}
		default:
			waiters[i] = s.write(action, id, true)
		}
	}
	c.ring()
	c.mu.Unlock()
	for i, waiter := range waiters {
		if waiter != nil {
			results[i] = await(ctx, waiter)
		}
	}
	return results
}
