// Outgoing requests and their replies.

package qwerq

import (
	"fmt"
	"time"
)

type requestKind int

const (
	// kindRequest has a caller waiting for its reply.
	kindRequest requestKind = iota
	kindPublish
	kindConsume
	kindUnsubscribe
	kindNote
	// kindPost is never answered and ends with its connection.
	kindPost
)

type request struct {
	id      uint32 // 0: wants no answer
	op      opcode
	kind    requestKind
	payload []byte
	repeats bool
	refused int // how often the broker has answered `overloaded`
	// Called once, under Client.mu. Nil if the caller stopped waiting.
	done func(answer)
	// The request's end offset in the byte stream. The broker cannot have acted on it until that
	// many bytes are written.
	end uint64
	// The deadline of a call.
	deadline time.Time

	publishQueue *publishQueue
	batch        *batch
	subscription *Subscription
	note         *note
	// Settlements to send after an UNSUBSCRIBE. If sent before it, released messages could be
	// redelivered to the same subscription.
	after []settlement
}

type settlement struct {
	leaseAction
	lease []byte
}

type answer struct {
	frame   frame
	session *session
	err     error
}

// mayWait reports whether the reply depends on another client, and so may take long.
func (r *request) mayWait() bool { return r.op == opCall || r.op == opFetch }

func (r *request) answer(a answer) {
	if r.done != nil {
		r.done(a)
		r.done = nil
	}
}

// decode reads the message of a frame that must have that opcode.
func (f frame) decode(expected opcode, into any) error {
	if f.op != expected {
		return protocolError("the broker answered %s instead of %s", f.op, expected)
	}
	if err := unmarshal(f.payload, into); err != nil {
		return protocolError("%s does not decode: %v", f.op, err)
	}
	return nil
}

func tooLarge(bytes, room int) error {
	return Fail(ErrMessageTooLarge, fmt.Sprintf("%d bytes exceed the frame limit of %d bytes; send less at once", bytes, room))
}
