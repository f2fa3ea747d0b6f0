// The queue and group administration that applications need. The CLI offers the rest.

package qwerq

import "context"

// QueueOptions configures a queue. A zero field leaves the setting at its default or current value.
type QueueOptions struct {
	// Mode is "queue" or "stream".
	Mode string
	// MaxDeliveries is the number of attempts a message gets before OnFailure applies.
	MaxDeliveries uint32
	// OnFailure is the policy for failed messages: "dlq", "drop" or "retry-forever".
	OnFailure string
	// SchemaMode is "permissive" or "strict".
	SchemaMode string
	// MaxMessages is the maximum number of stored messages.
	MaxMessages uint64
}

func (o QueueOptions) toWire() *wireQueueOptions {
	return &wireQueueOptions{
		Mode: optional(o.Mode), MaxDeliveries: optional(o.MaxDeliveries), OnFailure: optional(o.OnFailure), SchemaMode: optional(o.SchemaMode),
		MaxMessages: optional(o.MaxMessages),
	}
}

func optional[T comparable](value T) *T {
	var zero T
	if value == zero {
		return nil
	}
	return &value
}

// QueueInfo holds a queue's message counts and sequence numbers.
type QueueInfo struct {
	// Name is the queue's name.
	Name string
	// Depth counts messages stored and not settled by all groups, delayed ones included.
	Depth uint64
	// Ready, Delayed, BackingOff and InFlight count the messages of Depth by state.
	Ready, Delayed, BackingOff, InFlight uint64
	// FirstSeq is the sequence number of the oldest stored message. NextSeq is the sequence number
	// that the next message will get.
	FirstSeq, NextSeq uint64
}

func (i *wireQueueInfo) info() QueueInfo {
	return QueueInfo{i.Name, i.Depth, i.Ready, i.Delayed, i.BackingOff, i.InFlight, i.FirstSeq, i.NextSeq}
}

// CreateQueue creates a queue. It also succeeds if the queue already exists with the same options.
func (c *Client) CreateQueue(ctx context.Context, name string, options QueueOptions) (QueueInfo, error) {
	return c.CreateQueueWithFlow(ctx, name, options, FlowOptions{})
}

// DeleteQueue deletes a queue and all of its messages.
func (c *Client) DeleteQueue(ctx context.Context, name string) error {
	return c.request(ctx, opQueueDelete, &wireQueueName{Name: name}, opDone, &wireDone{}, false)
}

// QueueInfo returns a queue's current message counts and sequence numbers.
func (c *Client) QueueInfo(ctx context.Context, name string) (QueueInfo, error) {
	var info wireQueueInfo
	err := c.request(ctx, opQueueInfo, &wireQueueName{Name: name}, opQueueInfoResponse, &info, true)
	return info.info(), err
}

// CreateGroup creates a consumer group that starts reading at the given position.
func (c *Client) CreateGroup(ctx context.Context, queue, group string, start StartAt) error {
	message := &wireGroupRequest{Queue: queue, Group: group, StartAt: start.toWire()}
	return c.request(ctx, opGroupCreate, message, opDone, &wireDone{}, false)
}

// Seek moves a stream's consumer group to the given position. It revokes the group's leases and
// resets its attempt counts.
func (c *Client) Seek(ctx context.Context, stream, group string, to StartAt) error {
	var done wireDone
	err := c.request(ctx, opSeek, &wireGroupRequest{Queue: stream, Group: group, StartAt: to.toWire()}, opDone, &done, true)
	for _, warning := range done.Warnings {
		c.log.report(brokerWarning(stream, warning))
	}
	return err
}

// AckThrough acknowledges a stream's messages for a group, up to and including offset.
func (c *Client) AckThrough(ctx context.Context, stream, group string, offset uint64) error {
	return c.request(ctx, opCommitOffset, &wireCommitOffset{Queue: stream, Group: group, Offset: offset}, opDone, &wireDone{}, true)
}

// Peek returns up to limit stored messages, starting at the sequence number from. It takes no
// leases and affects no consumer group.
func (c *Client) Peek(ctx context.Context, queue string, from uint64, limit int) ([]*Delivery, error) {
	var fetched wireFetched
	message := &wirePeek{Queue: queue, FromSeq: from, Max: uint32(max(limit, 1))}
	if err := c.request(ctx, opPeek, message, opFetched, &fetched, true); err != nil {
		return nil, err
	}
	deliveries := make([]*Delivery, len(fetched.Messages))
	for i, d := range fetched.Messages {
		deliveries[i] = c.newDelivery(queue, d, nil)
	}
	return deliveries, nil
}
