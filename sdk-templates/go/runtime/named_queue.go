// Uses a declared queue's contract under another name, and creates such queues at run time.

package qwerq

import "context"

// Named returns a handle with the same contract for the queue called name. It does not contact the
// broker; create the queue first with [Queue.CreateNamed].
func (q *Queue[M]) Named(name string) *Queue[M] {
	return NewQueue[M](q.client, q.contract.named(name))
}

// Named is like [Queue.Named].
func (q *ResultQueue[M, R]) Named(name string) *ResultQueue[M, R] {
	return NewResultQueue[M, R](q.client, q.contract.named(name))
}

// Named is like [Queue.Named].
func (q *SubsetQueue[M, S]) Named(name string) *SubsetQueue[M, S] {
	return NewSubsetQueue[M, S](q.client, q.contract.named(name))
}

// Named is like [Queue.Named].
func (q *SubsetResultQueue[M, R, S]) Named(name string) *SubsetResultQueue[M, R, S] {
	return NewSubsetResultQueue[M, R, S](q.client, q.contract.named(name))
}

// Named returns a handle with the same contract that calls and serves the queue called name, for
// example to call one replica. It does not contact the broker; create the queue first with
// [Service.CreateNamed].
func (s *Service[Req, Rep]) Named(name string) *Service[Req, Rep] {
	return NewService[Req, Rep](s.client, s.contract.named(name))
}

func (k *Contract) named(name string) *Contract {
	renamed := *k
	renamed.Queue = name
	return &renamed
}

// CreateNamed creates the queue called name with the options, contract and groups that q has on
// the broker. Schedules are not copied.
//
// It is safe to call at every startup. An existing queue keeps its options and groups, and gets q's
// active contract version, or fails with [ErrSchemaIncompatible]. If it has another mode, the error
// is [ErrQueueExists].
func (q *Queue[M]) CreateNamed(ctx context.Context, name string) error {
	return q.client.createNamed(ctx, &wireQueueCopy{Name: name, Origin: q.Name(), WithGroups: true})
}

// CreateNamedWithoutGroups is like [Queue.CreateNamed], but a new queue gets no groups.
func (q *Queue[M]) CreateNamedWithoutGroups(ctx context.Context, name string) error {
	return q.client.createNamed(ctx, &wireQueueCopy{Name: name, Origin: q.Name()})
}

// CreateNamed creates the queue called name with the options and the contract that s has on the
// broker, which then validates its requests and replies. It is safe to call at every startup. See
// [Queue.CreateNamed] for the errors.
func (s *Service[Req, Rep]) CreateNamed(ctx context.Context, name string) error {
	return s.client.createNamed(ctx, &wireQueueCopy{Name: name, Origin: s.Name(), WithGroups: true})
}

func (c *Client) createNamed(ctx context.Context, request *wireQueueCopy) error {
	return c.request(ctx, opQueueCopy, request, opDone, &wireDone{}, true)
}
