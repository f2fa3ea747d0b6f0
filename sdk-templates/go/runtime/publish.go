// Publishing: one message and its receipt, many at once, or pipelined under the window. Read on in publish_batch.go.

package qwerq

import (
	"cmp"
	"context"
	"errors"
)

// Outgoing is a payload to publish, and what is said beside it.
type Outgoing struct {
	// Payload reaches consumers byte for byte.
	Payload []byte
	// Options are those of this message.
	Options []PublishOption
}

// Result is what became of one message of a batch.
type Result struct {
	// Published is the receipt, if Err is nil.
	Published Published
	// Err says why the message was not accepted.
	Err error
}

// Publish publishes one message and waits until it is durable. Concurrent publishes share frames. When ctx ends first the error is an
// *UnconfirmedError: a message that had not left is not sent any more, one that had left may be stored.
func (c *Client) Publish(ctx context.Context, queue string, payload []byte, options ...PublishOption) (Published, error) {
	return c.publish(ctx, destination{queue: queue}, Outgoing{payload, options})
}

// Submit hands one message in and returns as soon as the window has room; the receipt may be waited for later, or not at all. Messages
// that one goroutine submits to one queue are stored in that order, as long as the broker does not answer `overloaded`, which sends them
// a second time. A message that fails is also logged. Call Close before the program ends: it sends what waits.
func (c *Client) Submit(ctx context.Context, queue string, payload []byte, options ...PublishOption) (*Receipt, error) {
	return c.submit(ctx, destination{queue: queue}, Outgoing{payload, options}, unattended)
}

// PublishAll publishes many and waits for all. When some are not accepted the others are stored all the same, and the error is a *BatchError
// with the result of each.
func (c *Client) PublishAll(ctx context.Context, queue string, messages []Outgoing) ([]Published, error) {
	return allOf(c.PublishBatch(ctx, queue, messages))
}

// PublishBatch publishes many and waits for all: one result each, in their order. One bad message does not fail its neighbours. PublishAll
// is the same with an error that nobody overlooks.
func (c *Client) PublishBatch(ctx context.Context, queue string, messages []Outgoing) []Result {
	return c.publishBatch(ctx, destination{queue: queue}, len(messages), func(i int) (Outgoing, error) { return messages[i], nil })
}

// PublishAtomic publishes all or none, in one frame.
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
	receipt := l.push(item, keyed, retry, cost, c.frameRoom)
	receipt.end, receipt.needsFlowControl, receipt.needsV011 = end, encoded.needsFlowControl, encoded.needsV011
	receipt.needsV012 = encoded.needsV012
	if is == unattended {
		receipt.submittedTo = to.queue
	}
	l.track(receipt)
	c.list(l)
	c.watchPublishes()
	c.ring()
	return receipt, nil
}

func (c *Client) publishBatch(ctx context.Context, to destination, count int, message func(int) (Outgoing, error)) []Result {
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
	return results
}

// allOf is what was published, or the error that holds all results.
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
		receipt.end, receipt.needsFlowControl, receipt.needsV011 = ends[i], encoded.needsFlowControl, encoded.needsV011
		receipt.needsV012 = encoded.needsV012
	}
	c.mu.Unlock()
	if err := c.checkFrame(len(b.items)); err != nil {
		c.forgo(b)
		return nil, err
	}
	// What the batch as a whole takes is written down with its first message.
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

// forgo: the batch never leaves.
func (c *Client) forgo(b *batch) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, e := range b.entries {
		if e.retry != 0 {
			c.retryKeys.settle(e.retry)
		}
	}
}

// waitForAll gives the error of the message that was to blame, not those of its neighbours.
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

// encoded is a PublishItem, and what the client must know of it later.
type encoded struct {
	item             []byte
	keyed            bool
	needsFlowControl bool
	needsV011        bool
	needsV012        bool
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
	item := make([]byte, 0, len(m.Payload)+64)
	return encoded{appendItem(item, m.Payload, &o), o.idempotencyKey != "", o.needFlowControl(), o.needV011(), o.requireSuccess}, nil
}
