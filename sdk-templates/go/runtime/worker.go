// A program that works on messages: several handlers, which begin together and stop together.

package qwerq

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

// returnTimeout is how long a function may take to return when its context has ended.
const returnTimeout = 5 * time.Second

var errLate = errors.New("has not returned, though its context has ended")

// Worker runs handlers until it is told to stop. A lost connection ends nothing: the client comes back, and so do its subscriptions.
type Worker struct {
	// Handlers are what it runs. Queue.Handler, Queue.BatchHandler and Service.Handler make them.
	Handlers []Handler
	// OnReady, if there is one, is called once, when every subscription is open: the place for a readiness probe.
	OnReady func()
}

// Handler is a function together with the queue whose messages or calls it handles. A panic of the function is an error: the worker goes on.
type Handler struct {
	queue string
	// Subscribes; what it gives then runs until its context or the subscription ends.
	open func(context.Context) (*Subscription, func(context.Context) error, error)
}

// Run subscribes to all queues, and then handles what comes until ctx ends: see StopOnSignal. Then nothing further is taken, what waits here goes
// to other consumers uncounted, and Run returns nil when the last function has returned. Their own context goes on for 25 s (WithGrace). Close the
// client after it: that has the last settlements confirmed. When a function has not returned 5 s after the end of its context, its attempt fails
// and Run returns an error. Run never closes the client, so other workers and publishers go on.
//
// When a subscription ends with an error, because its queue was deleted or the broker refuses it, all others stop in the same way, and Run returns
// that error.
func (w *Worker) Run(ctx context.Context) error {
	if len(w.Handlers) == 0 {
		return errors.New("qwerq: the worker has nothing to do; give it Handlers")
	}
	running, stop := context.WithCancel(ctx)
	defer stop()
	errs := make([]error, len(w.Handlers))
	runs := make([]func() error, len(w.Handlers))
	for i, handler := range w.Handlers {
		subscription, run, err := handler.open(running)
		if err != nil {
			errs[i] = err
			return w.ended(ctx, errs)
		}
		// One that runs leaves by itself.
		defer subscription.leave()
		runs[i] = func() error { return subscription.runInTime(running, run) }
	}
	if w.OnReady != nil {
		w.OnReady()
	}
	var handlers sync.WaitGroup
	for i, run := range runs {
		handlers.Add(1)
		go func() {
			defer handlers.Done()
			defer stop()
			errs[i] = run()
		}()
	}
	handlers.Wait()
	return w.ended(ctx, errs)
}

// runInTime runs the functions of a handler until they have returned, or have ignored the end of their context for a while.
func (s *Subscription) runInTime(ctx context.Context, run func(context.Context) error) error {
	c := s.client
	ended := make(chan error, 1)
	go func() { ended <- run(ctx) }()
	grace := c.settings.grace
	select {
	case err := <-ended:
		return err
	case <-ctx.Done():
	case <-c.work.context.Done():
		// Close has given them their time.
		grace = 0
	}
	late := time.NewTimer(max(grace, grace+returnTimeout)) // The sum of a grace period without an end is negative.
	defer late.Stop()
	select {
	case err := <-ended:
		return err
	case <-late.C:
		s.giveUp()
		return errLate
	}
}

// ended is why the worker has ended: nil when it was told to, or its client was closed.
func (w *Worker) ended(ctx context.Context, errs []error) error {
	for i, err := range errs {
		stopped := errors.Is(err, context.Canceled) || ctx.Err() != nil && errors.Is(err, ctx.Err())
		if errors.Is(err, errLate) {
			return fmt.Errorf("the handler of queue %s %w", w.Handlers[i].queue, err)
		}
		if err != nil && !stopped && !errors.Is(err, ErrEnded) {
			return fmt.Errorf("the handler of queue %s has ended: %w", w.Handlers[i].queue, err)
		}
	}
	return nil
}

// Handler makes a handler for a Worker: see Handle for what its result means.
func (c *Client) Handler(queue string, handler func(context.Context, *Delivery) error, options ...ConsumeOption) Handler {
	return c.handler(queue, eachMessage(handler), newHandlerOptions(handler, options))
}

// BatchHandler makes a handler for a Worker that gets up to 100 messages at once, or what came within 1 s after the first one (Batch). Its result
// is for all messages that it has not settled itself.
func (c *Client) BatchHandler(queue string, handler func(context.Context, []*Delivery) error, options ...ConsumeOption) Handler {
	options = append(options[:len(options):len(options)], inBatches())
	return c.handler(queue, eachBatch(handler), newHandlerOptions(handler, options))
}

func (c *Client) handler(queue string, h *handling, o *consumeOptions) Handler {
	h.recovers = true
	return Handler{queue, func(ctx context.Context) (*Subscription, func(context.Context) error, error) {
		s, err := c.subscribe(ctx, queue, o, false)
		return s, func(ctx context.Context) error { return h.run(ctx, s) }, err
	}}
}

// CallHandler makes a handler for a Worker that answers the calls of a queue: see Serve.
func (c *Client) CallHandler(queue string, handler func(context.Context, *Request) (Reply, error), options ...ConsumeOption) Handler {
	recovering := func(ctx context.Context, request *Request) (reply Reply, err error) {
		defer recovered(&err)
		return handler(ctx, request)
	}
	return Handler{queue, func(ctx context.Context) (*Subscription, func(context.Context) error, error) {
		s, err := c.subscribeCalls(ctx, queue, options)
		return s, func(ctx context.Context) error { return s.serveCalls(ctx, recovering) }, err
	}}
}
