// Handlers of typed queues: payloads become messages before a function gets them.

package qwerq

import (
	"context"
	"errors"
)

// Handler makes a handler for a Worker. The message is settled by what the function returns: nil acknowledges, an error made by Reject rejects, one
// made by RetryAfter has it delivered again after that time, another one after the queue's backoff. Snooze costs no attempt. What
// does not decode is rejected.
func (q *Queue[M]) Handler(handler func(context.Context, *Message[M]) error, options ...ConsumeOption) Handler {
	untyped, options := q.untyped(handler, options)
	return q.client.Handler(q.contract.Queue, untyped, options...)
}

// BatchHandler makes a handler for a Worker that gets up to 100 messages at once, or what came within 1 s after the first one (Batch). Its result
// is for all messages that it has not settled itself. What does not decode is rejected, and the function gets the others.
func (q *Queue[M]) BatchHandler(handler func(context.Context, []*Message[M]) error, options ...ConsumeOption) Handler {
	options, read := q.declare(options)
	untyped := func(ctx context.Context, deliveries []*Delivery) error {
		messages := make([]*Message[M], 0, len(deliveries))
		var broken []error
		for _, d := range deliveries {
			m, err := typed[M](d, q.contract.MessageType, read)
			if err != nil {
				_ = d.Reject(err.Error())
				broken = append(broken, err)
				continue
			}
			messages = append(messages, m)
		}
		if len(messages) == 0 {
			return errors.Join(broken...)
		}
		if err := errors.Join(broken...); err != nil {
			q.client.log.say(line{event: "messages of a batch are rejected", queue: q.contract.Queue, why: err.Error()})
		}
		return handler(ctx, messages)
	}
	return q.client.BatchHandler(q.contract.Queue, untyped, append(options, definedAs(handler))...)
}

func (q *Queue[M]) untyped(
	handler func(context.Context, *Message[M]) error, options []ConsumeOption,
) (func(context.Context, *Delivery) error, []ConsumeOption) {
	options, read := q.declare(options)
	return func(ctx context.Context, d *Delivery) error {
		m, err := typed[M](d, q.contract.MessageType, read)
		if err != nil {
			return &rejection{error: err} // The handler has not run, so there is no stack.
		}
		return handler(ctx, m)
	}, append(options, definedAs(handler))
}

// Handler makes a handler for a Worker that answers calls: see Serve.
func (s *Service[Req, Rep]) Handler(handler func(context.Context, Req) (Rep, error), options ...ConsumeOption) Handler {
	untyped, options := s.untyped(handler, options)
	return s.client.CallHandler(s.contract.Queue, untyped, options...)
}
