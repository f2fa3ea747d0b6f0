// Lanes, priorities, limits and delay keys need the feature `flow-control` of HELLO, and newer options `0.1.1`: an older broker would ignore their fields.
// Only the connection that writes a frame knows its broker, so the session checks for the feature each time that it sends.

package qwerq

import (
	"context"
	"fmt"
	"time"
)

const (
	featureFlowControl = "flow-control"
	priorityDefault    = 4
	priorityMax        = 9
	laneBytesMax       = 128
	delayKeyBytesMax   = 256
)

// Lane sets the lane, such as a tenant: lanes take turns. At most 128 bytes. A queue with lane_by takes the lane from the payload instead.
// A name that is not UTF-8 is hex-encoded.
func Lane(name string) PublishOption { return func(o *publishOptions) { o.lane = keyText(name) } }

// Priority is from 0 to 9, and a higher one goes first. Without this option it is 4. A publish with another number fails.
func Priority(priority int) PublishOption { return func(o *publishOptions) { o.priority = &priority } }

// DelayKey names a delayed message. It replaces the delayed message with the same key, and Cancel removes it. At most 256 bytes.
// A key that is not UTF-8 is hex-encoded.
func DelayKey(key string) PublishOption { return func(o *publishOptions) { o.delayKey = keyText(key) } }

// MaxDelay, with a DelayKey: the message is due after so long at the latest. Messages that replace it inherit that time.
func MaxDelay(delay time.Duration) PublishOption {
	return func(o *publishOptions) { o.maxDelay = &delay }
}

// UniqueKey: the publish is a Duplicate while a message with this key waits and no group has begun it. At most 1,024 bytes. It cannot go with a delay or
// with parts.
func UniqueKey(key string) PublishOption { return func(o *publishOptions) { o.uniqueKey = key } }

// needV011 reports whether the options need the feature `0.1.1`.
func (o *publishOptions) needV011() bool {
	return o.maxDelay != nil || o.uniqueKey != "" || o.parts != nil || o.part != nil
}

// needFlowControl reports whether a broker that ignores the options would do something else. The default values mean the same to every broker.
func (o *publishOptions) needFlowControl() bool {
	return o.lane != "" || o.delayKey != "" || o.priority != nil && *o.priority != priorityDefault
}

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

// FlowOptions are a queue's lanes and its limits of deliveries. What is zero is not set.
type FlowOptions struct {
	// LaneBy is the path of the contract's field that gives a message its lane, such as "customer.id".
	LaneBy string
	// LaneMaxMessages is how many messages one lane has at most.
	LaneMaxMessages uint64
	// MaxInFlight is how many messages the consumers of one group hold at most. LaneMaxInFlight is the same for each lane.
	MaxInFlight, LaneMaxInFlight uint64
	// Rate is how many deliveries one group gets at most, such as "100/s". LaneRate is the same for each lane.
	Rate, LaneRate string
}

// CreateQueueWithFlow is CreateQueue for a queue with lanes or limits of deliveries.
func (c *Client) CreateQueueWithFlow(ctx context.Context, name string, options QueueOptions, flow FlowOptions) (QueueInfo, error) {
	all := options.toWire()
	all.LaneBy, all.LaneMaxMessages = optional(flow.LaneBy), optional(flow.LaneMaxMessages)
	all.MaxInFlight, all.LaneMaxInFlight = optional(flow.MaxInFlight), optional(flow.LaneMaxInFlight)
	all.Rate, all.LaneRate = optional(flow.Rate), optional(flow.LaneRate)
	r := &request{op: opQueueCreate, repeats: true}
	if flow != (FlowOptions{}) {
		r.flowControl = "lanes and limits of deliveries"
	}
	var info wireQueueInfo
	err := c.exchange(ctx, r, &wireQueueCreate{Name: name, Options: all}, opQueueInfoResponse, &info)
	return info.info(), err
}

// withoutFlowControl is what of a batch a broker without the feature understands; the others are told. An atomic batch stays whole.
func (c *Client) withoutFlowControl(b *batch) *batch {
	may := func(e *entry) bool { return !e.receipt.needsFlowControl }
	return c.keep(b, may, func() error { return unsupported("lanes, priorities and delay keys", !b.lostAt.IsZero()) })
}

// withoutV011 is the same for the feature `0.1.1`.
func (c *Client) withoutV011(b *batch) *batch {
	may := func(e *entry) bool { return !e.receipt.needsV011 }
	return c.keep(b, may, func() error { return unsupported("unique keys, MaxDelay and parts", !b.lostAt.IsZero()) })
}

// withoutV012 is the same for the feature `0.1.2`.
func (c *Client) withoutV012(b *batch) *batch {
	may := func(e *entry) bool { return !e.receipt.needsV012 }
	return c.keep(b, may, func() error { return unsupported("a set that requires success", !b.lostAt.IsZero()) })
}

// unsupported: the broker lacks the feature, which `what` needs. With maybeStored an earlier connection has sent the request to a newer broker.
func unsupported(what string, maybeStored bool) error {
	err := &Error{Code: ErrUnsupported, Name: ErrUnsupported.String(), Message: "the broker is too old for " + what + "; update the broker"}
	if maybeStored {
		err.Message += " (a connection that was lost may have stored the message)"
		err.Details = map[string]string{"sent": "maybe"}
	}
	return err
}
