// Stopping: nothing further is taken, running work gets time, what it has said is confirmed, and only then the connection closes.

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
	// How long running work may take after a stop, unless WithGrace says otherwise.
	graceDefault = 25 * time.Second
	// How long a closing client waits for a broker that answers nothing.
	closeTimeout = 5 * time.Second
	// How often a stop looks for messages that the program has forgotten: the collector finds them, and nobody would settle them.
	collectEvery = time.Second
	// Why a message is given back that nobody has settled.
	closedUnsettled = "the consumer closed before it had settled the message"
)

// work counts what a stop waits for: messages that the program has taken and not settled, and functions that handle messages or calls.
type work struct {
	running  atomic.Int64
	stopping atomic.Bool
	// Rings when nothing is running any more after a stop.
	idle chan struct{}
	// Ends when running work has no more time.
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
	running atomic.Int64 // negative: a stop waits for it no longer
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

// giveUp ends a subscription whose handlers have had their time. Their attempts fail, and a stop waits only for the work of others.
func (s *Subscription) giveUp() {
	c := s.client
	c.mu.Lock()
	if c.session != nil {
		for _, said := range c.session.partWith(s.number, true) {
			c.session.write(said.say, said.lease, false)
		}
	}
	c.mu.Unlock()
	for range s.work.running.Swap(math.MinInt64 / 2) {
		c.work.end()
	}
	c.awaitWrite()
}

// awaitWrite waits until the connection has taken what was said so far.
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

// handling is the context of functions that handle messages or calls: it outlives ctx by the grace period.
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

// Close stops the client. It takes no further messages and calls, and gives those back that nobody had taken. It waits until the program has
// settled what it had taken, 25 s at most (WithGrace). A message that is still unsettled then costs an attempt and is delivered again.
// Then Close sends what waits, over a new connection if this one is lost, has it confirmed, 5 s at most if the broker answers nothing, and
// closes the connection.
//
// Running handlers can publish and call meanwhile; after that everything gets ErrClosed. When ctx ends first the connection is cut. The
// error says that something may not have been confirmed.
func (c *Client) Close(ctx context.Context) error {
	defer c.telling.Wait()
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

// stopTaking: no subscription gets anything further. Under the lock.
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

// hasWork reports whether anything waits for a connection. Under the lock.
func (c *Client) hasWork() bool {
	for _, l := range c.listed {
		for _, b := range l.batches {
			if len(b.entries) > b.gone {
				return true
			}
		}
	}
	return slices.ContainsFunc(c.out, func(r *request) bool { return r.kind == kindRequest && r.done != nil })
}

// leave confirms and closes.
func (c *Client) leave(ctx context.Context) error {
	c.mu.Lock()
	if c.session != nil {
		c.session.giveBack(true)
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

// cut ends everything at once, also a write to a socket that takes nothing.
func (c *Client) cut() {
	c.abort()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.session != nil {
		c.session.conn.Close()
	}
}

// beginClosing: nothing new is accepted from here on. Under the lock.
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

// stopReconnecting: a closing client without a connection looks for one only while something waits for it. Under the lock.
func (c *Client) stopReconnecting() {
	if c.closing && c.session == nil && !c.hasWork() {
		c.startClosing()
	}
}

// cancelWaiting: what may wait for others is not waited for when the client closes. Under the lock.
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

// giveBack ends all leases but detached ones. Those that the program took have failed, if that counts. Of a fetch only the oldest one has:
// whoever takes many at once works on them one after the other.
func (s *session) giveBack(counts bool) {
	failed := map[uint64]bool{}
	for _, l := range oldestFirst(s.leases) {
		switch {
		case l.detached:
			continue
		case counts && l.taken && !failed[l.fetch]:
			failed[l.fetch] = l.fetch != 0
			s.write(say{op: opNack, reason: closedUnsettled}, l.id, false)
		default:
			s.write(say{op: opRelease}, l.id, false)
		}
		if counts {
			s.drop(l)
		} else {
			s.forfeit(l, "the broker is going away")
		}
	}
}
