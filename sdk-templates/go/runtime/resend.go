// Decides which publishes are resent after a lost connection, and remembers the failures that Close
// must report. Unless a function takes Client.mu, its caller must hold it.

package qwerq

import (
	"errors"
	"slices"
	"time"
)

// RetryKeys makes a message of [Client.Submit] survive a broker restart, as [Queue.WithRetryKeys]
// does for a typed queue. Other methods ignore it.
func RetryKeys() PublishOption { return func(o *publishOptions) { o.retryKeys = true } }

// WithRetryKeys returns a handle whose submitted messages survive a broker restart.
//
// If the connection is lost, the client resends an unconfirmed message for up to two minutes, and
// the broker stores it once. If a message fails and [Receipt.Wait] has not returned the error,
// [Client.Close] returns it.
func (q *Queue[M]) WithRetryKeys() *Queue[M] {
	handle := *q
	handle.retryKeys = true
	return &handle
}

// WithRetryKeys is like [Queue.WithRetryKeys].
func (q *ResultQueue[M, R]) WithRetryKeys() *ResultQueue[M, R] {
	return &ResultQueue[M, R]{q.Queue.WithRetryKeys()}
}

// WithRetryKeys is like [Queue.WithRetryKeys].
func (q *SubsetQueue[M, S]) WithRetryKeys() *SubsetQueue[M, S] {
	return &SubsetQueue[M, S]{q.Consumer, wholeQueue[M]{q.Queue.WithRetryKeys()}}
}

// WithRetryKeys is like [Queue.WithRetryKeys].
func (q *SubsetResultQueue[M, R, S]) WithRetryKeys() *SubsetResultQueue[M, R, S] {
	return &SubsetResultQueue[M, R, S]{q.ResultConsumer, wholeResultQueue[M, R]{q.ResultQueue.WithRetryKeys()}}
}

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
	if l := e.receipt.provisionalIn; l != nil && (e.retry < l.resendsFrom || c.failsProvisional) {
		return false
	}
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

// stopResending stops resending the provisional messages that are pending in the receipt's queue.
// They fail at once if their connection is already lost. It takes Client.mu.
func (c *Client) stopResending(r *Receipt) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if r.checked || r.batch == nil {
		return
	}
	r.checked = true
	r.provisionalIn.resendsFrom = c.retryKeys.next()
	if c.session == nil {
		c.failLatePublishes()
	}
}

// stopProvisionalResends keeps a closing client from waiting for submits that did not ask for retry
// keys.
func (c *Client) stopProvisionalResends() {
	c.failsProvisional = true
	if c.session == nil {
		c.failLatePublishes()
	}
}

// markReported notes that the program has received a receipt's error. It takes Client.mu.
func (c *Client) markReported(r *Receipt) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if r.mustReport {
		r.mustReport = false
		c.unreported.remove(r.err)
	}
}

// unreportedFailures holds the failures of submits with retry keys that the program has not
// received. It keeps one error for each code.
type unreportedFailures []unreportedFailure

type unreportedFailure struct {
	err   error
	count int
}

func (u *unreportedFailures) add(err error) {
	if at := u.index(err); at >= 0 {
		(*u)[at].count++
	} else {
		*u = append(*u, unreportedFailure{err, 1})
	}
}

func (u *unreportedFailures) remove(err error) {
	at := u.index(err)
	if at < 0 {
		return // Close has taken it
	}
	if (*u)[at].count--; (*u)[at].count == 0 {
		*u = slices.Delete(*u, at, at+1)
	}
}

// take forgets all failures, and returns the error of one of them, or nil.
func (u *unreportedFailures) take() error {
	if len(*u) == 0 {
		return nil
	}
	err := (*u)[0].err
	*u = nil
	return err
}

func (u *unreportedFailures) index(err error) int {
	return slices.IndexFunc(*u, func(known unreportedFailure) bool { return brokerCode(known.err) == brokerCode(err) })
}

// brokerCode returns the code of an error from the broker, and zero for other errors.
func brokerCode(err error) Code {
	var said *Error
	if errors.As(err, &said) {
		return said.Code
	}
	return 0
}
