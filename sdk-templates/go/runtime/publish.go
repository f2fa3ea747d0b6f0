// Single, batch and asynchronous publishing. Frame batching is in publish_batch.go.

package qwerq

import (
	"cmp"
	"context"
	"errors"
)

// Outgoing is a payload and its options, for publishing in a batch.
type Outgoing struct {
	// Payload reaches consumers byte for byte.
	Payload []byte
	// Options apply to this message only.
	Options []PublishOption
}

// Result is the outcome of publishing one message.
type Result struct {
	// Published is the receipt, if Err is nil.
	Published Published
	// Err is the reason the publish failed, or nil.
	Err error
}

// Publish publishes one message and waits until it is durable. Concurrent publishes are batched
// automatically.
//
// A refused message returns an [*Error], such as [ErrSchemaViolation] or [ErrQueueFull]. If ctx is
// done first, Publish returns an [*UnconfirmedError], which reports whether the message may have
// been stored. A message that is still unsent at that point is discarded.
func (c *Client) Publish(ctx context.Context, queue string, payload []byte, options ...PublishOption) (Published, error) {
	return c.publish(ctx, destination{queue: queue}, Outgoing{payload, options})
}

// Submit publishes a message asynchronously, blocking only while the publish window is full.
// After a lost connection, the message is resent for up to two minutes, and the broker stores it
// once. Call [Client.Close] before the program exits, to flush pending messages.
//
// Waiting on the receipt is optional. A failure is logged, and unless [Receipt.Wait] returns it, it
// fails the attempt of the handler that ctx belongs to, or else Close.
//
// Messages that one goroutine submits to one queue are stored in order, unless they are resent
// because the broker is overloaded.
func (c *Client) Submit(ctx context.Context, queue string, payload []byte, options ...PublishOption) (*Receipt, error) {
	return c.submit(ctx, destination{queue: queue}, Outgoing{payload, options}, unattended)
}

// PublishAll publishes messages and waits for all results. If some fail, the others are still
// stored, and it returns a [*BatchError] with each message's result.
func (c *Client) PublishAll(ctx context.Context, queue string, messages []Outgoing) ([]Published, error) {
	return c.publishAll(ctx, destination{queue: queue}, len(messages), func(i int) (Outgoing, error) { return messages[i], nil })
}

// PublishAtomic stores either all of the messages or none. It returns [ErrMessageTooLarge] if they
// do not fit in one protocol frame.
func (c *Client) PublishAtomic(ctx context.Context, queue string, messages []Outgoing) ([]Published, error) {
	return c.publishAtomic(ctx, destination{queue: queue}, messages)
}

func (c *Client) publish(ctx context.Context, to destination, message Outgoing) (Published, error) {
	if err := ctx.Err(); err != nil {
		return Published{}, notSent(ctx, err)
	}
	receipt, err := c.submit(ctx, to, message, attended)
	if err != nil {
		return Published{}, notSent(ctx, err)
	}
	return c.confirm(ctx, receipt)
}

// attendance says whether the caller waits for the result of a message.
type attendance bool

const attended, unattended attendance = true, false

func (c *Client) submit(ctx context.Context, to destination, message Outgoing, is attendance) (*Receipt, error) {
	message, end := c.beforePublish(ctx, to.queue, message)
	receipt, err := c.handIn(ctx, to, message, is, end)
	if err != nil && end != nil {
		end(Result{Err: err})
	}
	if err == nil && is == unattended {
		trackSubmit(ctx, receipt)
	}
	return receipt, err
}

func (c *Client) handIn(ctx context.Context, to destination, message Outgoing, is attendance, end func(Result)) (*Receipt, error) {
	encoded, err := message.encode(to)
	if err != nil {
		return nil, err
	}
	if err := c.checkFrame(len(encoded.item)); err != nil {
		return nil, err
	}
	cost := c.window.cost(len(message.Payload))
	if err := c.window.take(ctx, 1, cost); err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closing {
		c.window.give(1, cost)
		return nil, ErrClosed
	}
	l := c.publishQueueOf(to)
	item, keyed, retry := c.withKey(encoded.item, encoded.keyed)
	// Other publishes to a single broker fail at once, so that their callers can use a fallback.
	if is == unattended && !keyed {
		item, keyed, retry = c.withRetryKey(item)
	}
	receipt := l.push(item, keyed, retry, cost, c.frameRoom)
	receipt.end = end
	if is == unattended {
		receipt.submittedTo = to.queue
		receipt.client = c
	}
	l.track(receipt)
	c.list(l)
	c.watchPublishes()
	c.ring()
	return receipt, nil
}

func (c *Client) publishAll(ctx context.Context, to destination, count int, message func(int) (Outgoing, error)) ([]Published, error) {
	results := make([]Result, count)
	receipts := make([]*Receipt, count)
	for i := range count {
		outgoing, err := message(i)
		if err == nil && ctx.Err() != nil {
			err = notSent(ctx, ctx.Err())
		}
		if err == nil {
			receipts[i], err = c.submit(ctx, to, outgoing, attended)
			err = notSent(ctx, err)
		}
		results[i].Err = err
	}
	for i, receipt := range receipts {
		if receipt != nil {
			results[i].Published, results[i].Err = c.confirm(ctx, receipt)
		}
	}
	return allOf(results)
}

// allOf returns the receipts, or a BatchError if any publish failed.
func allOf(results []Result) ([]Published, error) {
	published := make([]Published, len(results))
	for i, result := range results {
		if result.Err != nil {
			return nil, &BatchError{results}
		}
		published[i] = result.Published
	}
	return published, nil
}

func (c *Client) publishAtomic(ctx context.Context, to destination, messages []Outgoing) ([]Published, error) {
	if len(messages) == 0 {
		return nil, nil
	}
	if err := ctx.Err(); err != nil {
		return nil, notSent(ctx, err)
	}
	outgoing, ends := make([]Outgoing, len(messages)), make([]func(Result), len(messages))
	for i, message := range messages {
		outgoing[i], ends[i] = c.beforePublish(ctx, to.queue, message)
	}
	receipts, err := c.handInTogether(ctx, to, outgoing, ends)
	if err != nil {
		for _, end := range ends {
			if end != nil {
				end(Result{Err: err})
			}
		}
		return nil, err
	}
	return c.waitForAll(ctx, receipts)
}

func (c *Client) handInTogether(ctx context.Context, to destination, messages []Outgoing, ends []func(Result)) ([]*Receipt, error) {
	all := make([]encoded, len(messages))
	for i := range messages {
		var err error
		if all[i], err = messages[i].encode(to); err != nil {
			return nil, err
		}
	}
	b := &batch{atomic: true}
	c.mu.Lock()
	for i, encoded := range all {
		item, keyed, retry := c.withKey(encoded.item, encoded.keyed)
		receipt := b.append(item, keyed, retry, 0, 0)
		receipt.end = ends[i]
	}
	c.mu.Unlock()
	if err := c.checkFrame(len(b.items)); err != nil {
		c.forgo(b)
		return nil, err
	}
	// Charge the whole batch's window usage to its first message.
	b.entries[0].messages = min(len(messages), c.window.maxMessages)
	b.entries[0].bytes = c.window.cost(len(b.items))
	if err := c.window.take(ctx, b.entries[0].messages, b.entries[0].bytes); err != nil {
		c.forgo(b)
		return nil, notSent(ctx, err)
	}
	c.mu.Lock()
	if c.closing {
		c.mu.Unlock()
		c.forgo(b)
		c.window.give(b.entries[0].messages, b.entries[0].bytes)
		return nil, ErrClosed
	}
	receipts := make([]*Receipt, len(messages))
	l := c.publishQueueOf(to)
	for i, e := range b.entries {
		receipts[i] = e.receipt
		l.track(e.receipt)
	}
	l.batches = append(l.batches, b)
	c.list(l)
	c.watchPublishes()
	c.ring()
	c.mu.Unlock()
	return receipts, nil
}

// forgo releases the retry keys of a batch that will not be sent.
func (c *Client) forgo(b *batch) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, e := range b.entries {
		if e.retry != 0 {
			c.retryKeys.settle(e.retry)
		}
	}
}

// waitForAll waits for an atomic batch. It prefers the offending message's error to
// ErrAtomicRefused.
func (c *Client) waitForAll(ctx context.Context, receipts []*Receipt) ([]Published, error) {
	published := make([]Published, len(receipts))
	var first error
	for i, receipt := range receipts {
		var err error
		published[i], err = c.confirm(ctx, receipt)
		if err != nil && (first == nil || errors.Is(first, ErrAtomicRefused)) {
			first = err
		}
	}
	if first != nil {
		return nil, first
	}
	return published, nil
}

// encoded is an encoded PublishItem with the flags needed to send and retry it.
type encoded struct {
	item  []byte
	keyed bool
}

func (m *Outgoing) options() (o publishOptions) {
	for _, option := range m.Options {
		option(&o)
	}
	return o
}

func (m *Outgoing) encode(to destination) (encoded, error) {
	o := m.options()
	if err := cmp.Or(checkText("queue", to.queue), o.check()); err != nil {
		return encoded{}, err
	}
	item := appendItem(make([]byte, 0, len(m.Payload)+64), m.Payload, &o)
	return encoded{item, o.idempotencyKey != ""}, nil
}
