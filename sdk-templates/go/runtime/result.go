// Handler results and typed result queues. Waiting for a result is in status.go.

package qwerq

import (
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
)

// resultBytesMax is how large a result may be.
const resultBytesMax = 64 << 10

// ackResult is a result on its way to the broker.
type ackResult struct {
	queue    string
	payload  []byte
	contract string // the fingerprint of the handler's contract
	// Why the result is left out. The broker then makes a dead letter, whereas a REJECT would
	// follow the queue's on_failure.
	wrong error
}

// newAckResult leaves out a result that is too large. Its message becomes a dead letter at once,
// because a retry would do the work again.
func newAckResult(to destination, payload []byte) *ackResult {
	if len(payload) > resultBytesMax {
		text := fmt.Sprintf("the result has %d bytes, and the limit is %d; store it elsewhere, and return a reference to it", len(payload), resultBytesMax)
		return &ackResult{queue: to.queue, wrong: Fail(ErrMessageTooLarge, text)}
	}
	return &ackResult{queue: to.queue, payload: slices.Clone(payload), contract: to.contract}
}

// AckWith acknowledges the message and stores a result for [Client.Wait]. It does not wait for the
// broker.
//
// A result that violates the contract dead-letters the message, which the client logs. A result
// over 64 KiB also dead-letters it, and AckWith returns [ErrMessageTooLarge].
func (d *Delivery) AckWith(result []byte) error {
	return d.ackWith(newAckResult(destination{queue: d.Queue}, result))
}

// ackWith takes nil for no result.
func (d *Delivery) ackWith(result *ackResult) error {
	if result == nil {
		return d.Ack()
	}
	_ = d.settle(leaseAction{op: opAck, result: result})
	return result.wrong
}

// returned saves a handler's result until the hooks have run. They see an invalid result as a
// failure.
func (d *Delivery) returned(result *ackResult) error {
	if d.lease != nil {
		d.lease.result.Store(result)
	}
	if result != nil && result.wrong != nil {
		return &rejection{error: result.wrong}
	}
	return nil
}

// withResult attaches the handler's result to a settlement. An invalid result dead-letters the
// message regardless of the hooks.
func (d *Delivery) withResult(action leaseAction) leaseAction {
	if d.lease != nil {
		if result := d.lease.result.Load(); result != nil && (action.op == opAck || result.wrong != nil) {
			return leaseAction{op: opAck, result: result}
		}
	}
	return action
}

// returnsResults marks a handler as returning results, which its CONSUME tells the broker.
func returnsResults(handler any, options []ConsumeOption) []ConsumeOption {
	return append(slices.Clip(options), definedAs(handler), func(o *consumeOptions) { o.returnsResults = true })
}

// Process is like [Client.Handle], but the handler also returns a result that [Client.Wait] can
// retrieve. A nil slice means no result.
func (c *Client) Process(ctx context.Context, queue string, handler func(context.Context, *Delivery) ([]byte, error), options ...ConsumeOption) error {
	return c.Handle(ctx, queue, processing(handler), returnsResults(handler, options)...)
}

// ProcessHandler is like Process but returns a [Handler] for a [Worker] to run.
func (c *Client) ProcessHandler(queue string, handler func(context.Context, *Delivery) ([]byte, error), options ...ConsumeOption) Handler {
	return c.Handler(queue, processing(handler), returnsResults(handler, options)...)
}

func processing(handler func(context.Context, *Delivery) ([]byte, error)) func(context.Context, *Delivery) error {
	return func(ctx context.Context, d *Delivery) error {
		result, err := handler(ctx, d)
		if err != nil || result == nil {
			return err
		}
		return d.returned(newAckResult(destination{queue: d.Queue}, result))
	}
}

// ResultQueue is a Queue of messages of type M whose handlers return results of type R.
type ResultQueue[M, R proto.Message] struct {
	*Queue[M]
}

// NewResultQueue returns a typed handle for a queue with results. It is called by generated code.
func NewResultQueue[M, R proto.Message](client *Client, contract *Contract) *ResultQueue[M, R] {
	var result R
	queue := NewQueue[M](client, contract)
	queue.result = result
	return &ResultQueue[M, R]{queue}
}

// Process is like [Queue.Handle], but the handler also returns a result, or nil, that
// [ResultQueue.Wait] can retrieve. A result that exceeds 64 KiB or violates the contract
// dead-letters the message without retries.
func (q *ResultQueue[M, R]) Process(ctx context.Context, handler func(context.Context, *Message[M]) (R, error), options ...ConsumeOption) error {
	untyped, options := q.untyped(q.processing(handler), options)
	return q.client.Handle(ctx, q.contract.Queue, untyped, returnsResults(handler, options)...)
}

// ProcessHandler is like Process but returns a [Handler] for a [Worker] to run.
func (q *ResultQueue[M, R]) ProcessHandler(handler func(context.Context, *Message[M]) (R, error), options ...ConsumeOption) Handler {
	untyped, options := q.untyped(q.processing(handler), options)
	return q.client.Handler(q.contract.Queue, untyped, returnsResults(handler, options)...)
}

func (q *ResultQueue[M, R]) processing(handler func(context.Context, *Message[M]) (R, error)) func(context.Context, *Message[M]) error {
	return func(ctx context.Context, m *Message[M]) error {
		result, err := handler(ctx, m)
		if err != nil {
			return err
		}
		return m.returned(q.encodeResult(result))
	}
}

// Ack acknowledges a message with a result, for example in a Consume loop. See [Delivery.AckWith].
func (q *ResultQueue[M, R]) Ack(m *Message[M], result R) error {
	return m.ackWith(q.encodeResult(result))
}

func (q *ResultQueue[M, R]) encodeResult(result R) *ackResult {
	if !result.ProtoReflect().IsValid() {
		return nil
	}
	payload, err := encode(result)
	if err != nil {
		return &ackResult{queue: q.to.queue, wrong: fmt.Errorf("the result cannot be encoded: %w", err)}
	}
	return newAckResult(q.to, payload)
}

// ResultStatus is a Status with its decoded result.
type ResultStatus[R proto.Message] struct {
	Status
	// Result is the handler's result, or nil if there is none.
	Result R
}

// Status returns the status of the message with the given ID. See [Client.Status].
func (q *ResultQueue[M, R]) Status(ctx context.Context, id MessageID, options ...ConsumeOption) (ResultStatus[R], error) {
	status, err := q.Queue.Status(ctx, id, options...)
	if err != nil {
		return ResultStatus[R]{}, err
	}
	result, err := q.decodeResult(status.Result)
	return ResultStatus[R]{status, result}, err
}

// Wait blocks until the message is acknowledged and returns its decoded result, or nil if it has
// none. See [Client.Wait] for the errors.
func (q *ResultQueue[M, R]) Wait(ctx context.Context, id MessageID, timeout time.Duration, options ...ConsumeOption) (result R, err error) {
	payload, err := q.Queue.Wait(ctx, id, timeout, options...)
	if err != nil {
		return result, err
	}
	return q.decodeResult(payload)
}

func (q *ResultQueue[M, R]) decodeResult(payload []byte) (result R, err error) {
	if payload == nil {
		return result, nil
	}
	if result, err = decode[R](payload); err != nil {
		return result, &DecodeError{Queue: q.contract.Queue, MessageType: q.contract.ResultType, cause: err}
	}
	return result, nil
}
