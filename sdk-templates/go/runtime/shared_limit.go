// A concurrency limit that several handlers share. A message stays in its subscription's buffer
// until it has a slot, so the broker can still recall it and its timeout has not started.
//
// With weights, the turns follow smooth weighted round-robin. That needs every busy handler in line
// whenever a slot is granted, so a handler rejoins the line as it takes a slot, and the next slot
// is granted only after that.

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

const weightMax = 1000

var lastSharedLimit atomic.Uint32

// SharedLimit limits how many calls of several handlers run at once in this process. The handlers
// take turns, in proportion to their [Weight]. Waiting for a slot uses up neither an attempt nor
// any of a handler's [Timeout].
//
// Create one with [NewSharedLimit], and pass it to each handler with [Limit].
type SharedLimit struct {
	id   uint32
	size int
	// The setting that determines size, as warnings name it.
	setting string

	waits *slotWaits

	mu sync.Mutex
	// The slots that are in use or granted, and those of them that are only granted.
	running, granted int
	// Whether a handler has had a weight above 1.
	isWeighted bool
	// Oldest first.
	waiters []*limitShare
}

// limitShare is one handler's access to a shared limit. Its fields are guarded by the limit's lock.
type limitShare struct {
	limit  *SharedLimit
	weight int
	// Its balance in the weighted round-robin.
	credit int
	// How many more calls its own concurrency allows.
	room int
	// Whether it is in line or was granted a slot, and whether it was granted one.
	hasRequest, isGranted bool
	// Signalled when a slot is granted.
	woken chan struct{}
}

// NewSharedLimit returns a limit with the given number of slots, up to 65,536. If slots is not
// positive, handlers that use the limit fail to start with [ErrInvalidArgument].
func NewSharedLimit(slots int) *SharedLimit {
	return newSharedLimit(slots, "the size of its SharedLimit")
}

func newSharedLimit(slots int, setting string) *SharedLimit {
	size := min(slots, prefetchMax)
	return &SharedLimit{id: lastSharedLimit.Add(1), size: size, setting: setting, waits: &slotWaits{size: int32(size)}}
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

// Weight sets a handler's share of the turns under a shared limit, from 1 (the default) to 1,000.
// While several queues have messages waiting, they get free slots in proportion to their weights.
// Other consumers ignore this option.
func Weight(weight int) ConsumeOption {
	return func(o *consumeOptions) { o.weight, o.hasWeight = weight, true }
}

func (o *consumeOptions) checkWeight() error {
	if o.hasWeight && (o.weight < 1 || o.weight > weightMax) {
		return Fail(ErrInvalidArgument, fmt.Sprintf("the weight is %d; use 1 to %d", o.weight, weightMax))
	}
	return nil
}

// applyLimit activates a handler's shared limit and fits its concurrency to it.
func applyLimit(o *consumeOptions) {
	if o.limit = cmp.Or(o.requestedLimit, o.fallbackLimit); o.limit == nil {
		return
	}
	o.requestedConcurrency = min(o.concurrency, prefetchMax)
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

// joinLimit prepares a handler's subscription for taking slots.
func (s *Subscription) joinLimit() {
	o := s.options
	s.slots = &slotWaits{size: int32(o.concurrency)}
	if o.limit != nil {
		s.slots = o.limit.waits
		s.share = o.limit.join(max(o.weight, 1), int(o.concurrency))
	}
	if !o.deadLetters {
		s.slots.queues.Store(s.queue, true)
	}
}

// warnAboutIgnoredOptions logs a concurrency that a shared limit overrides, and a weight that has no
// limit to share.
func (s *Subscription) warnAboutIgnoredOptions() {
	var why string
	switch o := s.options; {
	case o.limit != nil && int(o.requestedConcurrency) > o.limit.size:
		why = fmt.Sprintf("concurrency %d is capped at %d by a shared limit; raise %s", o.requestedConcurrency, o.limit.size, o.limit.setting)
	case o.limit == nil && o.weight > 1 && !o.deadLetters:
		why = "a weight has no effect without a shared limit; set Worker.Concurrency"
	default:
		return
	}
	s.client.log.report(line{event: "a handler's option is ignored", queue: s.queue, why: why, once: true})
}

// join adds a handler that runs up to concurrency calls at once.
func (l *SharedLimit) join(weight, concurrency int) *limitShare {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.isWeighted = l.isWeighted || weight > 1
	return &limitShare{limit: l, weight: weight, room: concurrency, woken: make(chan struct{}, 1)}
}

// grant passes free slots to waiters. The caller must hold the lock.
func (l *SharedLimit) grant() {
	for l.running < l.size && (!l.isWeighted || l.granted == 0) {
		at := l.nextWaiter()
		if at < 0 {
			return
		}
		share := l.waiters[at]
		l.waiters = slices.Delete(l.waiters, at, at+1)
		l.running++
		l.granted++
		share.isGranted = true
		ring(share.woken)
	}
}

// nextWaiter returns the index of the waiter whose turn it is, or -1. With weights, every waiter
// with room earns its weight, and the one with the most credit pays for all.
func (l *SharedLimit) nextWaiter() int {
	if !l.isWeighted {
		return min(len(l.waiters)-1, 0)
	}

	richest, total := -1, 0
	for at, share := range l.waiters {
		if share.room == 0 {
			continue
		}
		share.credit += share.weight
		total += share.weight
		if richest < 0 || share.credit > l.waiters[richest].credit {
			richest = at
		}
	}
	if richest >= 0 {
		l.waiters[richest].credit -= total
	}
	return richest
}

// request joins the line, unless the share has a request. The caller must hold the lock.
func (s *limitShare) request() {
	if !s.hasRequest {
		s.hasRequest = true
		s.limit.waiters = append(s.limit.waiters, s)
		s.limit.grant()
	}
}

// acquire waits for a slot. It returns false if stop is closed first. After a success, the handler
// must call acquire or cancel as soon as it has room.
func (s *limitShare) acquire(stop <-chan struct{}) bool {
	for !s.tryAcquire() {
		select {
		case <-s.woken:
		case <-stop:
			s.cancel()
			return false
		}
	}
	return true
}

// tryAcquire takes a slot if it is the share's turn. Otherwise the share is now in line.
func (s *limitShare) tryAcquire() bool {
	l := s.limit
	l.mu.Lock()
	defer l.mu.Unlock()
	if s.request(); !s.isGranted {
		return false
	}

	s.hasRequest, s.isGranted = false, false
	s.room--
	l.granted--
	if l.isWeighted {
		s.request()
	}
	return true
}

// cancel gives up the granted slot or the place in line. It does nothing on a nil share.
func (s *limitShare) cancel() {
	if s == nil {
		return
	}
	l := s.limit
	l.mu.Lock()
	defer l.mu.Unlock()
	if s.isGranted {
		l.running--
		l.granted--
	} else if s.hasRequest {
		l.waiters = slices.DeleteFunc(l.waiters, func(other *limitShare) bool { return other == s })
	}
	s.hasRequest, s.isGranted = false, false
	ring(s.woken) // Another goroutine may be waiting in acquire.
	l.grant()
}

// release frees the slot of a call. It does nothing on a nil share.
func (s *limitShare) release() {
	if s == nil {
		return
	}
	l := s.limit
	l.mu.Lock()
	defer l.mu.Unlock()
	s.room++
	l.running--
	l.grant()
}

// nextWithSlot returns the next message or batch with a slot, which the caller must release.
func (s *Subscription) nextWithSlot(ctx context.Context) ([]*Delivery, error) {
	s.inLine.Lock()
	defer s.inLine.Unlock()

	o := s.options
	hasMessage := func() bool { return s.startable() > 0 }
	for {
		err := s.awaitBuffered(ctx, hasMessage, nil)
		if err == nil && o.inBatches {
			err = s.awaitBuffered(ctx, s.hasBatch, time.After(o.batchWait))
		}
		if err != nil {
			s.share.cancel()
			return nil, err
		}
		// The end of ctx also ends the subscription.
		if !s.share.acquire(s.done) {
			continue
		}

		var deliveries []*Delivery
		if ctx.Err() == nil {
			deliveries = s.takeBuffered()
		}
		if len(deliveries) == 0 {
			s.share.release()
			continue
		}
		for _, d := range deliveries {
			d.awaitTurn(ctx)
		}
		return deliveries, nil
	}
}

// takeBuffered takes the next message or batch without blocking.
func (s *Subscription) takeBuffered() []*Delivery {
	if s.options.inBatches {
		return s.takeBatch()
	}
	s.client.mu.Lock()
	defer s.client.mu.Unlock()
	if d, ok := s.takeNext(); ok {
		return []*Delivery{d}
	}
	return nil
}

// awaitBuffered waits until hasEnough is true or timeout fires, without taking any message. It calls
// hasEnough under Client.mu. The subscription is not in line for a slot meanwhile.
func (s *Subscription) awaitBuffered(ctx context.Context, hasEnough func() bool, timeout <-chan time.Time) error {
	for ctx.Err() == nil {
		s.client.mu.Lock()
		isReady, over, err := hasEnough(), s.over, s.err
		s.client.mu.Unlock()

		switch {
		case err != nil:
			return err
		case over:
			return ErrEnded
		case isReady:
			return nil
		}
		s.share.cancel()
		select {
		case <-timeout:
			return nil
		case <-s.arrived:
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}
