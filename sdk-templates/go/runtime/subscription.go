// A subscription yields deliveries, or calls, as they come. It is opened again after every reconnect; its leases are not: what nobody has
// taken yet vanishes with the connection, and comes again.

package qwerq

import (
	"context"
	"errors"
	"iter"
	"slices"
	"sync/atomic"
)

// So many messages wait for the settlements before them to be written, at the start of a subscription and from a redelivered message on. One of them
// may be what ended the program the last time.
const suspects = 32

// Subscription is an open subscription of one queue. It may be used by several goroutines.
type Subscription struct {
	client  *Client
	number  uint32
	queue   string
	options *consumeOptions
	serve   bool
	// Rings when something arrived or it ended; whoever takes from it and leaves something rings on.
	arrived chan struct{}
	opened  chan error
	// Closed when it is to end.
	leaving chan struct{}
	// Closed when nothing will arrive any more.
	done chan struct{}
	// Cancelled handlers that still run, and what rings when one has returned.
	abandoned atomic.Int64
	returned  chan struct{}
	// What a stop waits for of its messages, calls and handlers.
	work *share

	// Guarded by the client's lock.
	items      []*Delivery
	suspects   int
	calls      []*incomingCall
	agreed     bool // the broker has said CONSUME_ACK once
	group      string
	existed    bool
	ending     bool
	over       bool
	err        error
	position   *uint64 // the one after the last that arrived, for readers that keep their own
	takenCount uint32  // by a reader without leases, since its last CREDIT
	takenBytes uint64
	credit     *wireCredit // what SetPrefetch said last
}

// Subscribe opens a subscription of a queue. Close it.
func (c *Client) Subscribe(ctx context.Context, queue string, options ...ConsumeOption) (*Subscription, error) {
	return c.subscribe(ctx, queue, newConsumeOptions(options), false)
}

func (c *Client) subscribe(ctx context.Context, queue string, options *consumeOptions, serve bool) (*Subscription, error) {
	s := &Subscription{
		client: c, queue: queue, options: options, serve: serve, arrived: make(chan struct{}, 1), opened: make(chan error, 1),
		leaving: make(chan struct{}), done: make(chan struct{}), returned: make(chan struct{}, 1), suspects: suspects, work: c.work.share(),
	}
	if err := checkTexts(s.toWire()); err != nil {
		return nil, err
	}
	c.mu.Lock()
	if c.work.stopping.Load() {
		c.mu.Unlock()
		return nil, ErrClosed
	}
	c.lastSubscription++
	s.number = c.lastSubscription
	c.subscriptions[s.number] = s
	if c.session != nil {
		c.sendConsume(s)
	}
	c.mu.Unlock()
	select {
	case err := <-s.opened:
		if err != nil {
			return nil, err
		}
		return s, nil
	case <-ctx.Done():
		c.mu.Lock()
		defer c.mu.Unlock()
		c.unsubscribeLocked(s, false)
		s.abandon()
		return nil, ctx.Err()
	}
}

// Consume yields the deliveries of a queue until ctx ends, the loop is left or the subscription ends: with the error that ended it, once.
// Settle each. Leaving the loop ends the subscription; what was handed out may still be settled, the rest goes back uncounted.
func (c *Client) Consume(ctx context.Context, queue string, options ...ConsumeOption) iter.Seq2[*Delivery, error] {
	return func(yield func(*Delivery, error) bool) {
		s, err := c.Subscribe(ctx, queue, options...)
		if err != nil {
			yield(nil, err)
			return
		}
		defer s.finish()
		for {
			d, err := s.Next(ctx)
			if errors.Is(err, ErrEnded) || !s.loop(d, func() bool { return yield(d, err) }) || err != nil {
				return
			}
		}
	}
}

// loop runs the body of a loop over deliveries. A stop does not wait for a message that the loop was left with.
func (s *Subscription) loop(d *Delivery, body func() bool) (goesOn bool) {
	defer func() {
		if !goesOn && d != nil && d.lease != nil {
			s.client.mu.Lock()
			defer s.client.mu.Unlock()
			s.client.stopAwaiting(d.lease)
		}
	}()
	return body()
}

// Queue is the queue's name.
func (s *Subscription) Queue() string { return s.queue }

// Group is the group that it consumes in, as the broker says; empty for a reader without one.
func (s *Subscription) Group() string {
	s.client.mu.Lock()
	defer s.client.mu.Unlock()
	return s.group
}

// GroupExisted reports that the group was there before, so that From was ignored.
func (s *Subscription) GroupExisted() bool {
	s.client.mu.Lock()
	defer s.client.mu.Unlock()
	return s.existed
}

// Next waits for the next delivery. ErrEnded says that the subscription was closed; another error ended it, or is that of ctx. A lost
// connection is not an end.
func (s *Subscription) Next(ctx context.Context) (*Delivery, error) {
	for {
		d, err := next(ctx, s, s.takeNext)
		if err != nil {
			return nil, err
		}
		if d.awaitTurn(ctx); !d.isEnded() {
			return d, nil
		}
	}
}

// add lets a leased message pass those of a lower priority, but none with its ordering key. Under the client's lock.
func (s *Subscription) add(d *Delivery) {
	at := len(s.items)
	for ; d.lease != nil && at > 0; at-- {
		if before := s.items[at-1]; before.Priority >= d.Priority || d.OrderingKey != "" && before.OrderingKey == d.OrderingKey {
			break
		}
	}
	s.items = slices.Insert(s.items, at, d)
}

// takeNext takes the next delivery that is here and whose lease has not ended. Under the client's lock.
func (s *Subscription) takeNext() (*Delivery, bool) {
	for len(s.items) > 0 {
		d := s.items[0]
		s.items[0] = nil
		s.items = s.items[1:]
		if d.lease == nil {
			s.taken(d)
			return d, true
		}
		if d.lease.held {
			if d.Attempt > 1 {
				s.suspects = suspects
			}
			s.client.take(d.lease, s.work)
			d.lease.turn = d.lease.session.nextTurn(s.suspects > 0 || d.lease.reportBegun)
			s.suspects = max(s.suspects-1, 0)
			return d, true
		}
	}
	return nil, false
}

// next waits until take gives something; take is called under the client's lock.
func next[T any](ctx context.Context, s *Subscription, take func() (*T, bool)) (*T, error) {
	for {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		s.client.mu.Lock()
		item, ok := take()
		more, over, err := len(s.items)+len(s.calls) > 0, s.over, s.err
		if !ok && over {
			s.err = nil // an error is told once
		}
		s.client.mu.Unlock()
		if more || over {
			s.ring()
		}
		switch {
		case ok:
			return item, nil
		case over && err != nil:
			return nil, err
		case over:
			return nil, ErrEnded
		}
		select {
		case <-s.arrived:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// taken grants a reader without leases as much as it has taken, in halves of the prefetch.
func (s *Subscription) taken(d *Delivery) {
	s.takenCount++
	s.takenBytes += uint64(len(d.Payload))
	messages, bytes := s.options.prefetch, s.options.bytes
	if messages == 0 {
		messages = prefetchDefault
	}
	if bytes == 0 {
		bytes = prefetchBytesDefault
	}
	if s.over || s.ending || s.takenCount < (messages+1)/2 && s.takenBytes < (bytes+1)/2 {
		return
	}
	s.client.postLocked(opCredit, marshal(&wireCredit{Subscription: s.number, Prefetch: messages, PrefetchBytes: bytes}))
	s.takenCount, s.takenBytes = 0, 0
}

// SetPrefetch changes how much the subscription may hold; 0 messages pause it.
func (s *Subscription) SetPrefetch(messages uint32, bytes uint64) error {
	s.client.mu.Lock()
	defer s.client.mu.Unlock()
	if s.over {
		return ErrEnded
	}
	s.credit = &wireCredit{Subscription: s.number, Prefetch: messages, PrefetchBytes: bytes}
	s.client.postLocked(opCredit, marshal(s.credit))
	return nil
}

// Close ends the subscription, and with it all leases that came by it. A message that Next has given and that is not settled costs an
// attempt: settle it first, or use Drain.
func (s *Subscription) Close(ctx context.Context) error {
	return await(ctx, s.client.unsubscribe(s, false))
}

// Drain ends the subscription, but what was handed out keeps its leases until it is settled.
func (s *Subscription) Drain(ctx context.Context) error {
	return await(ctx, s.client.unsubscribe(s, true))
}

// leave is Drain without waiting.
func (s *Subscription) leave() { s.client.unsubscribe(s, true) }

// finish is leave at the end of a loop or a worker. The program may end next, so it waits until the last settlements are written.
func (s *Subscription) finish() {
	s.leave()
	s.client.awaitWrite()
}

func (s *Subscription) ring() { ring(s.arrived) }

// prune frees the messages that have gone back before anybody took them. Under the client's lock.
func (s *Subscription) prune() {
	s.items = slices.DeleteFunc(s.items, func(d *Delivery) bool { return d.lease != nil && !d.lease.held })
}

// end: nothing will arrive any more. Under the client's lock.
func (s *Subscription) end(err error) {
	if !s.over {
		s.over, s.err = true, err
		close(s.done)
	}
	if !s.agreed {
		s.agreed = true
		if err == nil {
			err = ErrClosed
		}
		s.opened <- err
	}
	s.ring()
}

// abandon: nobody takes anything from it any more. Calls that no handler has begun go to another responder. Under the client's lock.
func (s *Subscription) abandon() {
	s.end(nil)
	for _, call := range s.calls {
		call.answer(s.client, notStarted())
	}
	s.calls = nil
}

// disconnected: the leases are gone, and with them what nobody has taken.
func (s *Subscription) disconnected() {
	for _, call := range s.calls {
		call.forget(s.client)
	}
	s.calls = nil
	kept := s.items[:0]
	for _, d := range s.items {
		if d.lease == nil {
			kept = append(kept, d)
		}
	}
	clear(s.items[len(kept):])
	s.items = kept
	s.takenCount, s.takenBytes = 0, 0
}

func (s *Subscription) toWire() *wireConsume {
	o := s.options
	consume := &wireConsume{
		Subscription: s.number, Queue: s.queue, Group: o.group, Prefetch: o.prefetch, PrefetchBytes: o.bytes, Concurrency: o.concurrency,
		VisibilityTimeoutMS: milliseconds(o.visibility), StartAt: o.start.toWire(), Contract: o.contract, Reads: o.reads, Adaptive: o.adaptive,
	}
	switch {
	case s.serve:
		consume.Role = roleServe
	case o.tail:
		consume.Role = roleTail
	default:
		consume.FollowsControls = true
		consume.ReturnsResults = o.returnsResults
	}
	// A reader that keeps its own position goes on there after a reconnect.
	if s.position != nil && (o.tail || o.group == "") {
		consume.StartAt = &wireStartAt{Offset: s.position}
	}
	return consume
}

const (
	roleServe = 1
	roleTail  = 2
)

// sendConsume asks for the subscription on the connection that is there. Under the client's lock.
func (c *Client) sendConsume(s *Subscription) {
	c.out = append(c.out, &request{id: c.nextRequest(), op: opConsume, kind: kindConsume, payload: marshal(s.toWire()), subscription: s})
	if s.credit != nil {
		c.postLocked(opCredit, marshal(s.credit))
	}
	c.ring()
}

// unsubscribe says goodbye; the channel tells when the broker has heard it. With keepTaken the program may still settle what it has taken.
func (c *Client) unsubscribe(s *Subscription, keepTaken bool) chan error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.unsubscribeLocked(s, keepTaken)
}

func (c *Client) unsubscribeLocked(s *Subscription, keepTaken bool) chan error {
	ended := make(chan error, 1)
	if c.subscriptions[s.number] != s || s.ending {
		ended <- nil
		return ended
	}
	s.ending = true
	close(s.leaving)
	s.items = nil
	if c.session == nil {
		delete(c.subscriptions, s.number)
		s.end(nil)
		ended <- nil
		return ended
	}
	if !s.serve {
		// A responder goes on until the broker has heard that it leaves.
		s.end(nil)
	}
	message := wireUnsubscribe{Subscription: s.number, KeepLeases: true}
	c.out = append(c.out, &request{
		id: c.nextRequest(), op: opUnsubscribe, kind: kindUnsubscribe, payload: marshal(&message), subscription: s,
		done: func(a answer) { ended <- a.err }, after: c.session.partWith(s.number, !keepTaken),
	})
	c.ring()
	return ended
}

// release gives a lease back that nobody has looked at. Under the client's lock.
func (c *Client) release(l *lease) {
	if l != nil && l.held {
		l.session.drop(l)
		l.session.write(say{op: opRelease}, l.id, false)
		c.ring()
	}
}
