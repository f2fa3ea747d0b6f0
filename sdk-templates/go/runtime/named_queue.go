// Uses a declared queue's contract under another name, and creates such queues at run time.

package qwerq

import (
	"cmp"
	"context"
	"errors"
)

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

// CreateNamed creates the queue called name with the options and the contract that q has on the
// broker. Groups and schedules are not copied.
//
// It is safe to call at every startup. An existing queue keeps its options, and gets q's active
// contract version, or fails with [ErrSchemaIncompatible]. If it has another mode, the error is
// [ErrQueueExists].
func (q *Queue[M]) CreateNamed(ctx context.Context, name string) error {
	return q.client.createNamed(ctx, q.Name(), name)
}

// CreateNamed creates the queue called name with the options and the contract that s has on the
// broker, which then validates its requests and replies. It is safe to call at every startup. See
// [Queue.CreateNamed] for the errors.
func (s *Service[Req, Rep]) CreateNamed(ctx context.Context, name string) error {
	return s.client.createNamed(ctx, s.Name(), name)
}

func (c *Client) createNamed(ctx context.Context, declared, name string) error {
	var info wireQueueInfo
	if err := c.request(ctx, opQueueInfo, &wireQueueName{Name: declared}, opQueueInfoResponse, &info, true); err != nil {
		return err
	}

	create := &wireQueueCreate{Name: name, Options: cmp.Or(info.Options, &wireQueueOptions{})}
	// Groups are not copied, so consumers must be able to create theirs.
	create.Options.Groups = optional("auto")
	err := c.request(ctx, opQueueCreate, create, opQueueInfoResponse, &wireQueueInfo{}, true)
	if errors.Is(err, ErrQueueExists) {
		// An existing queue keeps its options, but this fails if it has the wrong mode.
		create.Options = &wireQueueOptions{Mode: create.Options.Mode}
		err = c.request(ctx, opQueueCreate, create, opQueueInfoResponse, &wireQueueInfo{}, true)
	}
	if err != nil {
		return err
	}

	err = c.copyContract(ctx, declared, name)
	if errors.Is(err, ErrSchemaNotFound) {
		// The copy of a queue without a contract has none either.
		return nil
	}
	return err
}

// copyContract registers the active version of declared for the queue called name. A queue without
// a contract also gets the earlier versions, so that it recognizes programs that were generated
// from them. That history may contain approved breaks, so it is forced.
func (c *Client) copyContract(ctx context.Context, declared, name string) error {
	existing, err := c.contractVersions(ctx, name)
	if err != nil {
		return err
	}
	active := &wireSchemaGet{Queue: declared}
	if len(existing) > 0 {
		return c.copyVersion(ctx, active, name, false)
	}

	history, err := c.contractVersions(ctx, declared)
	if err != nil {
		return err
	}
	for _, version := range history {
		if version.Active || version.Retired {
			continue
		}
		err := c.copyVersion(ctx, &wireSchemaGet{Queue: declared, Version: version.Version}, name, true)
		// An earlier version may lack a field that the current options need.
		isRefused := errors.As(err, new(*Error)) && !IsRetryable(err)
		if err != nil && !isRefused {
			return err
		}
	}
	return c.copyVersion(ctx, active, name, true)
}

func (c *Client) contractVersions(ctx context.Context, queue string) ([]*wireSchemaVersion, error) {
	var list wireSchemaListResponse
	err := c.request(ctx, opSchemaList, &wireSchemaList{AllVersions: true, Queue: queue}, opSchemaListResponse, &list, true)
	return list.Versions, err
}

func (c *Client) copyVersion(ctx context.Context, source *wireSchemaGet, queue string, force bool) error {
	var schema wireSchemaResponse
	if err := c.request(ctx, opSchemaGet, source, opSchemaResponse, &schema, true); err != nil {
		return err
	}
	if schema.Version == nil {
		return protocolError("SCHEMA_RESPONSE without a version")
	}
	register := &wireSchemaRegister{
		Queue: queue, DescriptorSet: schema.DescriptorSet, Sources: schema.Sources, Force: force,
		MessageType: schema.Version.MessageType, ReplyType: schema.Version.ReplyType, ResultType: schema.Version.ResultType,
	}
	return c.request(ctx, opSchemaRegister, register, opSchemaResponse, &wireSchemaResponse{}, true)
}
