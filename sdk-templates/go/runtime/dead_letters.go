// Dead letters: messages that a group has given up on. The broker does bulk work in pieces and says where it stopped; the functions here go
// on from there until all is done.

package qwerq

import (
	"context"
	"iter"
	"strconv"
	"time"

	"google.golang.org/protobuf/proto"
)

// DeadLetter is a message that became a dead letter, and why.
type DeadLetter struct {
	// ID is the message's id.
	ID MessageID
	// Position is that in the dead letter queue.
	Position uint64
	// Reason is "max-deliveries", "rejected", "invalid", "expired", "damaged", "unmatched" or "parts-failed".
	Reason string
	// Error is what the consumer said, or the violation of the contract.
	Error string
	// Group is the consumer group that it belongs to; empty: none.
	Group string
	// Attempts counts the deliveries that ended.
	Attempts uint32
	// FailedAt is when it became a dead letter.
	FailedAt time.Time
	// Headers are all headers, the broker's own included.
	Headers Headers
	// Payload is as published, byte for byte; empty when it was damaged.
	Payload []byte
	// SchemaVersion is the contract version that it was accepted under; 0: none.
	SchemaVersion uint32
	// Lane is its lane; empty: the unnamed lane.
	Lane string
	// Priority is from 0 to 9; 4 if the publisher gave none.
	Priority int
	// DelayKey is as published.
	DelayKey string
}

// Stack is where the handler failed in the last attempt; empty: the consumer did not say.
func (l *DeadLetter) Stack() string {
	stack, _ := l.Headers.Get("qwerq-stack")
	return stack
}

// DeadLetterFilter chooses dead letters. What is zero does not narrow the choice.
type DeadLetterFilter struct {
	// Group is the consumer group that they belong to.
	Group string
	// Reason is one of those of DeadLetter.
	Reason string
	// ID is that of one message.
	ID MessageID
	// Since and Until say when they became dead letters: not before, and before.
	Since, Until time.Time
}

// Redriven says what became of dead letters that were sent back.
type Redriven struct {
	// Redriven is how many went back.
	Redriven uint64
	// Refused is how many stay, since the contract or a limit refuses them now.
	Refused uint64
	// Refusal is why the first of those stays.
	Refusal error
}

// DeadLetters yields the dead letters of a queue, oldest first.
func (c *Client) DeadLetters(ctx context.Context, queue string, filter DeadLetterFilter) iter.Seq2[*DeadLetter, error] {
	return func(yield func(*DeadLetter, error) bool) {
		for from, more := uint64(0), true; more; {
			var page wireFetched
			if err := c.request(ctx, opDeadLetters, filter.toWire(queue, from), opFetched, &page, true); err != nil {
				yield(nil, err)
				return
			}
			for _, letter := range page.Messages {
				if !yield(newDeadLetter(letter), nil) {
					return
				}
			}
			from, more = next64(page.NextSeq)
		}
	}
}

// Redrive sends dead letters back to the group that each comes from, with their attempts counted anew.
func (c *Client) Redrive(ctx context.Context, queue string, filter DeadLetterFilter) (Redriven, error) {
	var total Redriven
	for from, more := uint64(0), true; more; {
		var piece wireRedriven
		request := &wireRedrive{Letters: filter.toWire(queue, from)}
		if err := c.request(ctx, opRedrive, request, opRedriven, &piece, false); err != nil {
			return total, err
		}
		total.Redriven += piece.Redriven
		total.Refused += piece.Refused
		if total.Refusal == nil {
			total.Refusal = piece.Refusal.fromWire()
		}
		from, more = next64(piece.NextSeq)
	}
	return total, nil
}

func next64(next *uint64) (from uint64, more bool) {
	if next == nil {
		return 0, false
	}
	return *next, true
}

func (f DeadLetterFilter) toWire(queue string, from uint64) *wireDeadLetters {
	message := &wireDeadLetters{Queue: queue, Group: f.Group, Reason: f.Reason, FromSeq: from}
	if f.ID != (MessageID{}) {
		message.ID = f.ID[:]
	}
	if !f.Since.IsZero() {
		message.SinceMS = new(uint64)
		*message.SinceMS = epochMilliseconds(f.Since)
	}
	if !f.Until.IsZero() {
		message.UntilMS = new(uint64)
		*message.UntilMS = epochMilliseconds(f.Until)
	}
	return message
}

func newDeadLetter(d *wireDelivered) *DeadLetter {
	headers := fromWireHeaders(d.Headers)
	told := func(name string) string { value, _ := headers.Get(name); return value }
	attempts, _ := strconv.ParseUint(told("qwerq-attempts"), 10, 32)
	failedAt, _ := time.Parse(time.RFC3339, told("qwerq-failed-at"))
	letter := &DeadLetter{
		Position: d.Seq, Reason: told("qwerq-reason"), Error: told("qwerq-error"), Group: told("qwerq-group"), Attempts: uint32(attempts),
		FailedAt: failedAt, Headers: headers, Payload: d.Payload, SchemaVersion: d.SchemaVersion,
		Lane: d.Lane, Priority: d.priority(), DelayKey: d.DelayKey,
	}
	copy(letter.ID[:], d.ID)
	return letter
}

// TypedDeadLetter is a dead letter with its message.
type TypedDeadLetter[M proto.Message] struct {
	*DeadLetter
	// Body is the message.
	Body M
}

// DeadLetters yields the dead letters of the queue, oldest first. An error beside a letter is a *DecodeError: its payload is not the type that
// the code was generated for, its Body is empty, and the loop goes on.
func (q *Queue[M]) DeadLetters(ctx context.Context, filter DeadLetterFilter) iter.Seq2[*TypedDeadLetter[M], error] {
	return func(yield func(*TypedDeadLetter[M], error) bool) {
		for letter, err := range q.client.DeadLetters(ctx, q.contract.Queue, filter) {
			if err != nil {
				yield(nil, err)
				return
			}
			body, err := decode[M](letter.Payload)
			if err != nil {
				err = &DecodeError{Queue: q.contract.Queue + ".dlq", Seq: letter.Position, MessageType: q.contract.MessageType, cause: err}
			}
			if !yield(&TypedDeadLetter[M]{letter, body}, err) {
				return
			}
		}
	}
}

// Redrive sends dead letters back to the group that each comes from, with their attempts counted anew.
func (q *Queue[M]) Redrive(ctx context.Context, filter DeadLetterFilter) (Redriven, error) {
	return q.client.Redrive(ctx, q.contract.Queue, filter)
}
