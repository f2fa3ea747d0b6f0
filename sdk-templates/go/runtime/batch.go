// Collects messages for batch handlers, up to a size and time limit.

package qwerq

import (
	"context"
	"slices"
	"sync"
	"time"
)

const (
	batchSizeDefault = 100
	batchWaitDefault = time.Second
	// An earlier last attempt stays in its batch, or a max_deliveries of 1 would end all batching.
	aloneFromAttempt = 3
)

// Batch sets the maximum size of a batch, and how long to wait for it to fill after its first
// message arrives. The defaults are 100 messages and 1 second. It applies only to batch handlers.
//
// A batch starts sooner if the backlog waits for it. After two failures, a message has its last
// attempt alone.
func Batch(messages int, wait time.Duration) ConsumeOption {
	return func(o *consumeOptions) { o.batchSize, o.batchWait = max(messages, 1), max(wait, 0) }
}

// KeyRuns lets a batch have several messages of an ordering key, in order. If one of them fails, the
// later ones are redelivered after it and use up no attempt. By default, a batch has one message of
// each key. It applies only to batch handlers.
func KeyRuns() ConsumeOption { return func(o *consumeOptions) { o.keyRuns = true } }

// inBatches marks a consumer as a batch handler and applies the batch defaults.
func inBatches() ConsumeOption {
	return func(o *consumeOptions) {
		o.inBatches = true
		if o.batchSize == 0 {
			o.batchSize, o.batchWait = batchSizeDefault, batchWaitDefault
		}
	}
}

// prefetchForBatches is enough for every batch that is worked on, and for the one that is filled
// meanwhile.
func (o *consumeOptions) prefetchForBatches() uint32 {
	return uint32(min(uint64(min(o.batchSize, prefetchMax))*(uint64(max(o.concurrency, 1))+1), prefetchMax))
}

func eachBatch(handler func(context.Context, []*Delivery) error) *handling {
	// Fill one batch at a time, so that concurrent handlers do not each get a partial batch.
	var filling sync.Mutex
	return &handling{
		take: func(ctx context.Context, s *Subscription) ([]*Delivery, error) {
			filling.Lock()
			defer filling.Unlock()
			return s.nextBatch(ctx)
		},
		handle: handler,
	}
}

// nextBatch waits for one message, then fills the batch. If ctx or the subscription ends meanwhile,
// it releases the messages.
func (s *Subscription) nextBatch(ctx context.Context) ([]*Delivery, error) {
	first, err := s.Next(ctx)
	// The run of such a message has begun in an earlier batch.
	for err == nil && first.follows != nil {
		_ = first.Release()
		first, err = s.Next(ctx)
	}
	if err != nil {
		return nil, err
	}

	b := &collector{subscription: s}
	b.add(first)
	timer := time.NewTimer(s.options.batchWait)
	defer timer.Stop()
	for isDue := false; !b.fill() && !isDue; {
		select {
		case <-s.arrived:
		case <-timer.C:
			isDue = true
		case <-s.done:
			// A reader without leases keeps its buffered messages, which may complete the batch.
			if isDue = b.fill(); isDue {
				continue
			}
			return nil, b.abandon(ctx)
		case <-ctx.Done():
			return nil, b.abandon(ctx)
		}
	}

	b.finish()
	for _, d := range b.deliveries {
		d.awaitTurn(ctx)
	}
	return b.deliveries, nil
}

// takeBatch takes a batch from the buffered messages without blocking.
func (s *Subscription) takeBatch() []*Delivery {
	b := &collector{subscription: s}
	b.fill()
	b.finish()
	return b.deliveries
}

// hasBatch reports whether the buffered messages make a batch that need not wait for more. The
// caller must hold Client.mu.
func (s *Subscription) hasBatch() bool {
	return s.startable() >= s.options.batchSize || s.isBlocked || slices.ContainsFunc(s.items, runsAlone)
}

// collector is a batch that is being filled.
type collector struct {
	subscription *Subscription
	deliveries   []*Delivery
	// The sequence numbers of deliveries, with key runs only.
	seqs map[uint64]bool
}

func (b *collector) add(d *Delivery) {
	b.deliveries = append(b.deliveries, d)
	if b.subscription.options.keyRuns {
		if b.seqs == nil {
			b.seqs = map[uint64]bool{}
		}
		b.seqs[d.Seq] = true
	}
}

// fill adds buffered messages without blocking. It reports whether the batch need not wait for more.
func (b *collector) fill() bool {
	s := b.subscription
	s.client.mu.Lock()
	defer s.client.mu.Unlock()
	for len(b.deliveries) < s.options.batchSize && (len(b.deliveries) == 0 || !runsAlone(b.deliveries[0])) {
		at := slices.IndexFunc(s.items, s.mayStart)
		if at < 0 {
			return s.isBlocked
		}

		next := s.items[at]
		if next.follows != nil && !b.seqs[*next.follows] {
			s.client.release(next.lease)
		}
		if next.lease != nil && !next.lease.held {
			s.removeItem(at)
			continue
		}

		if len(b.deliveries) > 0 && !b.hasRoom(s.items[at:]) {
			break
		}
		d, _ := s.takeNext()
		b.add(d)
	}
	return true
}

// hasRoom reports whether the first waiting message may join the batch, together with its run.
func (b *collector) hasRoom(waiting []*Delivery) bool {
	if waiting[0].follows != nil {
		return true
	}
	run := 1
	for run < len(waiting) && waiting[run].follows != nil && *waiting[run].follows == waiting[run-1].Seq {
		run++
	}
	return !runsAlone(waiting[0]) && len(b.deliveries)+run <= b.subscription.options.batchSize
}

// finish groups the messages like those of a fetch: if the client closes before settling them,
// only the oldest uses up an attempt.
func (b *collector) finish() {
	s := b.subscription
	s.client.mu.Lock()
	defer s.client.mu.Unlock()
	s.isFilling = false
	s.isBlocked = s.isBlocked && len(s.items) > 0
	s.client.lastFetch++
	for _, d := range b.deliveries {
		if d.lease != nil {
			d.lease.fetch = s.client.lastFetch
		}
	}
}

// abandon releases the messages once ctx or the subscription has ended, and returns the reason.
func (b *collector) abandon(ctx context.Context) error {
	for {
		for _, d := range b.deliveries {
			_ = d.Release()
		}
		d, err := b.subscription.Next(ctx)
		if err != nil {
			return err
		}
		b.deliveries = []*Delivery{d}
	}
}

// runsAlone reports whether d is a last attempt that no bad message may spoil by sharing its batch.
func runsAlone(d *Delivery) bool { return d.lastAttempt && d.Attempt >= aloneFromAttempt }

// stillInOrder removes and releases the messages of a batch whose run has lost an earlier one.
func stillInOrder(deliveries []*Delivery) []*Delivery {
	seqs := make(map[uint64]bool, len(deliveries))
	kept := deliveries[:0]
	for _, d := range deliveries {
		if d.follows != nil && !seqs[*d.follows] {
			_ = d.Release()
			continue
		}
		seqs[d.Seq] = true
		kept = append(kept, d)
	}
	return kept
}
