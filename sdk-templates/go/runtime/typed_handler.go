// Typed handlers, which decode payloads before calling the user's function.

package qwerq

import (
	"context"
	"errors"
)

// Handler returns a message handler for a [Worker] to run. The function's error settles the
// message, as described at [Client.Handle]. Messages that cannot be decoded are rejected.
func (q *Queue[M]) Handler(handler func(context.Context, *Message[M]) error, options ...ConsumeOption) Handler {
	untyped, options := q.untyped(handler, options)
	return q.client.Handler(q.contract.Queue, untyped, options...)
}

// BatchHandler is like [Client.BatchHandler] but decodes the messages. Those that cannot be decoded
// are rejected and left out of the batch. The rest of their key run is redelivered.
func (q *Queue[M]) BatchHandler(handler func(context.Context, []*Message[M]) error, options ...ConsumeOption) Handler {
	options, read := q.declare(options)
	untyped := func(ctx context.Context, deliveries []*Delivery) error {
		messages := make([]*Message[M], 0, len(deliveries))
		var broken []error
		leftOut := map[uint64]bool{}
		for _, d := range deliveries {
			m, err := q.typed(d, read)
			if err != nil {
				_ = d.Reject(err.Error())
				broken = append(broken, err)
				leftOut[d.Seq] = true
				continue
			}
			// A rejected message returns if the queue retries forever, so its run must wait for it.
			if d.follows != nil && leftOut[*d.follows] {
				_ = d.Release()
				leftOut[d.Seq] = true
				continue
			}
			messages = append(messages, m)
		}
		if len(messages) == 0 {
			return errors.Join(broken...)
		}
		if err := errors.Join(broken...); err != nil {
			q.client.log.report(line{event: "undecodable messages in a batch are rejected", queue: q.contract.Queue, why: err.Error()})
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
		m, err := q.typed(d, read)
		if err != nil {
			return &rejection{error: err} // The handler has not run, so there is no stack.
		}
		return handler(ctx, m)
	}, append(options, definedAs(handler))
}

// Handler is like [Service.Serve] but returns a [Handler] for a [Worker] to run.
func (s *Service[Req, Rep]) Handler(handler func(context.Context, Req) (Rep, error), options ...ConsumeOption) Handler {
	untyped, options := s.untyped(handler, options)
	return s.client.CallHandler(s.contract.Queue, untyped, options...)
}
