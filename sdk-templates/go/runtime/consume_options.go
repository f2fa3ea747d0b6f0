// Options for subscriptions, fetches and responders.

package qwerq

import (
	"fmt"
	"slices"
	"time"
)

// ConsumeOption configures a subscription, handler or fetch.
type ConsumeOption func(*consumeOptions)

type consumeOptions struct {
	group          string
	prefetch       uint32
	prefetchChosen bool
	bytes          uint64
	concurrency    uint32
	visibility     time.Duration
	start          *StartAt
	tail           bool
	broadcast      bool
	contract       declaredContract
	reads          *wireReads
	declaredGroups []string
	requestedLimit *SharedLimit
	weight         int
	hasWeight      bool
	// Routers only.
	perJob        map[string][]ConsumeOption
	fallbackLimit *SharedLimit // applies if no limit is requested
	invalid       error        // fails the subscription
	// Handlers only.
	isHandler      bool
	limit          *SharedLimit
	timeout        time.Duration
	adaptive       bool
	handlerPlace   string
	returnsResults bool
	deadLetters    bool
	worker         uint32 // the ID of the Worker's run, if it belongs to one
	// The concurrency before a shared limit capped it.
	requestedConcurrency uint32
	// Dead letter handlers only: the function's name, and the timeout of the job's handler.
	handlerName string
	jobTimeout  time.Duration
	// Batch handlers only.
	inBatches bool
	batchSize int
	batchWait time.Duration
	keyRuns   bool
	// Fetches only.
	wait     time.Duration
	detached bool
}

// newHandlerOptions resolves a handler's options. Prefetch is adaptive unless the user set it or
// the handler takes batches.
func newHandlerOptions(handler any, options []ConsumeOption) *consumeOptions {
	o := newConsumeOptions(append(slices.Clip(options), applyLimit))
	if !o.returnsResults {
		definedAs(handler)(o)
	}
	o.isHandler = true
	o.concurrency = max(o.concurrency, 1)
	o.adaptive = !o.prefetchChosen && !o.inBatches
	return o
}

func newConsumeOptions(options []ConsumeOption) *consumeOptions {
	o := &consumeOptions{}
	for _, option := range options {
		option(o)
	}
	o.concurrency = min(o.concurrency, prefetchMax)
	switch {
	case o.prefetch != 0:
		o.prefetchChosen = true
	case o.inBatches:
		o.prefetch = o.prefetchForBatches()
	case o.limit != nil && o.weight > 1:
		// To get its share, the handler needs a message ready for each slot that is freed.
		o.prefetch = min(max(2*o.concurrency+uint32(o.weight), prefetchDefault), prefetchMax)
	case o.concurrency > prefetchDefault:
		o.prefetch = o.concurrency
	}
	return o
}

const (
	prefetchDefault      = 32
	prefetchBytesDefault = 16 << 20
	// The most messages that the broker grants.
	prefetchMax = 65_536
)

// Group sets the consumer group. On a queue, the default is the group "default". On a stream, a
// loop reads without a group, and a handler needs [From] or [Broadcast].
func Group(name string) ConsumeOption { return func(o *consumeOptions) { o.group = name } }

// Prefetch limits the number of unsettled messages that the consumer holds. The default is 32 or
// [Concurrency], whichever is larger, and the broker lowers it for a slow message handler. For a
// batch handler, the default covers all running batches plus one more.
func Prefetch(messages uint32) ConsumeOption {
	return func(o *consumeOptions) { o.prefetch = messages }
}

// PrefetchBytes limits the total payload size of the unsettled messages that the consumer holds. A
// single larger message is still delivered. The default is 16 MiB.
func PrefetchBytes(bytes uint64) ConsumeOption { return func(o *consumeOptions) { o.bytes = bytes } }

// Concurrency sets how many messages are processed at once, up to 65,536. The default is 1 for
// messages and 32 for calls. After a disconnect, only this many of the oldest unsettled messages
// use up an attempt. To limit several handlers together, see [Worker.Concurrency] and [Limit].
func Concurrency(messages uint32) ConsumeOption {
	return func(o *consumeOptions) { o.concurrency = messages }
}

// VisibilityTimeout sets how long a lease lasts unless it is renewed. The default is the queue's
// visibility timeout.
func VisibilityTimeout(timeout time.Duration) ConsumeOption {
	return func(o *consumeOptions) { o.visibility = timeout }
}

// From sets the start position of a new group, or of a reader without a group. It is ignored if the
// group already exists.
func From(start StartAt) ConsumeOption { return func(o *consumeOptions) { o.start = &start } }

// Broadcast gives every process each new event of a stream. There is no group, so failed events are
// dropped, and so are those between two runs.
func Broadcast() ConsumeOption { return func(o *consumeOptions) { o.broadcast = true } }

// checkBroadcast refuses a broadcast with a group.
func (o *consumeOptions) checkBroadcast() error {
	if o.broadcast && o.group != "" {
		return Fail(ErrInvalidArgument, "a broadcast has no group; remove one of the two options")
	}
	return nil
}

// Tail observes messages published from now on, without joining a group or taking leases.
func Tail() ConsumeOption { return func(o *consumeOptions) { o.tail = true } }

// Reads declares the fields that the consumer uses, as paths such as "total_cents" or
// "lines.article". A path includes its nested fields. All other fields of typed messages are left
// unset. The broker uses the declaration to report which consumers a contract change affects. By
// default, all fields are read.
//
// Sending a message that has lost fields this way fails with [ErrInvalidArgument]. To forward it,
// decode [Delivery.Payload]. The check does not extend to copies made with proto.Clone.
func Reads(fields ...string) ConsumeOption {
	return func(o *consumeOptions) { o.reads = &wireReads{Fields: fields} }
}

// Wait sets how long [Client.Fetch] waits for the first message. By default, Fetch does not wait.
// Other methods ignore this option.
func Wait(limit time.Duration) ConsumeOption { return func(o *consumeOptions) { o.wait = limit } }

// Detached makes the leases from [Client.Fetch] outlive the connection. The client does not renew
// them. They last until they time out or are settled by ID, for example with [Client.AckLeases].
// Other methods ignore this option.
func Detached() ConsumeOption { return func(o *consumeOptions) { o.detached = true } }

func withContract(declared declaredContract) ConsumeOption {
	return func(o *consumeOptions) { o.contract = declared }
}

// StartAt is a position at which a group or reader starts. Create one with [Beginning], [End],
// [Offset] or [Time].
type StartAt struct{ wire wireStartAt }

// Beginning starts at the oldest stored message.
func Beginning() StartAt { yes := true; return StartAt{wireStartAt{Beginning: &yes}} }

// End starts at the next message to be published.
func End() StartAt { yes := true; return StartAt{wireStartAt{End: &yes}} }

// Offset starts at the first message at or after offset.
func Offset(offset uint64) StartAt { return StartAt{wireStartAt{Offset: &offset}} }

// Time starts at the first message published at or after t.
func Time(t time.Time) StartAt {
	ms := epochMilliseconds(t)
	return StartAt{wireStartAt{TimeMS: &ms}}
}

func (s *StartAt) toWire() *wireStartAt {
	if s == nil {
		return nil
	}
	return &s.wire
}

// String returns a human-readable description of the position.
func (s StartAt) String() string {
	switch w := s.wire; {
	case w.Beginning != nil:
		return "the beginning"
	case w.Offset != nil:
		return fmt.Sprintf("offset %d", *w.Offset)
	case w.TimeMS != nil:
		return time.UnixMilli(int64(*w.TimeMS)).UTC().Format(time.RFC3339Nano)
	default:
		return "the end"
	}
}
