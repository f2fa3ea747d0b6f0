// Workers, which start and stop several handlers together.

package qwerq

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// returnTimeout is how long a function may take to return when its context has ended.
const returnTimeout = 5 * time.Second

var errLate = errors.New("has not returned, though its context has ended")

// Worker runs a set of handlers that start and shut down together. It keeps running across
// reconnects.
type Worker struct {
	// Handlers lists the handlers to run. Create them with [Queue.Handler], [Queue.BatchHandler],
	// [Queue.DeadLetterHandler] or [Service.Handler].
	Handlers []Handler
	// OnReady, if set, is called once when all subscriptions are open. Use it for a readiness
	// probe.
	OnReady func()
	// Concurrency limits how many calls of all message and batch handlers run at once; see
	// [SharedLimit]. It is also the default [Concurrency] of each message handler. Call handlers, dead
	// letter handlers and handlers with their own [Limit] do not count. The default, zero, means no
	// shared limit.
	Concurrency int
}

// The broker knows the subscriptions of one run of a Worker by its ID.
var lastWorker atomic.Uint32

// Handler binds a function to a queue, for a [Worker] to run. A panic in the function is recovered
// and treated as an error.
type Handler struct {
	queue string
	// Subscribes, and returns a function that runs the handler until its context or the
	// subscription ends. It takes the options that the worker contributes.
	open func(context.Context, ConsumeOption) (*Subscription, func(context.Context) error, error)
	// The options of a message, batch or dead letter handler.
	options *consumeOptions
}

// Run subscribes to all queues and runs the handlers until ctx is done; see [StopOnSignal]. It then
// releases prefetched messages without using up an attempt, waits for running handlers, and returns
// nil. Their contexts are cancelled after the grace period; see [WithGrace]. If a handler is still
// running 5 seconds later, its attempt fails and Run returns an error.
//
// If a subscription fails, for example because its queue was deleted, Run stops the others in the
// same way and returns that error. If the client gives up reconnecting, for example because its
// token was revoked, Run returns [Client.Err]. If the client is closed, Run returns nil.
//
// Run does not close the client, which other workers and publishers may share. Call [Client.Close]
// afterwards to confirm the final acknowledgements.
func (w *Worker) Run(ctx context.Context) error {
	if len(w.Handlers) == 0 {
		return errors.New("qwerq: the worker has nothing to do; set Worker.Handlers")
	}
	var limit *SharedLimit
	if w.Concurrency != 0 {
		limit = newSharedLimit(w.Concurrency, "Worker.Concurrency")
	}
	running, stop := context.WithCancel(ctx)
	defer stop()
	errs := make([]error, len(w.Handlers))
	runs := make([]func() error, len(w.Handlers))
	id := lastWorker.Add(1)
	for _, i := range w.openingOrder() {
		handler, defaults := w.Handlers[i], Limit(limit)
		if handler.handlesDeadLetters() {
			defaults = w.deadLetterDefaults(handler)
		}
		subscription, run, err := handler.open(running, func(o *consumeOptions) {
			defaults(o)
			o.worker = id
		})
		if err != nil {
			errs[i] = err
			return w.ended(ctx, errs)
		}
		// Needed only if a later subscription fails to open.
		defer subscription.quit()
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

// runInTime calls run, and abandons handlers that outlast the grace period by returnTimeout.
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
		// Close has already waited for the grace period.
		grace = 0
	}
	late := time.NewTimer(max(grace, grace+returnTimeout)) // The sum may overflow.
	defer late.Stop()
	select {
	case err := <-ended:
		return err
	case <-late.C:
		s.giveUp()
		return errLate
	}
}

// ended returns the error that stopped the worker, or nil after a requested shutdown.
func (w *Worker) ended(ctx context.Context, errs []error) error {
	for i, err := range errs {
		stopped := errors.Is(err, context.Canceled) || ctx.Err() != nil && errors.Is(err, ctx.Err())
		if errors.Is(err, errLate) {
			return fmt.Errorf("the handler of queue %s %w", w.Handlers[i].queue, err)
		}
		// A handler's own error may wrap the errors that otherwise mean a shutdown.
		_, hasFailed := errors.AsType[*replayFailure](err)
		if hasFailed || err != nil && !stopped && !errors.Is(err, ErrEnded) {
			return fmt.Errorf("the handler of queue %s has ended: %w", w.Handlers[i].queue, err)
		}
	}
	return nil
}

// Handler returns a message handler for a [Worker] to run. The function's error settles the
// message, as described at [Client.Handle].
func (c *Client) Handler(queue string, handler func(context.Context, *Delivery) error, options ...ConsumeOption) Handler {
	return c.handler(queue, eachMessage(handler), handler, options)
}

// BatchHandler returns a handler for a [Worker] that receives messages in batches. By default, a
// batch holds up to 100 messages and waits up to 1 second to fill; see [Batch]. The function's
// error applies to every message that it has not settled itself.
func (c *Client) BatchHandler(queue string, handler func(context.Context, []*Delivery) error, options ...ConsumeOption) Handler {
	options = append(options[:len(options):len(options)], inBatches())
	return c.handler(queue, eachBatch(handler), handler, options)
}

func (c *Client) handler(queue string, h *handling, function any, options []ConsumeOption) Handler {
	options = slices.Clone(options)
	h.recovers = true
	return Handler{queue, func(ctx context.Context, defaults ConsumeOption) (*Subscription, func(context.Context) error, error) {
		o := newHandlerOptions(function, append([]ConsumeOption{defaults}, options...))
		s, err := c.subscribe(ctx, queue, o, false)
		return s, func(ctx context.Context) error { return h.run(ctx, s) }, c.explainClosed(err)
	}, newConsumeOptions(options)}
}

// CallHandler is like [Client.Serve] but returns a [Handler] for a [Worker] to run.
func (c *Client) CallHandler(queue string, handler func(context.Context, *Request) (Reply, error), options ...ConsumeOption) Handler {
	// In a worker, hooks see a handler's panic as its error. Under Serve, they can recover it.
	recovering := func(ctx context.Context, request *Request) (reply Reply, err error) {
		defer recovered(&err)
		return handler(ctx, request)
	}
	return Handler{queue, func(ctx context.Context, defaults ConsumeOption) (*Subscription, func(context.Context) error, error) {
		s, err := c.subscribeCalls(ctx, queue, append([]ConsumeOption{defaults}, options...))
		return s, func(ctx context.Context) error { return s.serveCalls(ctx, recovering) }, c.explainClosed(err)
	}, nil}
}

// explainClosed adds the reason to ErrClosed if the client gave up before the worker started. It
// does not wrap the reason, because [IsRetryable] must be false for a closed client.
func (c *Client) explainClosed(err error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err != ErrClosed || c.err == nil || c.err == ErrClosed {
		return err
	}
	return fmt.Errorf("%w (it gave up reconnecting: %v)", err, c.err)
}
