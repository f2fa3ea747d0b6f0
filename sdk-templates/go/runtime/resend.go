// Decides which publishes are resent after a lost connection. The caller must hold Client.mu.

package qwerq

import (
	"slices"
	"time"
)

// withKey adds a retry key to an item that has no idempotency key, if the broker is a cluster node.
func (c *Client) withKey(item []byte, keyed bool) (_ []byte, isKeyed bool, retry uint64) {
	if keyed || !c.cluster {
		return item, keyed, 0
	}
	return c.withRetryKey(item)
}

func (c *Client) withRetryKey(item []byte) (_ []byte, isKeyed bool, retry uint64) {
	retry, key := c.retryKeys.take()
	return appendString(item, itemIdempotencyKey, key), true, retry
}

// mayResend reports whether a message outlasts the connection on which it may have been stored.
func (c *Client) mayResend(e *entry) bool {
	return e.keyed && (e.retry == 0 || c.retryKeys.isKept(e.retry))
}

// resendable returns the messages that are safe to resend after a disconnect, and fails the rest.
func (c *Client) resendable(b *batch, maybeStored bool) *batch {
	if b = c.wanted(b); b == nil || !maybeStored {
		return b
	}
	if b.lostAt.IsZero() {
		b.lostAt = time.Now()
	}
	return c.keep(b, c.mayResend, lostInFlight)
}

// inTime fails the messages whose retry keys the broker may have forgotten, and returns the rest.
func (c *Client) inTime(b *batch) *batch {
	if b.lostAt.IsZero() || time.Since(b.lostAt) <= retryBudget {
		return b
	}
	return c.keep(b, func(e *entry) bool { return e.retry == 0 }, lostInFlight)
}

// failLatePublishes fails the messages that can no longer be resent, so that they do not outlast an
// outage.
func (c *Client) failLatePublishes() {
	for _, l := range c.listed {
		for i, b := range l.batches {
			if b.lostAt.IsZero() {
				continue
			}
			b.sweep()
			if b = c.keep(b, c.mayResend, lostInFlight); b != nil {
				b = c.inTime(b)
			}
			l.batches[i] = b
		}
		l.batches = slices.DeleteFunc(l.batches, func(b *batch) bool { return b == nil })
	}
}
