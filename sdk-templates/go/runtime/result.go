// Results: what a handler returns with its ack, and the queue whose contract has a result type. Read on in status.go.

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
	// Why the result is left out. The broker then makes a dead letter, whereas a REJECT would follow the queue's on_failure.
	wrong error
}

// newAckResult leaves out a result that is too large. Its message becomes a dead letter at once, because a retry would do the work again.
func newAckResult(to destination, payload []byte) *ackResult {
	if len(payload) > resultBytesMax {
		text := fmt.Sprintf("the result has %d bytes, and the limit is %d; store it elsewhere, and return where it is", len(payload), resultBytesMax)
		return &ackResult{queue: to.queue, wrong: Fail(ErrMessageTooLarge, text)}
	}
	return &ackResult{queue: to.queue, payload: slices.Clone(payload), contract: to.contract}
}

// AckWith: the message is done, and its record keeps the result for Wait. It does not wait for the broker. A result that breaks the contract makes
// the message a dead letter, and the client logs that. Above 64 KiB the error is ErrMessageTooLarge, with the same end. If the broker is too old
// the error is ErrUnsupported, and the message stays unsettled.
func (d *Delivery) AckWith(result []byte) error {
	return d.ackWith(newAckResult(destination{queue: d.Queue}, result))
}

// ackWith takes nil for no result.
func (d *Delivery) ackWith(result *ackResult) error {
	if result == nil {
		return d.Ack()
	}
	if d.lease != nil && !d.lease.session.agreed.v011 {
		return unsupported("results", false)
	}
	_ = d.settle(say{op: opAck, result: result})
	return result.wrong
}

// returned notes what a handler has returned, for the ack that follows when the hooks have agreed. They see a wrong result as a failure.
func (d *Delivery) returned(result *ackResult) error {
	if d.lease != nil {
		d.lease.result.Store(result)
	}
	if result != nil && result.wrong != nil {
		return &rejection{error: result.wrong}
	}
	return nil
}

// withResult is what is said about a handler's message. A wrong result makes a dead letter, whatever the hooks say.
func (d *Delivery) withResult(what say) say {
	if d.lease != nil {
		if result := d.lease.result.Load(); result != nil && (what.op == opAck || result.wrong != nil) {
			return say{op: opAck, result: result}
		}
	}
	return what
}

// returnsResults is the option of every handler that returns results. An older broker would drop them, so the handler does not subscribe there.
func returnsResults(handler any, options []ConsumeOption) []ConsumeOption {
	return append(slices.Clip(options), definedAs(handler), func(o *consumeOptions) { o.returnsResults = true })
}

// Process is Handle for a function that returns a result, which Wait gives. A nil slice is no result.
func (c *Client) Process(ctx context.Context, queue string, handler func(context.Context, *Delivery) ([]byte, error), options ...ConsumeOption) error {
	return c.Handle(ctx, queue, processing(handler), returnsResults(handler, options)...)
}

// ProcessHandler makes a handler for a Worker: see Process.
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

// NewResultQueue is for generated code.
func NewResultQueue[M, R proto.Message](client *Client, contract *Contract) *ResultQueue[M, R] {
	return &ResultQueue[M, R]{NewQueue[M](client, contract)}
}

// Process is Handle for a function that returns a result, which Wait gives. nil is no result. A result above 64 KiB, or one that breaks the contract,
// makes the message a dead letter at once.
func (q *ResultQueue[M, R]) Process(ctx context.Context, handler func(context.Context, *Message[M]) (R, error), options ...ConsumeOption) error {
	untyped, options := q.untyped(q.processing(handler), options)
	return q.client.Handle(ctx, q.contract.Queue, untyped, returnsResults(handler, options)...)
}

// ProcessHandler makes a handler for a Worker: see Process.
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

// Ack acknowledges a message of a loop with its result. See Delivery.AckWith.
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
	// Result is that of the ack; nil: there is none.
	Result R
}

// Status says where the message with that id stands. See Client.Status.
func (q *ResultQueue[M, R]) Status(ctx context.Context, id MessageID, options ...ConsumeOption) (ResultStatus[R], error) {
	status, err := q.Queue.Status(ctx, id, options...)
	if err != nil {
		return ResultStatus[R]{}, err
	}
	result, err := q.decodeResult(status.Result)
	return ResultStatus[R]{status, result}, err
}

// Wait waits until the message with that id is acknowledged, and gives its result; nil if the ack had none. See Client.Wait.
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
