// Subscriptions to messages and calls. A subscription is restored after a reconnect. Its prefetched
// messages are discarded and redelivered; claims.go keeps those in progress.

package qwerq

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"
	"sync"
	"sync/atomic"
)

// After subscribing and after a redelivery, this many messages wait for earlier settlements to be
// written. One of them may have crashed the previous process.
const suspects = 32

// Subscription receives messages from one queue, and is restored after a reconnect. It is safe for
// concurrent use.
type Subscription struct {
	client  *Client
	number  uint32
	queue   string
	options *consumeOptions
	serve   bool
	// Signalled on arrival and on close. A receiver that leaves items behind signals it again.
	arrived chan struct{}
	opened  chan error
	// Closed when unsubscribing starts.
	leaving chan struct{}
	// Closed when nothing will arrive any more.
	done chan struct{}
	// The number of cancelled handlers still running, and a signal for when one returns.
	abandoned atomic.Int64
	returned  chan struct{}
	// The subscription's share of the work that shutdown waits for.
	work *share
	// Held while waiting for a slot of a shared limit, so that subscriptions take turns.
	inLine sync.Mutex
	// Handlers only. share is nil without a shared limit.
	share *limitShare
	slots *slotWaits
	// Concurrent handlers without a group only.
	runningKeys runningKeys

	// Guarded by the client's lock.
	items      []*Delivery
	suspects   int
	calls      []*incomingCall
	responder  *responder // nil until calls are served
	agreed     bool       // the broker has said CONSUME_ACK once
	group      string
	existed    bool
	ending     bool
	over       bool
	err        error
	replayErr  *replayFailure
	position   *wireStartAt // where a reader without a group resumes
	takenCount uint32       // by a reader without leases, since its last CREDIT
	takenBytes uint64
	credit     *wireCredit // latest SetPrefetch limits
	// Batch handlers only: whether a batch has taken messages and waits for more, and whether the
	// broker's backlog waits for messages that no handler has yet.
	isFilling, isBlocked bool
}

// Subscribe opens a subscription to the queue, which several goroutines can share. The caller must
// close it.
func (c *Client) Subscribe(ctx context.Context, queue string, options ...ConsumeOption) (*Subscription, error) {
	return c.subscribe(ctx, queue, newConsumeOptions(options), false)
}

func (c *Client) subscribe(ctx context.Context, queue string, options *consumeOptions, serve bool) (*Subscription, error) {
	s := &Subscription{
		client: c, queue: queue, options: options, serve: serve, arrived: make(chan struct{}, 1), opened: make(chan error, 1),
		leaving: make(chan struct{}), done: make(chan struct{}), returned: make(chan struct{}, 1), suspects: suspects, work: c.work.share(),
	}
	if err := cmp.Or(options.invalid, checkTexts(s.toWire()), options.checkGroup(queue), options.checkBroadcast(), options.limit.check(), options.checkWeight()); err != nil {
		return nil, err
	}
	if options.isHandler {
		s.joinLimit()
		s.warnAboutIgnoredOptions()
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
		if err := s.checkMode(); err != nil {
			s.quit()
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

// checkMode refuses options that do not suit the queue's mode, which the broker's answer reveals.
func (s *Subscription) checkMode() error {
	s.client.mu.Lock()
	defer s.client.mu.Unlock()
	o := s.options
	switch {
	case s.serve || o.deadLetters || o.tail:
	case s.group == "" && o.isHandler && o.start == nil && !o.broadcast:
		return Fail(ErrGroupRequired, "queue "+s.queue+" is a stream, so its handler needs qwerq.Group to get retries, "+
			"qwerq.From to replay, or qwerq.Broadcast to get only new events")
	case s.group != "" && o.broadcast && !s.client.isUnderTest: // A test broker has no streams.
		return Fail(ErrInvalidArgument, "queue "+s.queue+" is not a stream, so it cannot broadcast; remove qwerq.Broadcast")
	}
	return nil
}

// Consume returns an iterator over a queue's messages, each of which the caller must settle. If ctx
// is done, the subscription fails or the client gives up reconnecting, the iterator yields the error
// once and stops. After [Client.Close], it stops without an error.
//
// Leaving the loop closes the subscription. Messages already yielded can still be settled, and
// prefetched ones are released without using up an attempt.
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

// loop runs one iteration of a Consume loop. If the body breaks out, shutdown does not wait for its
// message.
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

// Queue returns the queue's name.
func (s *Subscription) Queue() string { return s.queue }

// Group returns the consumer group that the subscription joined, or "" if it has none.
func (s *Subscription) Group() string {
	s.client.mu.Lock()
	defer s.client.mu.Unlock()
	return s.group
}

// GroupExisted reports whether the group already existed, in which case [From] was ignored.
func (s *Subscription) GroupExisted() bool {
	s.client.mu.Lock()
	defer s.client.mu.Unlock()
	return s.existed
}

// Next waits for the next delivery, even across reconnects. It returns [ErrEnded] if the
// subscription was closed, ctx.Err() if ctx is done, or the error that terminated the subscription.
func (s *Subscription) Next(ctx context.Context) (*Delivery, error) {
	for {
		d, err := s.awaitNext(ctx)
		if err != nil {
			return nil, err
		}
		if d.awaitTurn(ctx); !d.isEnded() {
			return d, nil
		}
		_ = d.Release() // Shutdown must not wait for a skipped message.
	}
}

// add buffers a delivery in priority order, without overtaking one that has the same ordering key.
// The caller must hold Client.mu.
func (s *Subscription) add(d *Delivery) {
	at := len(s.items)
	for ; d.lease != nil && at > 0; at-- {
		if before := s.items[at-1]; before.Priority >= d.Priority || d.OrderingKey != "" && before.OrderingKey == d.OrderingKey {
			break
		}
	}
	s.items = slices.Insert(s.items, at, d)
}

// takeNext takes the next delivery that may start and whose lease has not ended. The caller must
// hold Client.mu.
func (s *Subscription) takeNext() (*Delivery, bool) {
	for {
		at := slices.IndexFunc(s.items, s.mayStart)
		if at < 0 {
			return nil, false
		}
		d := s.items[at]
		s.removeItem(at)
		if d.lease == nil {
			// An event that was snoozed has already earned its credit.
			if !d.isReplayed {
				d.isReplayed = s.options.isReplay()
				s.taken(d)
			}
			return d, true
		}
		if d.lease.held {
			if d.Attempt > 1 {
				s.suspects = suspects
			}
			s.isFilling = s.options.inBatches
			s.client.take(d.lease, s.work)
			d.lease.turn = d.lease.session.nextTurn(s.suspects > 0 || d.lease.reportBegun)
			s.suspects = max(s.suspects-1, 0)
			return d, true
		}
	}
}

// removeItem removes a buffered message, which is usually the first. The caller must hold Client.mu.
func (s *Subscription) removeItem(at int) {
	copy(s.items[1:], s.items[:at])
	s.items[0] = nil
	s.items = s.items[1:]
}

// awaitNext blocks until takeNext returns a delivery.
func (s *Subscription) awaitNext(ctx context.Context) (*Delivery, error) {
	for {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		s.client.mu.Lock()
		item, ok := s.takeNext()
		more, over, err := len(s.items) > 0, s.over, s.err
		if !ok && over {
			s.err = nil // report the error only once
		}
		s.client.mu.Unlock()
		if ok && more || over {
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

// taken replenishes the credit of a reader without leases once it has consumed half its prefetch.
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

// SetPrefetch changes the [Prefetch] and [PrefetchBytes] limits. A limit of zero messages pauses
// delivery. It returns [ErrEnded] if the subscription is closed.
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

// Close closes the subscription and gives up its leases. Unsettled messages that Next has returned
// use up an attempt, so settle them first or use [Subscription.Drain].
func (s *Subscription) Close(ctx context.Context) error {
	return await(ctx, s.client.unsubscribe(s, false))
}

// Drain closes the subscription, but messages that Next has returned stay leased until they are
// settled.
func (s *Subscription) Drain(ctx context.Context) error {
	return await(ctx, s.client.unsubscribe(s, true))
}

// leave is Drain without waiting.
func (s *Subscription) leave() { s.client.unsubscribe(s, true) }

// finish is leave at the end of a loop or a worker. The program may end next, so it waits until the
// last settlements are written.
func (s *Subscription) finish() {
	s.leave()
	s.client.awaitWrite()
}

func (s *Subscription) ring() { ring(s.arrived) }

// prune removes buffered messages whose leases have ended. The caller must hold Client.mu.
func (s *Subscription) prune() {
	s.items = slices.DeleteFunc(s.items, func(d *Delivery) bool { return d.lease != nil && !d.lease.held })
}

// end marks the subscription as finished and wakes its waiters. The caller must hold Client.mu.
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

// abandon ends the subscription and reroutes its buffered calls to other responders. The caller
// must hold Client.mu.
func (s *Subscription) abandon() {
	s.end(nil)
	s.rerouteCalls()
}

// quit is leave for a subscription that nobody takes calls from any more.
func (s *Subscription) quit() {
	s.client.mu.Lock()
	defer s.client.mu.Unlock()
	s.client.unsubscribeLocked(s, true)
	s.abandon()
}

// rerouteCalls gives the buffered calls to other responders. The caller must hold Client.mu.
func (s *Subscription) rerouteCalls() {
	for _, call := range s.calls {
		call.answer(s.client, notStarted())
	}
	s.calls = nil
}

// disconnected discards buffered calls and leased messages.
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
		VisibilityTimeoutMS: milliseconds(o.visibility), StartAt: o.start.toWire(), Reads: o.reads, Adaptive: o.adaptive,
		Contract: o.contract.fingerprint, Descriptors: o.contract.descriptors, Worker: o.worker,
	}
	switch {
	case s.serve:
		consume.Role = roleServe
		consume.LimitsHandlers = true
	case o.tail && !o.deadLetters:
		consume.Role = roleTail
	case o.deadLetters:
		consume.Role = roleDeadLetters
		consume.FollowsControls = true
	default:
		consume.FollowsControls = true
		consume.ReturnsResults = o.returnsResults
	}
	if o.inBatches {
		consume.BatchSize = uint32(min(o.batchSize, prefetchMax))
		consume.KeyRuns = o.keyRuns
	}
	if o.limit != nil {
		consume.SharedLimitID = o.limit.id
		consume.Weight = uint32(o.weight)
		if !o.inBatches {
			consume.SharedLimit = uint32(o.limit.size)
		}
	}
	// A reader without a group resumes from its own position after a reconnect. A tail always
	// starts at the end.
	if s.position != nil && !o.tail && o.group == "" {
		consume.StartAt = s.position
	}
	return consume
}

const (
	roleServe       = 1
	roleTail        = 2
	roleDeadLetters = 3
)

// sendConsume queues the subscription's CONSUME request. The caller must hold Client.mu.
func (c *Client) sendConsume(s *Subscription) {
	consume := s.toWire()
	consume.Claims = consume.FollowsControls
	consume.Resumes = consume.Claims && s.agreed
	r := &request{id: c.nextRequest(), op: opConsume, kind: kindConsume, payload: marshal(consume), subscription: s}
	c.out = append(c.out, r)
	if s.credit != nil {
		c.postLocked(opCredit, marshal(s.credit))
	}
	c.ring()
}

// unsubscribe queues an UNSUBSCRIBE and returns a channel for its result. With keepTaken, messages
// in progress stay leased.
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
		if c.suspended != nil {
			c.suspended.writeEach(c.suspended.partWith(s.number, !keepTaken))
		}
		delete(c.subscriptions, s.number)
		s.end(nil)
		ended <- nil
		return ended
	}
	if !s.serve {
		// Only responders keep running until the broker confirms the UNSUBSCRIBE.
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

// release releases a message that the application has not received. The caller must hold Client.mu.
func (c *Client) release(l *lease) {
	if l != nil && l.held {
		l.session.drop(l)
		l.session.write(leaseAction{op: opRelease}, l.id, false)
		c.ring()
	}
}
