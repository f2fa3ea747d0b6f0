// Runs handlers on a subscription and settles their messages. verdict.go maps handler errors to
// settlements.

package qwerq

import (
	"context"
	"fmt"
	"runtime/debug"
	"slices"
	"sync"
	"time"
)

// Handle calls handler for each message in a queue, running up to [Concurrency] calls at once (1 by
// default). The handler's return value settles the message:
//   - nil acknowledges it.
//   - An error from [Reject] fails it without further retries.
//   - An error from [RetryAfter] or [Snooze] redelivers it after the given delay.
//   - Any other error nacks it, with the error's type and text as the reason.
//
// Handle blocks until ctx is done or the subscription ends, and returns the corresponding error.
// When ctx is done, it stops taking messages and waits for running handlers, except those already
// cancelled by [Timeout]. Their contexts are cancelled after the grace period; see [WithGrace].
//
// Handle does not recover panics. Use a [Worker] for that, or to run several handlers.
func (c *Client) Handle(ctx context.Context, queue string, handler func(context.Context, *Delivery) error, options ...ConsumeOption) error {
	h := eachMessage(handler)
	s, err := c.subscribe(ctx, queue, newHandlerOptions(handler, options), false)
	if err != nil {
		return err
	}
	return h.run(ctx, s)
}

// handling pairs a handler with the function that takes its next message or batch.
type handling struct {
	take   func(context.Context, *Subscription) ([]*Delivery, error)
	handle func(context.Context, []*Delivery) error
	// Whether to convert panics to errors.
	recovers bool
	// Counts the acks that wait for the submits of their handlers.
	confirming sync.WaitGroup
}

func eachMessage(handler func(context.Context, *Delivery) error) *handling {
	return &handling{
		take: func(ctx context.Context, s *Subscription) ([]*Delivery, error) {
			d, err := s.Next(ctx)
			return []*Delivery{d}, err
		},
		handle: func(ctx context.Context, deliveries []*Delivery) error { return handler(ctx, deliveries[0]) },
	}
}

// run calls the handler until ctx or the subscription ends, and returns the corresponding error.
func (h *handling) run(ctx context.Context, s *Subscription) error {
	defer s.finish()
	// Release prefetched messages without waiting for running handlers.
	defer context.AfterFunc(ctx, s.leave)()
	graceful, cancel := s.client.handling(ctx)
	defer cancel()
	defer h.confirming.Wait()
	workers := goroutines{
		take: func() ([]*Delivery, error) {
			s.awaitRoom()
			if s.options.limit != nil {
				return s.nextWithSlot(ctx)
			}
			return h.take(ctx, s)
		},
		work: func(deliveries []*Delivery, leave func(), title string) bool {
			counts := h.settle(ctx, graceful, &run{subscription: s, deliveries: deliveries, leave: leave, goroutine: title})
			if counts {
				s.repeatSnoozed(deliveries)
			}
			return counts
		},
	}
	return s.orReplayErr(workers.run(s.options.concurrency))
}

// settle calls the handler and settles its messages. It returns false if the call was cancelled.
func (h *handling) settle(ctx, graceful context.Context, r *run) (counts bool) {
	s := r.subscription
	s.work.begin()
	err := errGoexit
	defer func() {
		if counts = r.finish(); !counts {
			return
		}
		if receipts := r.unconfirmedSubmits(); err == nil && len(receipts) > 0 {
			// The ack waits, but the next message does not.
			h.confirming.Add(1)
			go func() {
				defer h.confirming.Done()
				r.conclude(ctx, graceful, awaitSubmits(graceful, receipts))
			}()
		} else {
			r.conclude(ctx, graceful, err)
		}
		s.share.release()
	}()
	var own context.Context
	if s.options.timeout > 0 {
		var done func()
		own, done = r.limit(graceful, s.options.timeout)
		defer done()
	} else {
		unlimited := &handlerContext{all: graceful, run: r}
		own, r.stop = unlimited, unlimited.cancel
		if s.options.jobTimeout > 0 {
			defer time.AfterFunc(s.options.jobTimeout, r.warnOverdue).Stop()
		}
	}
	for _, d := range r.deliveries {
		if d.lease != nil {
			d.lease.run.Store(r)
		}
	}
	// The broker may have taken messages back while the batch was filled. A handler of batches may
	// change its slice.
	deliveries := r.deliveries
	if s.options.inBatches || deliveries[0].isEnded() {
		deliveries = slices.DeleteFunc(slices.Clone(deliveries), (*Delivery).isEnded)
	}
	if s.options.inBatches && s.options.keyRuns {
		deliveries = stillInOrder(deliveries)
	}
	if len(deliveries) == 0 {
		err = nil
		return
	}
	if deliveries[0].lease == nil && s.options.concurrency > 1 {
		defer r.watchKeys()()
	}
	err = h.call(own, r, deliveries)
	return
}

// conclude settles the messages of a call that has ended with err.
func (r *run) conclude(ctx, graceful context.Context, err error) {
	what := verdict(ctx, graceful, err)
	if what.op == opAck || what.op == opRelease || what.snooze {
		r.settle(what)
	} else {
		r.notifyObserver(ctx, what.reason, err)
		r.fail(what, err)
	}
	r.stopIfFailed(err)
	r.subscription.work.end()
}

func (h *handling) call(ctx context.Context, r *run, deliveries []*Delivery) (err error) {
	s := r.subscription
	if h.recovers {
		defer recovered(&err)
	}
	if s.options.deadLetters {
		// Hooks would count a dead letter as another attempt of its job.
		return readable(h.handle(ctx, deliveries))
	}
	return r.aroundHandler(ctx, deliveries, h.handle)
}

// recovered converts a panic to an error. It must be deferred.
func recovered(err *error) {
	if what := recover(); what != nil {
		*err = &panicked{fmt.Sprint(what), string(debug.Stack())}
	}
}
