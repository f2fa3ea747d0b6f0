// A concurrency limit that several handlers share. A message stays in its subscription's buffer
// until it has a slot, so the broker can still recall it and its timeout has not started.

package qwerq

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

var lastSharedLimit atomic.Uint32

// SharedLimit limits how many calls of several handlers run at once in this process. The handlers
// take turns. Waiting for a slot uses up neither an attempt nor any of a handler's [Timeout].
// Create one with [NewSharedLimit], and pass it to each handler with [Limit].
type SharedLimit struct {
	id   uint32
	size int

	mu      sync.Mutex
	running int
	// Oldest first. Closing a channel passes a slot to its waiter.
	waiters []chan struct{}
}

// NewSharedLimit returns a limit with the given number of slots, up to 65,536. If slots is not
// positive, handlers that use the limit fail to start with [ErrInvalidArgument].
func NewSharedLimit(slots int) *SharedLimit {
	return &SharedLimit{id: lastSharedLimit.Add(1), size: min(slots, prefetchMax)}
}

// Limit makes each call of a message or batch handler take one slot of limit, in place of a slot of
// [Worker.Concurrency]. A message handler's [Concurrency] then defaults to the number of slots. A
// nil limit has no effect, and other consumers ignore this option.
func Limit(limit *SharedLimit) ConsumeOption {
	return func(o *consumeOptions) {
		if limit != nil {
			o.requestedLimit = limit
		}
	}
}

// applyLimit activates a handler's shared limit and fits its concurrency to it.
func applyLimit(o *consumeOptions) {
	if o.limit = cmp.Or(o.requestedLimit, o.fallbackLimit); o.limit == nil {
		return
	}
	slots := uint32(max(o.limit.size, 0))
	if o.concurrency > slots || o.concurrency == 0 && !o.inBatches {
		o.concurrency = slots
	}
}

func (l *SharedLimit) check() error {
	if l != nil && l.size <= 0 {
		text := fmt.Sprintf("the shared concurrency limit is %d; use at least 1", l.size)
		return Fail(ErrInvalidArgument, text)
	}
	return nil
}

// acquire waits for a slot. It returns false if stop is closed first.
func (l *SharedLimit) acquire(stop <-chan struct{}) bool {
	l.mu.Lock()
	if l.running < l.size {
		l.running++
		l.mu.Unlock()
		return true
	}
	granted := make(chan struct{})
	l.waiters = append(l.waiters, granted)
	l.mu.Unlock()

	select {
	case <-granted:
		return true
	case <-stop:
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	at := slices.Index(l.waiters, granted)
	if at < 0 {
		return true // The slot was granted at the same moment.
	}
	l.waiters = slices.Delete(l.waiters, at, at+1)
	return false
}

// release passes a slot to the oldest waiter, or frees it. It does nothing on a nil limit.
func (l *SharedLimit) release() {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.waiters) == 0 {
		l.running--
		return
	}
	close(l.waiters[0])
	l.waiters = l.waiters[1:]
}

// nextWithSlot returns the next message or batch with a slot, which the caller must release.
func (s *Subscription) nextWithSlot(ctx context.Context) ([]*Delivery, error) {
	s.inLine.Lock()
	defer s.inLine.Unlock()

	o, size := s.options, 1
	if o.inBatches {
		size = o.batchSize
	}
	for {
		err := s.awaitBuffered(ctx, 1, nil)
		if err == nil && size > 1 {
			err = s.awaitBuffered(ctx, size, time.After(o.batchWait))
		}
		if err != nil {
			return nil, err
		}
		// The end of ctx also ends the subscription.
		if !o.limit.acquire(s.done) {
			continue
		}

		var deliveries []*Delivery
		if ctx.Err() == nil {
			deliveries = s.takeMore(nil, size)
		}
		if len(deliveries) == 0 {
			o.limit.release()
			continue
		}
		if o.inBatches {
			s.together(deliveries)
		}
		for _, d := range deliveries {
			d.awaitTurn(ctx)
		}
		return deliveries, nil
	}
}

// awaitBuffered waits until count messages are buffered or timeout fires, without taking any.
func (s *Subscription) awaitBuffered(ctx context.Context, count int, timeout <-chan time.Time) error {
	for ctx.Err() == nil {
		s.client.mu.Lock()
		buffered, over, err := s.startable(), s.over, s.err
		s.client.mu.Unlock()

		switch {
		case err != nil:
			return err
		case over:
			return ErrEnded
		case buffered >= count:
			return nil
		}
		select {
		case <-timeout:
			return nil
		case <-s.arrived:
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}
