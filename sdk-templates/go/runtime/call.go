// Request/reply over a queue. Calls are not persisted, and each has a deadline.

package qwerq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

// How long a call waits when its context has no deadline.
const callTimeoutDefault = 30 * time.Second

var errResponderLeaves = Fail(ErrResponderLost, "the responder is shutting down; call again")

// Request is an incoming call, as passed to the handler of [Client.Serve].
type Request struct {
	// Queue is the queue that was called.
	Queue string
	// Payload is the request's payload.
	Payload []byte
	// Headers are the request's headers.
	Headers Headers
	// SchemaVersion is the contract version that the request was accepted under; 0 on a queue
	// without one.
	SchemaVersion uint32
}

// Reply is the response to a call.
type Reply struct {
	// Payload is the reply's payload.
	Payload []byte
	// Headers are the reply's headers.
	Headers Headers
}

// Call sends a request to one of the queue's responders and waits for the reply until ctx is done.
// If ctx has no deadline, the call times out after 30 seconds. Options other than [AddHeader] are
// ignored.
//
// A failed call returns [ErrNoResponders], [ErrResponderLost], [ErrOverloaded], [ErrTimeout], or
// the responder's error.
func (c *Client) Call(ctx context.Context, queue string, payload []byte, options ...PublishOption) (Reply, error) {
	return c.call(ctx, destination{queue: queue}, payload, options)
}

func (c *Client) call(ctx context.Context, to destination, payload []byte, options []PublishOption) (Reply, error) {
	request := &Publishing{Queue: to.queue}
	return c.aroundCall(ctx, request, func(ctx context.Context) (Reply, error) {
		var o publishOptions
		for _, option := range options {
			option(&o)
		}
		given := o.headers
		request.addHeaders(&o)
		if len(o.headers) > headersMax || o.headers.size() > headerBytesMax {
			// Tracing must not make a valid call fail.
			o.headers = given
		}
		return c.sendCall(ctx, to, payload, o.headers)
	})
}

func (c *Client) sendCall(ctx context.Context, to destination, payload []byte, headers Headers) (Reply, error) {
	if err := headers.check(); err != nil {
		return Reply{}, err
	}
	deadline, ok := ctx.Deadline()
	if !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, callTimeoutDefault)
		defer cancel()
		deadline, _ = ctx.Deadline()
	}
	call := &wireCall{
		Queue: to.queue, Payload: payload, Headers: toWireHeaders(headers), TimeoutMS: milliseconds(time.Until(deadline)),
		Contract: []byte(to.contract),
	}
	var response wireCallResponse
	if err := c.request(ctx, opCall, call, opCallResponse, &response, false); err != nil {
		if errors.Is(err, context.DeadlineExceeded) {
			message := fmt.Sprintf("no responder on queue %s replied in time", to.queue)
			if c.State() == StateReconnecting {
				message += "; there is no connection to the broker"
			}
			return Reply{}, &Error{Code: ErrTimeout, Name: ErrTimeout.String(), Message: message, cause: err}
		}
		return Reply{}, err
	}
	if response.Error != nil {
		return Reply{}, response.Error.fromWire()
	}
	return Reply{response.Payload, fromWireHeaders(response.Headers)}, nil
}

// Serve answers calls to a queue until ctx is done or the subscription ends, and returns the
// corresponding error. Up to [Concurrency] handlers (32 by default) run at once, each with a
// context that expires at the caller's deadline. An error created by [Fail] reaches the caller with
// its code. Other errors arrive as [ErrInternal] with their text.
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

func (s *Subscription) serveCalls(ctx context.Context, handler func(context.Context, *Request) (Reply, error)) error {
	c := s.client
	handling, cancel := c.handling(ctx)
	defer cancel()
	defer context.AfterFunc(ctx, s.leave)()
	defer c.awaitWrite()
	var handlers sync.WaitGroup
	defer handlers.Wait()
	defer func() {
		s.leave()
		c.mu.Lock()
		defer c.mu.Unlock()
		s.abandon()
	}()
	places := make(chan struct{}, s.options.concurrency)
	for {
		call, err := next(handling, s, s.nextCall)
		if err != nil {
			return cmp.Or(ctx.Err(), err)
		}
		if !s.hasPlace(places) {
			call.reply(c, notStarted())
			continue
		}
		handlers.Add(1)
		go func() {
			defer handlers.Done()
			defer func() { <-places }()
			call.serve(handling, c, s.queue, handler)
		}()
	}
}

// hasPlace acquires a concurrency slot. It stops waiting when the responder shuts down.
func (s *Subscription) hasPlace(places chan struct{}) bool {
	select {
	case places <- struct{}{}:
		return true
	default:
	}
	select {
	case places <- struct{}{}:
		return true
	case <-s.leaving:
		return false
	}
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

// nextCall takes the next call whose caller still waits. The caller must hold Client.mu.
func (s *Subscription) nextCall() (*incomingCall, bool) {
	for len(s.calls) > 0 {
		call := s.calls[0]
		s.calls[0] = nil
		s.calls = s.calls[1:]
		if time.Now().Before(call.deadline) {
			return call, true
		}
		call.forget(s.client)
	}
	return nil, false
}

type incomingCall struct {
	session  *session
	work     *share
	wire     *wireCall
	deadline time.Time
	over     bool // answered, or nobody waits for the answer
}

// forget marks the call as finished, so that shutdown and draining no longer wait for it. The
// caller must hold Client.mu.
func (i *incomingCall) forget(c *Client) {
	if !i.over {
		i.over = true
		i.session.calls--
		i.work.end()
		c.ring()
	}
}

func (i *incomingCall) serve(ctx context.Context, c *Client, queue string, handler func(context.Context, *Request) (Reply, error)) {
	ctx, cancel := context.WithDeadline(ctx, i.deadline)
	defer cancel()
	stuck := time.AfterFunc(time.Until(i.deadline)+returnTimeout, func() {
		c.log.report(line{event: "a handler is stuck", queue: queue, why: "still running 5 s after the call's deadline", isError: true})
	})
	defer stuck.Stop()
	answered := false
	defer func() {
		// Only a panic or runtime.Goexit leaves the caller without an answer.
		if !answered {
			c.log.report(failure(line{queue: queue, why: errGoexit.Error()}, errGoexit))
			i.reply(c, &wireCallResponse{Error: toWireError(Fail(ErrInternal, "the responder failed without a reply"))})
		}
	}()
	request := &Request{queue, i.wire.Payload, fromWireHeaders(i.wire.Headers), i.wire.SchemaVersion}
	reply, err := c.aroundServe(ctx, request, handler)
	answered = true
	if err = cmp.Or(readable(err), checkReply(reply)); err != nil {
		said := toWireError(err)
		if Code(said.Code) == ErrInternal {
			c.log.report(failure(line{queue: queue, why: withType(err)}, err))
		}
		i.reply(c, &wireCallResponse{Error: said})
		return
	}
	i.reply(c, &wireCallResponse{Payload: reply.Payload, Headers: toWireHeaders(reply.Headers)})
}

// checkReply returns an uncoded error for an invalid reply, because the caller is not at fault.
func checkReply(reply Reply) error {
	if err := reply.Headers.check(); err != nil {
		return fmt.Errorf("the reply cannot be sent: %v", err)
	}
	return nil
}

func (i *incomingCall) reply(c *Client, response *wireCallResponse) {
	c.mu.Lock()
	defer c.mu.Unlock()
	i.answer(c, response)
}

// notStarted returns a response that reroutes the call to another responder. Older brokers pass its
// error to the caller instead.
func notStarted() *wireCallResponse {
	return &wireCallResponse{Error: toWireError(errResponderLeaves), NotStarted: true}
}

// answer sends the response, unless the call's connection was lost and the caller has already
// received an error. The caller must hold Client.mu.
func (i *incomingCall) answer(c *Client, response *wireCallResponse) {
	defer i.forget(c)
	if c.session != i.session {
		return
	}
	response.CallID = i.wire.CallID
	payload := marshal(response)
	if room := int(i.session.agreed.maxFrameBytes) - 4; len(payload) > room {
		payload = marshal(&wireCallResponse{CallID: i.wire.CallID, Error: toWireError(tooLarge(len(payload), room))})
	}
	c.postLocked(opCallResponse, payload)
}
