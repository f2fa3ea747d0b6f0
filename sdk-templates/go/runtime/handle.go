// Functions that handle messages: a subscription gives them one message or a batch at a time, and settles what they return, so that nobody
// forgets to. What an error means for a message is in verdict.go; several of them together are a Worker.

package qwerq

import (
	"context"
	"fmt"
	"runtime/debug"
	"slices"
)

// Handle gives each message of a queue to a function, at most Concurrency (1) at once, and settles it: nil acknowledges, an error made by
// Reject rejects, one made by RetryAfter or Snooze has it delivered again after that time, another nacks with its type and text as the reason. It runs
// until ctx ends, whose error it then returns, or the subscription ends. When ctx ends Handle takes no further messages, and returns after the last call of
// the function that was not cancelled (Timeout) has. The function's own context goes on for 25 s after that (WithGrace). A Worker runs several functions, and outlives their panics.
func (c *Client) Handle(ctx context.Context, queue string, handler func(context.Context, *Delivery) error, options ...ConsumeOption) error {
	h := eachMessage(handler)
	s, err := c.subscribe(ctx, queue, newHandlerOptions(handler, options), false)
	if err != nil {
		return err
	}
	return h.run(ctx, s)
}

// handling is a function, and what it is given of a subscription.
type handling struct {
	take   func(context.Context, *Subscription) ([]*Delivery, error)
	handle func(context.Context, []*Delivery) error
	// A panic of the function is an error. Else it ends the program.
	recovers bool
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

// run calls the function until ctx or the subscription ends: with the error of either.
func (h *handling) run(ctx context.Context, s *Subscription) error {
	defer s.finish()
	// What waits here goes to other consumers, however long the running functions take.
	defer context.AfterFunc(ctx, s.leave)()
	graceful, cancel := s.client.handling(ctx)
	defer cancel()
	workers := goroutines{
		take: func() ([]*Delivery, error) {
			s.awaitRoom()
			return h.take(ctx, s)
		},
		work: func(deliveries []*Delivery, leave func(), title string) bool {
			return h.settle(ctx, graceful, &run{subscription: s, deliveries: deliveries, leave: leave, goroutine: title})
		},
	}
	return workers.run(s.options.concurrency)
}

// settle calls the function and says what follows. It reports false if the call was cancelled.
func (h *handling) settle(ctx, graceful context.Context, r *run) (counts bool) {
	s := r.subscription
	s.work.begin()
	err := errGoexit
	defer func() {
		if counts = r.finish(); !counts {
			return
		}
		what := verdict(ctx, graceful, err)
		if what.op == opAck || what.op == opRelease || what.snooze {
			r.settle(what)
		} else {
			r.fail(what, err)
		}
		s.work.end()
	}()
	var own context.Context
	if s.options.timeout > 0 {
		var done func()
		own, done = r.limit(graceful, s.options.timeout)
		defer done()
	} else {
		unlimited := &handlerContext{all: graceful}
		own, r.stop = unlimited, unlimited.cancel
	}
	for _, d := range r.deliveries {
		if d.lease != nil {
			d.lease.run.Store(r)
		}
	}
	// The broker may have taken messages back while the batch was filled. A handler of batches may change its slice.
	deliveries := r.deliveries
	if s.options.inBatches || deliveries[0].isEnded() {
		deliveries = slices.DeleteFunc(slices.Clone(deliveries), (*Delivery).isEnded)
	}
	if len(deliveries) == 0 {
		err = nil
		return
	}
	err = h.call(own, s, deliveries)
	return
}

func (h *handling) call(ctx context.Context, s *Subscription, deliveries []*Delivery) (err error) {
	if h.recovers {
		defer recovered(&err)
	}
	return s.aroundHandler(ctx, deliveries, h.handle)
}

// recovered makes a panic an error, to be deferred.
func recovered(err *error) {
	if what := recover(); what != nil {
		*err = &panicked{fmt.Sprint(what), string(debug.Stack())}
	}
}
