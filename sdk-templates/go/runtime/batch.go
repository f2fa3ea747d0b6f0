// Collects messages for batch handlers, up to a size and time limit.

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

// Batch sets the maximum size of a batch, and how long to wait for it to fill after its first
// message arrives. The defaults are 100 messages and 1 second. It applies only to batch handlers.
func Batch(messages int, wait time.Duration) ConsumeOption {
	return func(o *consumeOptions) { o.batchSize, o.batchWait = max(messages, 1), max(wait, 0) }
}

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
			return s.nextBatch(ctx, s.options.batchSize, s.options.batchWait)
		},
		handle: handler,
	}
}

// nextBatch waits for one message, then fills the batch. If ctx or the subscription ends meanwhile,
// it releases the messages.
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

// takeMore adds buffered messages to the batch without blocking.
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

// together groups the messages like those of a fetch: if the client closes before settling them,
// only the oldest uses up an attempt.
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
