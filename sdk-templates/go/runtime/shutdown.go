// Graceful shutdown: stop taking messages, wait for running work, confirm its settlements, and
// close the connection.

package qwerq

import (
	"context"
	"math"
	"runtime"
	"slices"
	"sync/atomic"
	"time"
)

const (
	// Default for WithGrace.
	graceDefault = 25 * time.Second
	// How long Close waits for an unresponsive broker.
	closeTimeout = 5 * time.Second
	// How often shutdown runs the garbage collector to find deliveries that were dropped unsettled.
	collectEvery = time.Second
	// Nack reason for messages that are still unsettled at shutdown.
	closedUnsettled = "the consumer closed before it had settled the message"
)

// work counts the unsettled messages and running handlers that shutdown waits for.
type work struct {
	running  atomic.Int64
	stopping atomic.Bool
	// Signalled when the count reaches zero during shutdown.
	idle chan struct{}
	// Cancelled at the end of the grace period.
	context context.Context
	cut     context.CancelFunc
}

func newWork(ctx context.Context) *work {
	w := &work{idle: make(chan struct{}, 1)}
	w.context, w.cut = context.WithCancel(ctx)
	return w
}

func (w *work) begin() { w.running.Add(1) }

func (w *work) end() {
	if w.running.Add(-1) == 0 && w.stopping.Load() {
		ring(w.idle)
	}
}

// share is the part of the work that belongs to one subscription or one fetch.
type share struct {
	all     *work
	running atomic.Int64 // negative once abandoned
}

func (w *work) share() *share { return &share{all: w} }

func (s *share) begin() {
	if s.running.Add(1) > 0 {
		s.all.begin()
	}
}

func (s *share) end() {
	if s.running.Add(-1) >= 0 {
		s.all.end()
	}
}

// giveUp nacks the messages of handlers that exceeded the grace period, and stops waiting for them.
func (s *Subscription) giveUp() {
	c := s.client
	c.mu.Lock()
	if holder := c.leaseHolder(); holder != nil {
		holder.writeEach(holder.partWith(s.number, true))
	}
	c.mu.Unlock()
	for range s.work.running.Swap(math.MinInt64 / 2) {
		c.work.end()
	}
	c.awaitWrite()
}

// awaitWrite waits until the queued frames are written, for up to closeTimeout.
func (c *Client) awaitWrite() {
	c.mu.Lock()
	if c.session == nil {
		c.mu.Unlock()
		return
	}
	written := c.session.nextWrite()
	c.mu.Unlock()
	limit := time.NewTimer(closeTimeout)
	defer limit.Stop()
	select {
	case <-written:
	case <-limit.C:
	}
}

// finish waits until nothing is running, as long as the grace period and ctx allow.
func (w *work) finish(ctx context.Context, grace time.Duration, ended <-chan struct{}) {
	defer w.cut()
	if w.running.Load() == 0 {
		return
	}
	over := time.NewTimer(grace)
	defer over.Stop()
	collect := time.NewTicker(collectEvery)
	defer collect.Stop()
	runtime.GC()
	for w.running.Load() > 0 {
		select {
		case <-w.idle:
		case <-collect.C:
			runtime.GC()
		case <-over.C:
			return
		case <-ctx.Done():
			return
		case <-ended:
			return
		}
	}
}

// handling is the context of functions that handle messages or calls: it outlives ctx by the grace
// period.
func (c *Client) handling(ctx context.Context) (context.Context, context.CancelFunc) {
	handling, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stopHere := context.AfterFunc(ctx, func() {
		over := time.NewTimer(c.settings.grace)
		defer over.Stop()
		select {
		case <-over.C:
			cancel()
		case <-handling.Done():
		}
	})
	stopAll := context.AfterFunc(c.work.context, cancel)
	return handling, func() {
		stopHere()
		stopAll()
		cancel()
	}
}

// Close shuts the client down gracefully. It stops accepting messages and calls, and releases
// prefetched ones. It then waits for messages in progress to be settled, for up to the grace period
// (see [WithGrace]). Messages that are still unsettled use up an attempt and are redelivered.
// Finally, Close flushes pending requests, reconnecting if necessary, and waits for their
// confirmation. It gives up if the broker does not respond for 5 seconds.
//
// Running handlers can still publish and make calls during the grace period. After that, requests
// fail with [ErrClosed]. If ctx is done first, the connection is closed immediately. An error means
// that some publishes or acknowledgements may be unconfirmed. Close also returns the error of a
// submitted message that neither its receipt nor a handler's attempt has reported.
func (c *Client) Close(ctx context.Context) error {
	defer c.telling.Wait()
	err := c.shutDown(ctx)
	c.mu.Lock()
	defer c.mu.Unlock()
	unreported := c.unreported.take()
	if err != nil {
		return err
	}
	return unreported
}

func (c *Client) shutDown(ctx context.Context) error {
	c.mu.Lock()
	select {
	case <-c.ended:
		defer c.mu.Unlock()
		untold := c.untold
		c.untold = nil
		return untold
	default:
	}
	c.stopTaking()
	c.mu.Unlock()
	c.work.finish(ctx, c.settings.grace, c.ended)
	return c.leave(ctx)
}

// stopTaking drains all subscriptions and cancels pending fetches. The caller must hold Client.mu.
func (c *Client) stopTaking() {
	if c.work.stopping.Swap(true) {
		return
	}
	for _, number := range sortedNumbers(c.subscriptions) {
		c.unsubscribeLocked(c.subscriptions[number], true)
	}
	c.cancelWaiting(opFetch)
	c.ring()
}

// hasWork reports whether anything waits for a connection. The caller must hold Client.mu.
func (c *Client) hasWork() bool {
	if c.hasUnsentSettlements() {
		return true
	}
	for _, l := range c.listed {
		for _, b := range l.batches {
			if len(b.entries) > b.gone {
				return true
			}
		}
	}
	return slices.ContainsFunc(c.out, func(r *request) bool { return r.kind == kindRequest && r.done != nil })
}

// leave flushes and confirms pending work, then closes the connection.
func (c *Client) leave(ctx context.Context) error {
	c.mu.Lock()
	if holder := c.leaseHolder(); holder != nil {
		holder.giveBack()
	}
	c.beginClosing()
	c.cancelWaiting(opFetch, opCall)
	c.stopReconnecting()
	answers := c.answers
	c.mu.Unlock()
	silence := time.NewTimer(closeTimeout)
	defer silence.Stop()
	for {
		select {
		case <-c.ended:
			return c.unconfirmed
		case <-ctx.Done():
			c.cut()
			<-c.ended
			return ctx.Err()
		case <-silence.C:
		}
		c.mu.Lock()
		answered, connected := c.answers != answers, c.session != nil
		answers = c.answers
		c.mu.Unlock()
		if !answered {
			c.cut()
			<-c.ended
			if c.unconfirmed == nil && connected {
				return &DisconnectedError{MaybeStored: true}
			}
			return c.unconfirmed
		}
		silence.Reset(closeTimeout)
	}
}

// cut aborts the client immediately, interrupting any blocked write.
func (c *Client) cut() {
	// Stop reconnecting first. abort does that too, but only after it has begun to close the
	// connection, and the client could dial again in between.
	c.startClosing()
	c.abort()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.session != nil {
		c.session.conn.Close()
	}
}

// beginClosing makes the client refuse new requests. The caller must hold Client.mu.
func (c *Client) beginClosing() {
	if c.closing {
		return
	}
	c.closing = true
	c.work.stopping.Store(true)
	c.window.close()
	for _, s := range c.subscriptions {
		s.end(nil)
	}
	c.ring()
}

// stopReconnecting stops a closing client from reconnecting if it has nothing left to send. The
// caller must hold Client.mu.
func (c *Client) stopReconnecting() {
	if c.closing && c.session == nil && !c.hasWork() {
		c.startClosing()
	}
}

// cancelWaiting fails the pending requests that have the given opcodes with ErrClosed. The caller
// must hold Client.mu.
func (c *Client) cancelWaiting(waits ...opcode) {
	kept := c.out[:0]
	for _, r := range c.out {
		if r.kind == kindRequest && slices.Contains(waits, r.op) {
			r.answer(answer{err: ErrClosed})
		} else {
			kept = append(kept, r)
		}
	}
	c.out = kept
	if c.session == nil {
		return
	}
	for id, r := range c.session.sent {
		if r.kind == kindRequest && slices.Contains(waits, r.op) {
			delete(c.session.sent, id)
			r.answer(answer{err: ErrClosed})
			c.postLocked(opCancel, marshal(&wireCancel{RequestID: id}))
		}
	}
}

// nackUnsettled returns the settlement of a message that is in progress when its consumer ends. If
// a shutdown interrupts it, it skips the backoff, so that later messages do not overtake it. In a
// loop only a first attempt does. A loop that has ended by itself may have failed, so it backs off.
func (s *session) nackUnsettled(l *lease) leaseAction {
	isInterrupted := s.client.work.stopping.Load() && l.awaited != nil
	skipsBackoff := l.subscription != 0 && (l.run.Load() != nil || isInterrupted && !l.isRetry)
	return leaseAction{op: opNack, hasDelay: skipsBackoff, reason: closedUnsettled}
}

// giveBack returns all leases except detached ones. Messages in progress use up an attempt. Of a
// fetch, only the oldest does, because fetched messages are assumed to be processed in order.
func (s *session) giveBack() {
	failed := map[uint64]bool{}
	for _, l := range oldestFirst(s.leases) {
		switch {
		case l.detached:
			continue
		case l.taken && !failed[l.fetch]:
			failed[l.fetch] = l.fetch != 0
			s.write(s.nackUnsettled(l), l.id, false)
		default:
			s.write(leaseAction{op: opRelease}, l.id, false)
		}
		s.drop(l)
	}
}
