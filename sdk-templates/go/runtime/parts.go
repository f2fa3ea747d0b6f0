// Fan-in: publishing a set of parts and the follow-up message that waits for them.

package qwerq

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"
)

// partsMax is how many parts one message may wait for.
const partsMax = 100_000

// Parts holds the message back until count other messages, its parts, are acknowledged (fan-in).
// It requires a [DelayKey], and a [Delay] as the deadline. If a part fails or misses the deadline,
// the message becomes a dead letter with the reason "parts-failed". [Queue.PublishParts] publishes
// the message and its parts in one call.
func Parts(count int) PublishOption { return func(o *publishOptions) { o.parts = &count } }

// PartsGroup sets the consumer group that must finish the parts that this message waits for. The
// default is the oldest group of the parts' queue.
func PartsGroup(name string) PublishOption { return func(o *publishOptions) { o.partsGroup = name } }

// AcceptFailures delivers a message that waits for parts even if some have failed, or are missing
// at the deadline. Pass it to AfterParts, and check [Delivery.Parts] in the handler.
func AcceptFailures() PublishOption {
	accepts := true
	return func(o *publishOptions) { o.acceptFailures = &accepts }
}

// RequireSuccess delivers a message that waits for parts only if every part is acknowledged. This
// is the default, and undoes an earlier [AcceptFailures].
func RequireSuccess() PublishOption {
	return func(o *publishOptions) { o.acceptFailures = new(bool) }
}

// Part identifies one part of a fan-in, and the message that waits for it.
type Part struct {
	// Queue is the waiting message's queue. The default is the part's own queue.
	Queue string
	// DelayKey is the waiting message's delay key.
	DelayKey string
	// Index is the part's zero-based index.
	Index int
	// ID is the waiting message's ID. If it is set, a part that arrives too late is stored and
	// reported as [Published.Late]. If it is nil, a late part is refused.
	ID *MessageID
}

// PartOf marks the message as one of the parts that another message waits for. See [Parts].
func PartOf(part Part) PublishOption {
	part.DelayKey = keyText(part.DelayKey)
	return func(o *publishOptions) { o.part = &part }
}

func (o *publishOptions) checkParts() error {
	switch {
	case o.parts == nil && o.partsGroup != "":
		return Fail(ErrInvalidArgument, "PartsGroup is for the message that waits for parts; pass it to AfterParts, or add Parts")
	case o.parts == nil && o.acceptFailures != nil:
		return Fail(ErrInvalidArgument, "AcceptFailures and RequireSuccess are for the message that waits for parts; pass them to AfterParts, or add Parts")
	case o.parts != nil && (*o.parts < 0 || *o.parts > partsMax):
		return Fail(ErrInvalidArgument, fmt.Sprintf("the set has %d parts; use from 0 to %d", *o.parts, partsMax))
	case o.uniqueKey != "" && (o.parts != nil || o.part != nil):
		return Fail(ErrInvalidArgument, "a unique key cannot be combined with parts; use an idempotency key")
	case o.part == nil:
		return checkText("group", o.partsGroup)
	case o.part.Index < 0 || o.part.Index >= partsMax:
		return Fail(ErrInvalidArgument, fmt.Sprintf("the index of the part is %d; use from 0 to %d", o.part.Index, partsMax-1))
	default:
		return cmp.Or(checkText("group", o.partsGroup), checkText("queue", o.part.Queue), checkLength("delay key", o.part.DelayKey, delayKeyBytesMax))
	}
}

// appendParts appends the two fields of a PublishItem.
func appendParts(buf []byte, o *publishOptions) []byte {
	if o.parts != nil {
		accepts := o.acceptFailures != nil && *o.acceptFailures
		buf = appendBytes(buf, itemParts, marshal(&wireParts{Count: uint32(*o.parts), Group: o.partsGroup, RequireSuccess: !accepts}))
	}
	if o.part != nil {
		part := wirePart{Queue: o.part.Queue, DelayKey: o.part.DelayKey, Index: uint32(o.part.Index)}
		if o.part.ID != nil {
			part.ID = o.part.ID[:]
		}
		buf = appendBytes(buf, itemPart, marshal(&part))
	}
	return buf
}

// PartCounts holds the outcomes of a fan-in's parts at the time the waiting message became due.
type PartCounts struct {
	// Count is the total number of parts. Failed parts were dead-lettered, dropped or expired.
	// Missing parts had not finished by the deadline.
	Count, Acknowledged, Failed, Missing int
}

// Parts returns the outcomes of the parts that the message waited for. If it did not wait for
// parts, ok is false.
func (d *Delivery) Parts() (counts PartCounts, ok bool) {
	for suffix, number := range map[string]*int{"": &counts.Count, "-acknowledged": &counts.Acknowledged, "-failed": &counts.Failed, "-missing": &counts.Missing} {
		text, _ := d.Headers.Get("qwerq-parts" + suffix)
		var err error
		if *number, err = strconv.Atoi(text); err != nil {
			return PartCounts{}, false
		}
	}
	return counts, true
}

// AfterParts is a follow-up message that is delivered once a set of parts has finished (fan-in).
// Create it with [Queue.AfterParts] and pass it to [Queue.PublishParts].
type AfterParts struct {
	client  *Client
	to      destination
	key     string
	message Outgoing
	err     error // the message could not be encoded
}

// PublishedParts holds the receipts returned by [Queue.PublishParts].
type PublishedParts struct {
	// After is the receipt for the follow-up message.
	After Published
	// Parts holds the receipts for the parts, in input order.
	Parts []Published
}

// AfterParts prepares an untyped follow-up message for [Client.PublishParts]. See
// [Queue.AfterParts].
func (c *Client) AfterParts(queue string, payload []byte, key string, deadline time.Duration, options ...PublishOption) AfterParts {
	return AfterParts{client: c, to: destination{queue: queue}, key: key, message: Outgoing{payload, append(slices.Clip(options), Delay(deadline), DelayKey(key))}}
}

// AfterParts prepares a follow-up message for [Queue.PublishParts]. It is delivered on this queue
// once all parts are acknowledged. If one fails or the deadline passes, it becomes a dead letter,
// unless it has [AcceptFailures]. The key identifies the set and becomes the message's [DelayKey].
// If the message has the [IdempotencyKey] "K", part 7 defaults to the key "K/7".
func (q *Queue[M]) AfterParts(message M, key string, deadline time.Duration, options ...PublishOption) AfterParts {
	payload, err := encode(message)
	after := q.client.AfterParts(q.to.queue, payload, key, deadline, options...)
	after.to, after.err = q.to, err
	return after
}

// PublishParts publishes parts to a queue, and the message that follows them. See
// [Queue.PublishParts].
func (c *Client) PublishParts(ctx context.Context, queue string, parts []Outgoing, after AfterParts) (PublishedParts, error) {
	return c.publishParts(ctx, destination{queue: queue}, parts, after)
}

// PublishParts publishes up to 100,000 parts to this queue, along with their follow-up message. The
// options apply to the parts, as in [Queue.PublishAll].
//
// After a failure, repeat the call with the same parts in the same order. The broker skips parts
// that it already has. A part that has changed runs again, unless its idempotency key is known.
// After a [*BatchError], the follow-up message is already stored, and waits until its deadline for
// you to repeat the call.
func (q *Queue[M]) PublishParts(ctx context.Context, parts []M, after AfterParts, options ...PublishOption) (PublishedParts, error) {
	outgoing, err := encodeAll(parts, options)
	if err != nil {
		return PublishedParts{}, err
	}
	return q.client.publishParts(ctx, q.to, outgoing, after)
}

func (c *Client) publishParts(ctx context.Context, to destination, parts []Outgoing, after AfterParts) (set PublishedParts, err error) {
	if after.client == nil {
		return set, Fail(ErrInvalidArgument, "the follow-up message is missing; create it with its queue's AfterParts method")
	}
	after.message.Options = append(slices.Clip(after.message.Options), Parts(len(parts)))
	waiting := after.message.options()
	if err := cmp.Or(after.err, waiting.check()); err != nil {
		return set, err
	}
	// The ID is known when the parts are sent.
	var id MessageID
	bound := make([]Outgoing, len(parts))
	for index, part := range parts {
		// The options are evaluated once, so that Each is called once for each part.
		o := part.options()
		o.part = &Part{after.to.queue, after.key, index, &id}
		if o.idempotencyKey == "" && waiting.idempotencyKey != "" {
			o.idempotencyKey = keyText(waiting.idempotencyKey) + "/" + strconv.Itoa(index)
		}
		if err := cmp.Or(o.check(), checkLength("idempotency key of a part", keyText(o.idempotencyKey), keyBytesMax), c.checkFrame(len(part.Payload))); err != nil {
			return set, err
		}
		bound[index] = Outgoing{part.Payload, []PublishOption{func(all *publishOptions) { *all = o }}}
	}
	if set.After, err = after.client.publish(ctx, after.to, after.message); err != nil {
		return set, err
	}
	if violation := set.After.DeadLettered; violation != nil {
		return set, fmt.Errorf("qwerq: the message that follows the parts became a dead letter, so no part was sent: %w", violation)
	}
	id = set.After.ID
	set.Parts, err = c.publishAll(ctx, to, len(bound), func(i int) (Outgoing, error) { return bound[i], nil })
	return set, err
}
