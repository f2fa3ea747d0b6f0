// Lanes, priorities, limits, and the keys that replace or deduplicate a message.

package qwerq

import (
	"context"
	"fmt"
	"time"
)

const (
	priorityDefault  = 4
	priorityMax      = 9
	laneBytesMax     = 128
	delayKeyBytesMax = 256
)

// Lane assigns the message to a lane, such as a tenant. The broker delivers from lanes in turn, so
// a busy lane cannot starve the others. The name is limited to 128 bytes, and is hex-encoded if it
// is not valid UTF-8. A queue with lane_by takes the lane from the payload instead.
func Lane(name string) PublishOption { return func(o *publishOptions) { o.lane = keyText(name) } }

// Priority sets the message's priority, from 0 to 9. Higher priorities are delivered first. The
// default is 4. A value out of range fails the publish with [ErrInvalidArgument].
func Priority(priority int) PublishOption { return func(o *publishOptions) { o.priority = &priority } }

// DelayKey names a delayed message so that [Client.Cancel] can remove it. The message replaces any
// delayed message with the same key. The key is limited to 256 bytes, and is hex-encoded if it is
// not valid UTF-8.
func DelayKey(key string) PublishOption { return func(o *publishOptions) { o.delayKey = keyText(key) } }

// MaxDelay limits how long replacements can postpone a message with a [DelayKey]. The message is
// due after delay at the latest, and its replacements inherit that deadline. By default, there is
// no limit.
func MaxDelay(delay time.Duration) PublishOption {
	return func(o *publishOptions) { o.maxDelay = &delay }
}

// UniqueKey skips the publish, and sets [Published.Duplicate], while another message holds the
// key: until that message has started or finished, as the queue's unique_until says. The key is
// limited to 1,024 bytes. It cannot be combined with a delay key or with parts.
func UniqueKey(key string) PublishOption { return func(o *publishOptions) { o.uniqueKey = key } }

func checkLength(what, text string, bytesMax int) error {
	if len(text) > bytesMax {
		return Fail(ErrInvalidArgument, fmt.Sprintf("the %s has %d bytes; use at most %d", what, len(text), bytesMax))
	}
	return checkText(what, text)
}

func (d *wireDelivered) priority() int {
	if d.Priority == nil {
		return priorityDefault
	}
	return int(*d.Priority)
}

// FlowOptions configures a queue's lanes, concurrency limits and rate limits. Zero fields are left
// unset.
type FlowOptions struct {
	// LaneBy is the path of the payload field that determines a message's lane, such as
	// "customer.id".
	LaneBy string
	// LaneMaxMessages is the maximum number of messages per lane.
	LaneMaxMessages uint64
	// MaxInFlight limits the number of leased messages per consumer group. LaneMaxInFlight is the
	// corresponding limit per lane.
	MaxInFlight, LaneMaxInFlight uint64
	// Rate limits the delivery rate per consumer group, such as "100/s". LaneRate is the
	// corresponding limit per lane.
	Rate, LaneRate string
}

// CreateQueueWithFlow is like [Client.CreateQueue] but also configures flow control.
func (c *Client) CreateQueueWithFlow(ctx context.Context, name string, options QueueOptions, flow FlowOptions) (QueueInfo, error) {
	all := options.toWire()
	all.LaneBy, all.LaneMaxMessages = optional(flow.LaneBy), optional(flow.LaneMaxMessages)
	all.MaxInFlight, all.LaneMaxInFlight = optional(flow.MaxInFlight), optional(flow.LaneMaxInFlight)
	all.Rate, all.LaneRate = optional(flow.Rate), optional(flow.LaneRate)
	var info wireQueueInfo
	err := c.request(ctx, opQueueCreate, &wireQueueCreate{Name: name, Options: all}, opQueueInfoResponse, &info, true)
	return info.info(), err
}
