// One call at its responder, from its arrival to its response.

package qwerq

import (
	"cmp"
	"fmt"
	"slices"
)

var errResponderLeaves = Fail(ErrResponderLost, "the responder is shutting down; call again")

type incomingCall struct {
	session *session
	work    *share
	wire    wireCall
	request Request
	context callContext
	over    bool // answered, or nobody waits for the answer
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

// serve runs the hooks and the handler, and returns the response.
func (i *incomingCall) serve(r *responder) wireCallResponse {
	s := r.subscription
	reply, err := i.handle(r)
	if err = cmp.Or(readable(err), checkReply(reply)); err != nil {
		return wireCallResponse{Error: s.client.handlerError(s.queue, err)}
	}
	return wireCallResponse{Payload: reply.Payload, Headers: toWireHeaders(reply.Headers)}
}

func (i *incomingCall) handle(r *responder) (reply Reply, err error) {
	defer recovered(&err)
	i.context.parent = r.handling
	defer i.context.end()
	i.request = Request{r.subscription.queue, i.wire.Payload, fromWireHeaders(i.wire.Headers), i.wire.SchemaVersion}
	return r.subscription.client.aroundServe(&i.context, &i.request, r.handler)
}

// checkReply returns an uncoded error for an invalid reply, because the caller is not at fault.
func checkReply(reply Reply) error {
	if err := reply.Headers.check(); err != nil {
		return fmt.Errorf("the reply cannot be sent: %v", err)
	}
	return nil
}

// notStarted returns a response that reroutes the call to another responder.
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
	s := i.session
	payload := response.appendTo(s.scratch[:0])
	if room := int(s.agreed.maxFrameBytes) - 4; len(payload) > room {
		payload = marshal(&wireCallResponse{CallID: i.wire.CallID, Error: toWireError(tooLarge(len(payload), room))})
	}
	if len(c.out) > 0 || len(s.notes) > 0 {
		// Keep the order of frames. For example, a rerouted call must follow the UNSUBSCRIBE.
		c.postLocked(opCallResponse, slices.Clone(payload))
		return
	}
	s.put(opCallResponse, 0, payload)
}
