// Request/reply over a queue. Calls are not persisted, and each has a deadline. This file has the
// caller's side, and responder.go the other.

package qwerq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"
)

// How long a call waits when its context has no deadline.
const callTimeoutDefault = 30 * time.Second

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
// the responder's error; see [FromHandler].
func (c *Client) Call(ctx context.Context, queue string, payload []byte, options ...PublishOption) (Reply, error) {
	return c.call(ctx, destination{queue: queue}, payload, options)
}

func (c *Client) call(ctx context.Context, to destination, payload []byte, options []PublishOption) (Reply, error) {
	if len(c.settings.hooks) == 0 && len(options) == 0 {
		return c.sendCall(ctx, to, payload, nil)
	}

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
	if err := cmp.Or(headers.check(), checkText("queue", to.queue)); err != nil {
		return Reply{}, err
	}
	deadline, ok := ctx.Deadline()
	if !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, callTimeoutDefault)
		defer cancel()
		deadline, _ = ctx.Deadline()
	}

	encoded := encodeCall(to, payload, headers, time.Until(deadline))
	encoded = appendOrigin(encoded, handledCall(ctx))
	answered, err := c.awaitEncoded(ctx, &request{op: opCall, payload: encoded, deadline: deadline})
	if err != nil {
		if errors.Is(err, context.DeadlineExceeded) {
			message := fmt.Sprintf("no responder on queue %s replied in time", to.queue)
			if c.State() == StateReconnecting {
				message += "; there is no connection to the broker"
			}
			return Reply{}, &Error{Code: ErrTimeout, Name: ErrTimeout.String(), Message: message, cause: err}
		}
		return Reply{}, err
	}

	var response wireCallResponse
	if err := response.decode(answered.frame); err != nil {
		return Reply{}, err
	}
	c.logWarning(to.queue, response.Warning)
	if response.Error != nil {
		return Reply{}, response.Error.fromWire()
	}
	return Reply{response.Payload, fromWireHeaders(response.Headers)}, nil
}
