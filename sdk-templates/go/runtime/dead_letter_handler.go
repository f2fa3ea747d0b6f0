// Handlers for the final failures of a queue's messages.

package qwerq

import (
	"cmp"
	"context"
	"fmt"
	"reflect"
	"runtime"
	"slices"
	"time"
)

// DeadLetterHandler returns a handler for a [Worker] that is called at least once for each dead
// letter of the queue and group, which stays in place. A message that expires without a failed
// attempt becomes a dead letter only if the queue's on_expiry is "dlq".
//
// After any error, even from [Reject], the function is retried with backoff until it returns nil.
// Without a [Timeout], a call that exceeds the timeout of the queue's handler is logged, but not
// cancelled.
//
// [Group] defaults to the group in which the worker handles the queue. Calls do not count toward
// [Worker.Concurrency], and hooks do not wrap them.
func (c *Client) DeadLetterHandler(queue string, handler func(context.Context, *DeadLetter) error, options ...ConsumeOption) Handler {
	return c.deadLetterHandler(queue, handler, handler, options)
}

// DeadLetterHandler is like [Client.DeadLetterHandler] but decodes the dead letters. Those that
// cannot be decoded are logged and skipped. One that this contract version would misread fails with
// [ErrSchemaIncompatible] and is retried; [Client.DeadLetterHandler] gets its payload.
func (q *Queue[M]) DeadLetterHandler(handler func(context.Context, *TypedDeadLetter[M]) error, options ...ConsumeOption) Handler {
	options, _ = q.declare(options)
	untyped := func(ctx context.Context, letter *DeadLetter) error {
		if letter.unreadable {
			// The getters of a nil Body would return zero values, so the handler must not run.
			return Fail(ErrSchemaIncompatible, "the dead letter has another contract version, which this one would misread; "+
				"use a handler of that version, or Client.DeadLetterHandler")
		}
		body, err := decode[M](letter.Payload)
		if err != nil {
			why := fmt.Sprintf("the payload is not a %s: %v", q.contract.MessageType, err)
			q.client.log.report(line{event: "a dead letter is skipped", queue: q.contract.Queue, id: letter.ID, why: why, unique: true})
			return nil
		}
		return handler(ctx, &TypedDeadLetter[M]{letter, body})
	}
	return q.client.deadLetterHandler(q.contract.Queue, untyped, handler, options)
}

func (c *Client) deadLetterHandler(queue string, handler func(context.Context, *DeadLetter) error, function any, options []ConsumeOption) Handler {
	options = append(slices.Clip(options), func(o *consumeOptions) {
		o.deadLetters = true
		o.handlerName = runtime.FuncForPC(reflect.ValueOf(function).Pointer()).Name()
	})
	report := func(ctx context.Context, d *Delivery) error {
		letter := &DeadLetter{
			ID: d.ID, Position: d.Seq, Headers: d.Headers, Payload: d.Payload, SchemaVersion: d.SchemaVersion,
			Lane: d.Lane, Priority: d.Priority, DelayKey: d.DelayKey, unreadable: d.unreadable,
		}
		letter.readFailure()
		return handler(ctx, letter)
	}
	return c.handler(queue, eachMessage(report), function, options)
}

func (h Handler) handlesDeadLetters() bool { return h.options != nil && h.options.deadLetters }

// openingOrder returns the indexes of the handlers. Dead letter handlers subscribe last, so that the
// [From] of the others applies to a new group.
func (w *Worker) openingOrder() []int {
	var first, last []int
	for i, handler := range w.Handlers {
		if handler.handlesDeadLetters() {
			last = append(last, i)
		} else {
			first = append(first, i)
		}
	}
	return append(first, last...)
}

// deadLetterDefaults gives a dead letter handler the group in which the worker handles its queue.
// Otherwise it would create the group "default", whose backlog nobody consumes. It also records the
// timeout of that group's handler.
func (w *Worker) deadLetterDefaults(handler Handler) ConsumeOption {
	var groups []string
	timeouts := map[string]time.Duration{}
	for _, other := range w.Handlers {
		isSibling := other.queue == handler.queue && other.options != nil && !other.options.deadLetters
		if isSibling && !slices.Contains(groups, other.options.group) {
			groups = append(groups, other.options.group)
			timeouts[other.options.group] = other.options.timeout
		}
	}

	return func(o *consumeOptions) {
		if len(groups) == 1 {
			o.group = groups[0]
		} else if len(groups) > 1 && handler.options.group == "" {
			o.invalid = Fail(ErrInvalidArgument, "the worker handles this queue in several groups; give the dead letter handler a Group")
		}
		o.jobTimeout = timeouts[cmp.Or(handler.options.group, o.group)]
	}
}

// warnOverdue logs that a dead letter handler without a timeout has run for longer than its job may.
func (r *run) warnOverdue() {
	s := r.subscription
	why := fmt.Sprintf("it has run for %v, and delays other dead letters; give it its own Timeout", s.options.jobTimeout)
	s.client.log.report(r.line("a dead letter handler is still running after the job's timeout", why))
}
