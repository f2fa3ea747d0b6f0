// A set of parts and the message that follows them: their options, one call that publishes both, and the counts that the message comes with.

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

// Parts: the message waits until so many parts have ended. It needs a DelayKey, and a Delay as its deadline. PublishParts publishes a whole set in one call.
func Parts(count int) PublishOption { return func(o *publishOptions) { o.parts = &count } }

// PartsGroup names the consumer group that ends the parts which the message waits for. The default is the oldest group of their queue.
func PartsGroup(name string) PublishOption { return func(o *publishOptions) { o.partsGroup = name } }

// RequireSuccess delivers a message that waits for parts only if every part is acknowledged. Otherwise the message becomes a dead letter with the reason
// "parts-failed". Pass it to AfterParts. With a broker older than 0.1.2 the publish fails with ErrUnsupported.
func RequireSuccess() PublishOption { return func(o *publishOptions) { o.requireSuccess = true } }

// Part names one part of the message that waits in Queue under DelayKey.
type Part struct {
	// Queue is that of the waiting message; empty: the part's own.
	Queue string
	// DelayKey is that of the waiting message.
	DelayKey string
	// Index counts from 0.
	Index int
	// ID is that of the waiting message. With it, a part that comes too late is stored as Late; with nil it is refused.
	ID *MessageID
}

// PartOf: the message is that part.
func PartOf(part Part) PublishOption {
	part.DelayKey = keyText(part.DelayKey)
	return func(o *publishOptions) { o.part = &part }
}

func (o *publishOptions) checkParts() error {
	switch {
	case o.parts == nil && o.partsGroup != "":
		return Fail(ErrInvalidArgument, "PartsGroup is for the message that waits for parts; give it to AfterParts, or add Parts")
	case o.parts == nil && o.requireSuccess:
		return Fail(ErrInvalidArgument, "RequireSuccess is for the message that waits for parts; give it to AfterParts, or add Parts")
	case o.parts != nil && (*o.parts < 0 || *o.parts > partsMax):
		return Fail(ErrInvalidArgument, fmt.Sprintf("the set has %d parts; use from 0 to %d", *o.parts, partsMax))
	case o.uniqueKey != "" && (o.parts != nil || o.part != nil):
		return Fail(ErrInvalidArgument, "a unique key cannot go with parts; use an idempotency key")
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
		buf = appendBytes(buf, itemParts, marshal(&wireParts{Count: uint32(*o.parts), Group: o.partsGroup, RequireSuccess: o.requireSuccess}))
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

// PartCounts says how the parts had ended when the message that waited for them fell due.
type PartCounts struct {
	// Count is all parts. Failed ones became dead letters, were dropped or have expired. Missing ones had not ended at the deadline.
	Count, Acknowledged, Failed, Missing int
}

// Parts says how the message's parts have ended; false: it has not waited for parts.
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

// AfterParts is the message that follows a set of parts. Queue.AfterParts makes it, and PublishParts publishes it.
type AfterParts struct {
	client  *Client
	to      destination
	key     string
	message Outgoing
	err     error // the message could not be encoded
}

// PublishedParts has the receipts of PublishParts.
type PublishedParts struct {
	// After is that of the message that follows the parts.
	After Published
	// Parts are those of the parts, in their order.
	Parts []Published
}

// AfterParts is a message for that queue that follows a set of parts. See Queue.AfterParts.
func (c *Client) AfterParts(queue string, payload []byte, key string, deadline time.Duration, options ...PublishOption) AfterParts {
	return AfterParts{client: c, to: destination{queue: queue}, key: key, message: Outgoing{payload, append(slices.Clip(options), Delay(deadline), DelayKey(key))}}
}

// AfterParts is a message for this queue that is due when all parts of PublishParts have ended, or else after the deadline. The key is its DelayKey, and
// names the set. With the IdempotencyKey K, part 7 gets K/7 unless it has a key of its own.
func (q *Queue[M]) AfterParts(message M, key string, deadline time.Duration, options ...PublishOption) AfterParts {
	payload, err := encode(message)
	after := q.client.AfterParts(q.to.queue, payload, key, deadline, options...)
	after.to, after.err = q.to, err
	return after
}

// PublishParts publishes parts to a queue, and the message that follows them. See Queue.PublishParts.
func (c *Client) PublishParts(ctx context.Context, queue string, parts []Outgoing, after AfterParts) (PublishedParts, error) {
	return c.publishParts(ctx, destination{queue: queue}, parts, after)
}

// PublishParts publishes up to 100,000 parts to this queue, and the message that follows them. The options are for the parts, as in PublishAll. After a
// failure, repeat the call with the same parts in the same order. The broker skips the parts that it already has, and refuses different ones.
// After a *BatchError the message is stored, and comes at its deadline unless you repeat the call.
func (q *Queue[M]) PublishParts(ctx context.Context, parts []M, after AfterParts, options ...PublishOption) (PublishedParts, error) {
	outgoing, err := encodeAll(parts, options)
	if err != nil {
		return PublishedParts{}, err
	}
	return q.client.publishParts(ctx, q.to, outgoing, after)
}

func (c *Client) publishParts(ctx context.Context, to destination, parts []Outgoing, after AfterParts) (set PublishedParts, err error) {
	if after.client == nil {
		return set, Fail(ErrInvalidArgument, "no message follows the parts; make one with the method AfterParts of its queue")
	}
	after.message.Options = append(slices.Clip(after.message.Options), Parts(len(parts)))
	waiting := after.message.options()
	if err := cmp.Or(after.err, waiting.check()); err != nil {
		return set, err
	}
	// The id is known when the parts are sent.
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
	set.Parts, err = allOf(c.publishBatch(ctx, to, len(bound), func(i int) (Outgoing, error) { return bound[i], nil }))
	return set, err
}
