// The types behind `strict = true`, which turn the misuse of a queue into a compile error.

package qwerq

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
)

// NeedsKeepFinished replaces the Wait method of a queue that keeps no records, so that calling it
// does not compile. To wait for messages, set keep_finished on the queue in qwerq.toml.
type NeedsKeepFinished struct{}

// Consumer holds the methods of [Queue] that receive messages.
type Consumer[M proto.Message] interface {
	Consume(ctx context.Context, options ...ConsumeOption) iter.Seq2[*Message[M], error]
	Subscribe(ctx context.Context, options ...ConsumeOption) (*TypedSubscription[M], error)
	Fetch(ctx context.Context, limit int, options ...ConsumeOption) ([]*Message[M], error)
	Handle(ctx context.Context, handler func(context.Context, *Message[M]) error, options ...ConsumeOption) error
	Handler(handler func(context.Context, *Message[M]) error, options ...ConsumeOption) Handler
	BatchHandler(handler func(context.Context, []*Message[M]) error, options ...ConsumeOption) Handler
}

// ResultConsumer holds the methods of [ResultQueue] that receive messages and return results.
type ResultConsumer[M, R proto.Message] interface {
	Consumer[M]
	Process(ctx context.Context, handler func(context.Context, *Message[M]) (R, error), options ...ConsumeOption) error
	ProcessHandler(handler func(context.Context, *Message[M]) (R, error), options ...ConsumeOption) Handler
	Ack(m *Message[M], result R) error
}

// SubsetQueue is a [Queue] of M whose consumers receive S, an interface with the getters of the
// fields that they read.
type SubsetQueue[M, S proto.Message] struct {
	Consumer[S]
	wholeQueue[M]
}

// SubsetResultQueue is a [SubsetQueue] whose handlers return results of type R.
type SubsetResultQueue[M, R, S proto.Message] struct {
	ResultConsumer[S, R]
	wholeResultQueue[M, R]
}

// These add a level of embedding, so that the consumer's methods shadow those of the queue.
type (
	wholeQueue[M proto.Message]          struct{ *Queue[M] }
	wholeResultQueue[M, R proto.Message] struct{ *ResultQueue[M, R] }
)

// NewSubsetQueue returns a typed handle for a queue with a subset. M must implement S. It is called
// by generated code.
func NewSubsetQueue[M, S proto.Message](client *Client, contract *Contract) *SubsetQueue[M, S] {
	whole := NewQueue[M](client, contract)
	return &SubsetQueue[M, S]{narrow[S](whole), wholeQueue[M]{whole}}
}

// NewSubsetResultQueue is like [NewSubsetQueue] for a queue with results.
func NewSubsetResultQueue[M, R, S proto.Message](client *Client, contract *Contract) *SubsetResultQueue[M, R, S] {
	whole := NewResultQueue[M, R](client, contract)
	consumer := &ResultQueue[S, R]{narrow[S](whole.Queue)}
	return &SubsetResultQueue[M, R, S]{consumer, wholeResultQueue[M, R]{whole}}
}

// narrow returns a view of q that decodes messages as M and delivers them as S.
func narrow[S, M proto.Message](q *Queue[M]) *Queue[S] {
	return &Queue[S]{q.client, q.contract, q.to, any(q.prototype).(S), q.result}
}

// checkGroup refuses a group that is not in [Contract.Groups]. The compiler cannot do that, because
// any string constant converts to a string type.
func (o *consumeOptions) checkGroup(queue string) error {
	if o.group == "" || o.declaredGroups == nil || slices.Contains(o.declaredGroups, o.group) {
		return nil
	}
	const text = "queue %s declares no group %q; use one of %s, or add it to qwerq.toml and run `qwer-q gen`"
	return Fail(ErrInvalidArgument, fmt.Sprintf(text, queue, o.group, strings.Join(o.declaredGroups, ", ")))
}
