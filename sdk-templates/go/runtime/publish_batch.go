// Batches outgoing messages into PUBLISH frames, per queue. There is no linger timer: the session
// sends a batch as soon as it can. All state is guarded by Client.mu.

package qwerq

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
)

const (
	// Maximum messages per PUBLISH.
	batchMessagesMax = 256
	// Maximum encoded size of a PUBLISH, unless a single message is larger.
	batchBytesMax = 256 << 10
)

// destination is a queue and the contract that its publishers declare.
type destination struct {
	queue    string
	contract string
}

type publishQueue struct {
	destination
	batches []*batch
	listed  bool
	// The current and earlier generations of pending publishes, which Cancel waits for.
	generation *generation
	earlier    []*generation
	// The number of the last session on which the broker has confirmed a publish with descriptors.
	describedIn uint64
}

type batch struct {
	items   []byte // the fields `items`, encoded
	entries []entry
	atomic  bool
	refused int       // how often the broker has answered `overloaded`
	lostAt  time.Time // time of the first disconnect after sending, or zero
	open    bool
	sent    bool // it is with the connection, written or not
	gone    int  // abandoned entries not yet swept
}

type entry struct {
	end      int // of the item in batch.items
	receipt  *Receipt
	gone     bool
	messages int // taken from the window
	bytes    int
	keyed    bool
	retry    uint64 // retry key number, or 0
}

// Receipt is the pending result of [Client.Submit].
type Receipt struct {
	done      chan struct{}
	published Published
	err       error
	client    *Client      // set if the message was submitted
	waiters   atomic.Int32 // the calls of Wait that are blocked, and so will return its error

	// Guarded by the client's lock.
	batch       *batch
	isReported  bool         // the program has received its error, so Close does not return it
	unread      bool         // nobody waits for the result any more
	end         func(Result) // the hooks' result callback, or nil
	generation  *generation
	submittedTo string // the queue, if the program may never ask for the result
}

// Wait blocks until the publish has succeeded or failed. If ctx is done first, it returns ctx.Err()
// without cancelling the publish.
func (r *Receipt) Wait(ctx context.Context) (Published, error) {
	select {
	case <-r.done:
		return r.result()
	default:
	}
	r.waiters.Add(1)
	defer r.waiters.Add(-1)
	select {
	case <-r.done:
		return r.result()
	case <-ctx.Done():
		return Published{}, ctx.Err()
	}
}

// Done returns a channel that is closed when the result is available.
func (r *Receipt) Done() <-chan struct{} { return r.done }

// result returns the outcome of a completed receipt to the program.
func (r *Receipt) result() (Published, error) {
	if r.err != nil && r.client != nil {
		r.markReported()
	}
	return r.published, r.err
}

func newReceipt() *Receipt { return &Receipt{done: make(chan struct{})} }

// push appends a message to the last batch, or to a new one.
func (l *publishQueue) push(item []byte, keyed bool, retry uint64, bytes, frameRoom int) *Receipt {
	size := protowire.SizeTag(2) + protowire.SizeBytes(len(item))
	last := len(l.batches) - 1
	if last < 0 || !l.batches[last].hasRoom(size, frameRoom) {
		l.batches = append(l.batches, &batch{open: true})
		last++
	}
	return l.batches[last].append(item, keyed, retry, 1, bytes)
}

func (b *batch) hasRoom(size, frameRoom int) bool {
	return b.open && len(b.entries) < batchMessagesMax && len(b.items)+size <= min(batchBytesMax, frameRoom)
}

func (b *batch) append(item []byte, keyed bool, retry uint64, messages, bytes int) *Receipt {
	b.items = appendBytes(b.items, 2, item)
	receipt := newReceipt()
	receipt.batch = b
	b.entries = append(b.entries, entry{end: len(b.items), receipt: receipt, messages: messages, bytes: bytes, keyed: keyed, retry: retry})
	return receipt
}

// part returns a batch of the entries that satisfy keep, or nil if there are none.
func (b *batch) part(keep func(position int, e *entry) bool) *batch {
	part := &batch{atomic: b.atomic, refused: b.refused, lostAt: b.lostAt}
	start := 0
	for position := range b.entries {
		e := b.entries[position]
		if keep(position, &e) {
			part.items = append(part.items, b.items[start:b.entries[position].end]...)
			e.end = len(part.items)
			e.receipt.batch = part
			part.entries = append(part.entries, e)
		}
		start = b.entries[position].end
	}
	if len(part.entries) == 0 {
		return nil
	}
	return part
}

// payload encodes the batch as the body of a PUBLISH frame.
func (l *publishQueue) payload(b *batch) []byte {
	buf := make([]byte, 0, len(b.items)+len(l.queue)+len(l.contract)+16)
	buf = appendString(buf, 1, l.queue)
	buf = append(buf, b.items...)
	if b.atomic {
		buf = appendVarint(buf, 3, 1)
	}
	return appendString(buf, 4, l.contract)
}

func (c *Client) publishQueueOf(to destination) *publishQueue {
	l, ok := c.publishQueues[to]
	if !ok {
		// A program may publish to ever new queues, so drop the idle ones whenever the map has doubled.
		if len(c.publishQueues) >= 2*c.busyQueues {
			maps.DeleteFunc(c.publishQueues, func(_ destination, l *publishQueue) bool { return l.isIdle() })
			c.busyQueues = len(c.publishQueues)
		}
		l = &publishQueue{destination: to}
		c.publishQueues[to] = l
	}
	return l
}

// isIdle reports whether all publishes to the destination have completed.
func (l *publishQueue) isIdle() bool {
	isPending := func(g *generation) bool { return g != nil && g.count > 0 }
	return !l.listed && !isPending(l.generation) && !slices.ContainsFunc(l.earlier, isPending)
}

func (c *Client) list(l *publishQueue) {
	if !l.listed {
		l.listed = true
		c.listed = append(c.listed, l)
	}
}

// putBack puts a batch in front of all others.
func (c *Client) putBack(l *publishQueue, b *batch) {
	b.open, b.sent = false, false
	l.batches = append([]*batch{b}, l.batches...)
	c.list(l)
}

// resolve completes the batch's receipts and releases its window capacity.
func (c *Client) resolve(b *batch, result func(position int) (Published, error)) {
	messages, bytes := 0, 0
	for position, e := range b.entries {
		if e.gone {
			continue
		}
		e.receipt.published, e.receipt.err = result(position)
		if e.retry != 0 {
			c.retryKeys.settle(e.retry)
		}
		if r := e.receipt; r.err != nil && r.submittedTo != "" {
			c.reportBeforeClose(line{event: "a submitted message has failed", queue: r.submittedTo, why: r.err.Error(), isError: true})
			c.unreported.add(r.err)
		}
		c.tell(e.receipt)
		messages += e.messages
		bytes += e.bytes
	}
	c.window.give(messages, bytes)
}

// tell completes a receipt. Hooks run outside the lock, before waiters are woken. The caller must
// hold Client.mu.
func (c *Client) tell(r *Receipt) {
	r.batch = nil
	if r.generation != nil {
		r.generation.end()
	}
	if r.end == nil {
		close(r.done)
		return
	}
	c.telling.Add(1)
	go func() {
		defer c.telling.Done()
		defer close(r.done)
		r.end(Result{r.published, r.err})
	}()
}

func (c *Client) resolveAll(b *batch, err error) {
	c.resolve(b, func(int) (Published, error) { return Published{}, err })
}

func lostInFlight() error { return &DisconnectedError{MaybeStored: true} }

// keep returns the entries for which may is true, and fails the rest. An atomic batch is kept or
// failed as a whole.
func (c *Client) keep(b *batch, may func(*entry) bool, why func() error) *batch {
	all := true
	for i := range b.entries {
		all = all && may(&b.entries[i])
	}
	if all {
		return b
	}
	keeps := func(_ int, e *entry) bool { return !b.atomic && may(e) }
	if dead := b.part(func(at int, e *entry) bool { return !keeps(at, e) }); dead != nil {
		c.resolveAll(dead, why())
	}
	return b.part(keeps)
}
