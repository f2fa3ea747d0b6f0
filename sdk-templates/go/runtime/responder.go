// The responder's side of calls: a pool of goroutines that grows on demand, up to the concurrency.
// incoming_call.go runs and answers each call.

package qwerq

import (
	"cmp"
	"context"
	"sync"
	"time"
)

// How often a responder looks for stuck handlers.
const stuckCheckEvery = time.Second

// Serve answers calls to a queue until ctx is done or the subscription ends, and returns the
// corresponding error. Up to [Concurrency] handlers (32 by default) run at once, each with a
// context that expires at the caller's deadline. An error created by [Fail] or [FailWith] reaches
// the caller with its code. Other errors and panics arrive as [ErrInternal] with their text.
//
// When ctx is done, calls that have not started go to another responder, and Serve waits for the
// running handlers. Their contexts are cancelled after the grace period; see [WithGrace].
func (c *Client) Serve(ctx context.Context, queue string, handler func(context.Context, *Request) (Reply, error), options ...ConsumeOption) error {
	s, err := c.subscribeCalls(ctx, queue, options)
	if err != nil {
		return err
	}
	return s.serveCalls(ctx, handler)
}

func (c *Client) subscribeCalls(ctx context.Context, queue string, options []ConsumeOption) (*Subscription, error) {
	o := newConsumeOptions(options)
	if o.concurrency == 0 {
		o.concurrency = prefetchDefault
	}
	o.prefetch = o.concurrency
	return c.subscribe(ctx, queue, o, true)
}

// Together runs functions concurrently until ctx is done or one of them returns. It then cancels
// the others' context, waits for them, and returns the error that caused the stop. If the first
// function to finish returned nil, that error is [context.Canceled].
func Together(ctx context.Context, functions ...func(context.Context) error) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	var running sync.WaitGroup
	for _, function := range functions {
		running.Add(1)
		go func() {
			defer running.Done()
			stop(function(ctx))
		}()
	}
	running.Wait()
	return context.Cause(ctx)
}

// responder runs the handlers of one subscription. While calls wait, one more goroutine is always
// on its way to them, so a handler that blocks delays no other call. Quick handlers share a
// goroutine, which saves a wakeup for each call.
type responder struct {
	subscription *Subscription
	handler      func(context.Context, *Request) (Reply, error)
	// The parent of the handlers' contexts.
	handling context.Context
	// Signalled when the last goroutine has ended.
	emptied chan struct{}

	// The remaining fields are guarded by Client.mu.
	places map[*place]struct{}
	idle   int
	wakeUp sync.Cond
	waking bool // a goroutine is about to look for a call
}

// place is the state of one goroutine of a responder.
type place struct {
	// The deadline of its call. It is zero if there is none, or if the call was logged as stuck.
	deadline time.Time
}

func (s *Subscription) serveCalls(ctx context.Context, handler func(context.Context, *Request) (Reply, error)) error {
	c := s.client
	handling, cancel := c.handling(ctx)
	defer cancel()
	defer context.AfterFunc(ctx, s.leave)()
	defer context.AfterFunc(handling, s.quit)()
	defer c.awaitWrite()

	r := &responder{subscription: s, handling: handling, emptied: make(chan struct{}, 1), places: map[*place]struct{}{}}
	r.wakeUp.L = &c.mu
	// Hooks see a handler's panic as its error.
	r.handler = func(ctx context.Context, request *Request) (reply Reply, err error) {
		defer recovered(&err)
		return handler(ctx, request)
	}
	c.mu.Lock()
	s.responder = r
	r.dispatch()
	c.mu.Unlock()

	interrupted := r.supervise()

	c.mu.Lock()
	defer c.mu.Unlock()
	return cmp.Or(ctx.Err(), s.err, interrupted, ErrEnded)
}

// supervise waits until the subscription has ended and all handlers have returned. It returns an
// error if the end of the grace period ended the subscription.
func (r *responder) supervise() (interrupted error) {
	s := r.subscription
	ticker := time.NewTicker(stuckCheckEvery)
	defer ticker.Stop()
	leaving, done := s.leaving, s.done
	for finished := false; !finished; {
		select {
		case <-leaving:
			leaving = nil
		case <-done:
			done, interrupted = nil, r.handling.Err()
			r.wakeUp.Broadcast()
		case <-r.emptied:
		case now := <-ticker.C:
			for range r.takeStuck(now) {
				s.client.log.report(line{event: "a handler is stuck", queue: s.queue, why: "still running 5 s after the call's deadline", isError: true})
			}
		}
		s.client.mu.Lock()
		r.dispatch()
		finished = done == nil && len(r.places) == 0
		s.client.mu.Unlock()
	}
	return interrupted
}

// takeStuck counts the handlers that have become stuck since the last check.
func (r *responder) takeStuck(now time.Time) (stuck int) {
	c := r.subscription.client
	c.mu.Lock()
	defer c.mu.Unlock()
	for p := range r.places {
		if !p.deadline.IsZero() && now.Sub(p.deadline) >= returnTimeout {
			p.deadline = time.Time{}
			stuck++
		}
	}
	return stuck
}

// dispatch sends a goroutine to the waiting calls. If all are busy during a shutdown, the calls go
// to another responder. The caller must hold Client.mu.
func (r *responder) dispatch() {
	s := r.subscription
	switch {
	case len(s.calls) == 0 || r.waking:
	case r.idle > 0:
		r.waking = true
		r.wakeUp.Signal()
	case uint32(len(r.places)) < s.options.concurrency:
		r.waking = true
		p := &place{}
		r.places[p] = struct{}{}
		go r.work(p)
	case s.ending || s.over:
		s.rerouteCalls()
	}
}

// work answers calls until the subscription ends.
func (r *responder) work(p *place) {
	c, queue := r.subscription.client, r.subscription.queue
	var call *incomingCall
	defer func() {
		if call != nil {
			// The handler has called runtime.Goexit, as t.FailNow does.
			failed := c.handlerError(queue, errGoexit)
			c.mu.Lock()
			call.answer(c, &wireCallResponse{Error: failed})
		}
		r.remove(p)
		c.mu.Unlock()
	}()

	c.mu.Lock()
	r.waking = false
	for call = r.next(); call != nil; call = r.next() {
		p.deadline = call.context.deadline
		r.dispatch()
		c.mu.Unlock()
		response := call.serve(r)
		c.mu.Lock()
		call.answer(c, &response)
		p.deadline = time.Time{}
	}
}

// next waits for a call whose caller still waits. It returns nil when the subscription has ended.
// The caller must hold Client.mu, which is released while waiting.
func (r *responder) next() *incomingCall {
	s := r.subscription
	for {
		for len(s.calls) > 0 {
			call := s.calls[0]
			s.calls[0] = nil
			s.calls = s.calls[1:]
			if time.Until(call.context.deadline) > 0 {
				return call
			}
			call.forget(s.client)
		}
		if s.over {
			return nil
		}
		r.idle++
		r.wakeUp.Wait()
		r.idle--
		r.waking = false
	}
}

// remove frees the place of a goroutine that ends. The caller must hold Client.mu.
func (r *responder) remove(p *place) {
	delete(r.places, p)
	r.dispatch()
	if len(r.places) == 0 {
		ring(r.emptied)
	}
}
