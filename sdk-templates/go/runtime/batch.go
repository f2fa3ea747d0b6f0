// Batches for handlers that work on many messages at once: filled up to a size, and not waited for longer than a time.

package qwerq

import (
	"context"
	"errors"
	"sync"
	"time"
)

const (
	batchSizeDefault = 100
	batchWaitDefault = time.Second
)

// Batch says how many messages a handler of batches gets at most, and how long the first of them waits for the others. Default: 100 messages,
// 1 s. Of no effect elsewhere.
func Batch(messages int, wait time.Duration) ConsumeOption {
	return func(o *consumeOptions) { o.batchSize, o.batchWait = max(messages, 1), max(wait, 0) }
}

// inBatches is the option of every handler of batches.
func inBatches() ConsumeOption {
	return func(o *consumeOptions) {
		o.inBatches = true
		if o.batchSize == 0 {
			o.batchSize, o.batchWait = batchSizeDefault, batchWaitDefault
		}
	}
}

// prefetchForBatches is enough for every batch that is worked on, and for the one that is filled meanwhile.
func (o *consumeOptions) prefetchForBatches() uint32 {
	return uint32(min(uint64(min(o.batchSize, prefetchMax))*(uint64(max(o.concurrency, 1))+1), prefetchMax))
}

func eachBatch(handler func(context.Context, []*Delivery) error) *handling {
	// One batch is filled at a time, so that several that are worked on at once do not share what arrives.
	var filling sync.Mutex
	return &handling{
		take: func(ctx context.Context, s *Subscription) ([]*Delivery, error) {
			filling.Lock()
			defer filling.Unlock()
			return s.nextBatch(ctx, s.options.batchSize, s.options.batchWait)
		},
		handle: handler,
	}
}

// nextBatch waits for a message, and then for others. When ctx or the subscription ends meanwhile they go back as if they had not been delivered.
func (s *Subscription) nextBatch(ctx context.Context, size int, wait time.Duration) ([]*Delivery, error) {
	first, err := s.Next(ctx)
	if err != nil {
		return nil, err
	}
	batch := s.takeMore([]*Delivery{first}, size)
	filling, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	for len(batch) < size {
		d, err := s.Next(filling)
		if err != nil && ctx.Err() == nil && errors.Is(err, context.DeadlineExceeded) {
			break
		}
		if err != nil {
			for _, d := range batch {
				_ = d.Release()
			}
			return nil, err
		}
		batch = s.takeMore(append(batch, d), size)
	}
	s.together(batch)
	for _, d := range batch {
		d.awaitTurn(ctx)
	}
	return batch, nil
}

// takeMore adds what is here already.
func (s *Subscription) takeMore(batch []*Delivery, size int) []*Delivery {
	s.client.mu.Lock()
	defer s.client.mu.Unlock()
	for len(batch) < size {
		d, ok := s.takeNext()
		if !ok {
			break
		}
		batch = append(batch, d)
	}
	return batch
}

// together has only the oldest of the messages count an attempt when the client closes before they are settled, as with those of a fetch.
func (s *Subscription) together(batch []*Delivery) {
	s.client.mu.Lock()
	defer s.client.mu.Unlock()
	s.client.lastFetch++
	for _, d := range batch {
		if d.lease != nil {
			d.lease.fetch = s.client.lastFetch
		}
	}
}
