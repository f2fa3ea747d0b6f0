// Listing and redriving dead letters. The broker paginates both, and these functions follow all
// pages.

package qwerq

import (
	"context"
	"iter"
	"strconv"
	"time"

	"google.golang.org/protobuf/proto"
)

// DeadLetter is a message in a dead letter queue, with the details of its failure.
type DeadLetter struct {
	// ID is the message's ID.
	ID MessageID
	// Position is the message's sequence number in the dead letter queue.
	Position uint64
	// Reason is "max-deliveries", "rejected", "invalid", "expired", "damaged", "unmatched",
	// "unevaluated", "incompatible" or "parts-failed".
	Reason string
	// Error is the consumer's error message, or a description of the contract violation.
	Error string
	// Group is the consumer group in which the message failed, if any.
	Group string
	// Attempts is the number of completed delivery attempts.
	Attempts uint32
	// FailedAt is when the message was dead-lettered.
	FailedAt time.Time
	// Headers holds the published headers and any that the broker added.
	Headers Headers
	// Payload is the published payload, unmodified. It is empty if the stored message was damaged.
	Payload []byte
	// SchemaVersion is the contract version under which the message was accepted, or 0 if there was
	// no contract.
	SchemaVersion uint32
	// Lane is the message's lane, or empty for the default lane.
	Lane string
	// Priority ranges from 0 (lowest) to 9 (highest). The default is 4.
	Priority int
	// DelayKey is the delay key set by the publisher, if any.
	DelayKey string

	unreadable bool
}

// Stack returns the stack trace of the last failed attempt, or "" if the consumer sent none.
func (l *DeadLetter) Stack() string {
	stack, _ := l.Headers.Get("qwerq-stack")
	return stack
}

// DeadLetterFilter selects dead letters. Zero fields match everything.
type DeadLetterFilter struct {
	// Group selects the dead letters of one consumer group.
	Group string
	// Reason selects dead letters by [DeadLetter.Reason].
	Reason string
	// ID selects a single message.
	ID MessageID
	// Since (inclusive) and Until (exclusive) select by the time of dead-lettering.
	Since, Until time.Time
}

// Redriven is the outcome of [Client.Redrive].
type Redriven struct {
	// Redriven is the number of messages returned to the queue.
	Redriven uint64
	// Refused is the number of messages that remain dead letters because they violate the current
	// contract or a limit.
	Refused uint64
	// Refusal is the error for the first refused message, or nil.
	Refusal error
}

// DeadLetters yields the dead letters of a queue, oldest first.
func (c *Client) DeadLetters(ctx context.Context, queue string, filter DeadLetterFilter) iter.Seq2[*DeadLetter, error] {
	return c.deadLetters(ctx, queue, filter, declaredContract{})
}

// deadLetters also logs a warning if the declared contract misreads a dead letter.
func (c *Client) deadLetters(ctx context.Context, queue string, filter DeadLetterFilter, declared declaredContract) iter.Seq2[*DeadLetter, error] {
	return func(yield func(*DeadLetter, error) bool) {
		for from, more := uint64(0), true; more; {
			var page wireFetched
			wanted := filter.toWire(queue, from)
			wanted.Contract, wanted.Descriptors = declared.fingerprint, declared.descriptors
			if err := c.request(ctx, opDeadLetters, wanted, opFetched, &page, true); err != nil {
				yield(nil, err)
				return
			}
			for _, letter := range page.Messages {
				c.logWarning(queue, letter.Warning)
				if !yield(newDeadLetter(letter), nil) {
					return
				}
			}
			from, more = next64(page.NextSeq)
		}
	}
}

// Redrive returns the matching dead letters to their consumer groups and resets their attempt
// counts. On error, the result counts the messages that were processed so far.
func (c *Client) Redrive(ctx context.Context, queue string, filter DeadLetterFilter) (Redriven, error) {
	var total Redriven
	for from, more := uint64(0), true; more; {
		var piece wireRedriven
		request := &wireRedrive{Letters: filter.toWire(queue, from)}
		if err := c.request(ctx, opRedrive, request, opRedriven, &piece, false); err != nil {
			return total, err
		}
		for _, warning := range piece.Warnings {
			c.log.report(brokerWarning(queue, warning))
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
	letter := &DeadLetter{
		Position: d.Seq, Headers: fromWireHeaders(d.Headers), Payload: d.Payload, SchemaVersion: d.SchemaVersion,
		Lane: d.Lane, Priority: d.priority(), DelayKey: d.DelayKey,
	}
	copy(letter.ID[:], d.ID)
	letter.readFailure()
	return letter
}

// readFailure fills in the details of the failure from the headers.
func (l *DeadLetter) readFailure() {
	header := func(name string) string { value, _ := l.Headers.Get(name); return value }
	attempts, _ := strconv.ParseUint(header("qwerq-attempts"), 10, 32)
	l.Reason, l.Error, l.Group = header("qwerq-reason"), header("qwerq-error"), header("qwerq-group")
	l.Attempts = uint32(attempts)
	l.FailedAt, _ = time.Parse(time.RFC3339, header("qwerq-failed-at"))
}

// TypedDeadLetter is a [DeadLetter] with its decoded payload.
type TypedDeadLetter[M proto.Message] struct {
	*DeadLetter
	// Body is the decoded payload.
	Body M
}

// DeadLetters yields the queue's matching dead letters, oldest first. A dead letter that cannot be
// decoded as M is yielded with a nil Body and a [*DecodeError], and iteration continues. Any other
// error ends the iteration.
func (q *Queue[M]) DeadLetters(ctx context.Context, filter DeadLetterFilter) iter.Seq2[*TypedDeadLetter[M], error] {
	return func(yield func(*TypedDeadLetter[M], error) bool) {
		for letter, err := range q.client.deadLetters(ctx, q.contract.Queue, filter, q.declared()) {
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

// Redrive returns the matching dead letters to their consumer groups and resets their attempt
// counts. On error, the result counts the messages that were processed so far.
func (q *Queue[M]) Redrive(ctx context.Context, filter DeadLetterFilter) (Redriven, error) {
	return q.client.Redrive(ctx, q.contract.Queue, filter)
}
