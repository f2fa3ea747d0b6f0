// Lease tracking, renewal and settlement for one connection. claims.go moves leases to the next.
// Settlements are batched into notes, each of which becomes one frame. All state is guarded by
// Client.mu.

package qwerq

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"
)

const (
	// Maximum leases per frame.
	noteLeasesMax = 4096
	// A lease is due for renewal after 1/renewPart of its length. Sweeps run at the same interval,
	// so renewal happens within a third of the length.
	renewPart = 6
	// The broker's maximum lease length.
	leaseMax = 12 * time.Hour
	// How early the client gives up an expiring lease, so that the broker still receives the
	// reason.
	giveUpEarly = 100 * time.Millisecond
	// Minimum time without renewal before the client assumes that a lease is lost.
	overdueMin = 2 * time.Second
	// The logged reason for a lease that could not be claimed.
	connectionEnded = "its connection has ended"
)

type lease struct {
	session      *session
	id           []byte
	number       uint64 // in the order of delivery
	subscription uint32 // 0: it came by FETCH
	fetch        uint64 // which FETCH; 0: it came by subscription
	detached     bool   // it outlives the connection
	taken        bool   // the program has got the message
	isRetry      bool   // a subscription has received it after a failed attempt
	carried      bool   // it has outlived a connection
	reportBegun  bool   // the broker wants to know at once when it is taken
	awaited      *share // set while shutdown must wait for the settlement
	grantedAt    time.Time
	renewedAt    time.Time
	granted      time.Duration // how long it was at first
	length       time.Duration // how long it is from one renewal to the next
	renew        bool
	held         bool
	queue        string
	message      MessageID
	// The handler call that is processing the message.
	run atomic.Pointer[run]
	// The handler's result, or nil.
	result atomic.Pointer[ackResult]
	// Set when the broker revokes the lease, or it is lost with its connection.
	ended atomic.Bool
	// If not nil, the consumer must wait on this before processing. See nextTurn.
	turn chan struct{}
}

// waits reports whether the message is still in the prefetch buffer.
func (l *lease) waits() bool { return l.subscription != 0 && !l.taken }

func oldestFirst(leases map[*lease]struct{}) []*lease {
	return slices.SortedFunc(maps.Keys(leases), func(a, b *lease) int { return cmp.Compare(a.number, b.number) })
}

// leaseAction is a settlement or renewal. Leases with equal values share a frame.
type leaseAction struct {
	op       opcode
	hasDelay bool
	delayMS  uint64
	lengthMS uint64
	reason   string
	stack    string
	snooze   bool
	waiting  bool       // nobody has taken the messages, so the broker may recall them
	result   *ackResult // compared by pointer, so each result gets its own frame
	// Whether the leases are from an earlier connection, and which subscription a renewal claims
	// them for.
	claims       bool
	subscription uint32
}

type note struct {
	leaseAction
	leases [][]byte
	// One channel per lease, or nil if no confirmation was requested.
	waiters []chan error
}

func (n *note) payload() []byte {
	buf := make([]byte, 0, len(n.leases)*(2+24)+16)
	for _, id := range n.leases {
		buf = appendBytes(buf, 1, id)
	}
	rest := wireSettle{Confirm: n.waiters != nil, Reason: n.reason, VisibilityTimeoutMS: n.lengthMS, Waiting: n.waiting, Snooze: n.snooze, Stack: n.stack}
	if n.hasDelay {
		rest.DelayMS = &n.delayMS
	}
	if n.claims {
		rest.Claim = &n.subscription
	}
	if n.result != nil {
		rest.Result, rest.Contract = &n.result.payload, []byte(n.result.contract)
		if n.result.wrong != nil {
			rest.Reason = reasonOf(n.result.wrong.Error())
		}
	}
	return append(buf, marshal(&rest)...)
}

func (n *note) fail(err error) {
	for _, waiter := range n.waiters {
		waiter <- err
	}
}

func part(length time.Duration) time.Duration { return max(length/renewPart, time.Millisecond) }

// hold starts tracking a newly granted lease.
func (s *session) hold(id []byte, subscription uint32, length time.Duration, renew bool, now time.Time) *lease {
	s.client.lastLease++
	l := &lease{
		session: s, id: id, number: s.client.lastLease, subscription: subscription, grantedAt: now, renewedAt: now,
		granted: length, length: length,
		detached: !renew, renew: renew && length > 0, held: !s.over,
	}
	if !l.held {
		return l
	}
	s.leases[l] = struct{}{}
	if l.renew {
		s.sweepBy(now.Add(part(length)))
	}
	return l
}

func (s *session) sweepBy(due time.Time) {
	if s.sweepDue.IsZero() || due.Before(s.sweepDue) {
		s.sweepDue = due
	}
}

// sweep queues the renewals that are due and gives up leases older than maxLease.
func (s *session) sweep(now time.Time) {
	if s.sweepDue.IsZero() || now.Before(s.sweepDue) {
		return
	}
	s.sweepDue = time.Time{}
	held := len(s.leases)
	for _, l := range oldestFirst(s.leases) {
		switch {
		case !l.renew:
		case now.Sub(l.grantedAt) >= s.client.settings.maxLease:
			s.runOut(l, now)
		default:
			s.renew(l, now)
		}
	}
	if len(s.leases) < held {
		s.client.prune()
	}
}

func (s *session) renew(l *lease, now time.Time) {
	since := now.Sub(l.renewedAt)
	if since > l.length {
		why := "the client could not renew it for %v, longer than its %v timeout: the process was paused or the connection stalled"
		s.logLost(l, fmt.Sprintf(why, since.Round(time.Millisecond), l.length))
		if l.waits() && since > overdueMin {
			// The broker delivers the message again, so this copy would be handled twice.
			s.client.release(l)
			return
		}
	}
	if since >= part(l.length) {
		l.renewedAt = now
		s.write(leaseAction{op: opExtendVisibility, lengthMS: milliseconds(l.length), waiting: l.waits()}, l.id, false)
	}
	s.sweepBy(now.Add(part(l.length)))
}

// runOut lets a lease expire. At expiry it cancels the handler, or releases the message if it is
// still buffered.
func (s *session) runOut(l *lease, now time.Time) {
	if end := l.renewedAt.Add(l.length - min(part(l.length), giveUpEarly)); now.Before(end) {
		s.sweepBy(end)
		return
	}
	l.renew = false
	switch r := l.run.Load(); {
	case r != nil:
		go r.cancel(errLeaseRanOut)
	case l.waits():
		s.client.release(l)
	default:
		s.logLost(l, errLeaseRanOut.Error())
	}
}

// forfeit drops a lease that the broker ended. Its handler may continue until the maximum lease
// time.
func (s *session) forfeit(l *lease, why string) {
	l.afterMaxLease(func(r *run) { r.cancel(errLeaseRanOut) })
	if l.taken {
		s.logLost(l, why)
	}
	s.drop(l)
}

// strand forfeits a lease that ends with its connection. Its handler either never starts, or
// becomes an orphan.
func (s *session) strand(l *lease, why string) {
	l.ended.Store(true)
	s.client.addOrphan(l)
	s.forfeit(l, why)
}

// afterMaxLease schedules act for the maximum lease time, unless the lease's handler returns first.
func (l *lease) afterMaxLease(act func(*run)) {
	if r := l.run.Load(); r != nil && !r.decided.Load() {
		left := l.session.client.settings.maxLease - time.Since(l.grantedAt)
		r.unlessReturned(max(left, left+l.length), func() { act(r) }) // The sum may overflow.
	}
}

func (s *session) logLost(l *lease, why string) {
	go s.client.log.report(line{event: "a lease is lost", queue: l.queue, id: l.message, why: why})
}

func (c *Client) prune() {
	for _, s := range c.subscriptions {
		s.prune()
	}
}

// write queues a settlement or renewal, batching it with equal ones.
func (s *session) write(action leaseAction, id []byte, confirm bool) chan error {
	n := s.noteFor(action, confirm)
	n.leases = append(n.leases, id)
	s.noted++
	if !confirm {
		return nil
	}
	waiter := make(chan error, 1)
	n.waiters = append(n.waiters, waiter)
	return waiter
}

// writeEach queues settlements without confirmation.
func (s *session) writeEach(settlements []settlement) {
	for _, each := range settlements {
		s.write(each.leaseAction, each.lease, false)
	}
}

// noteFor returns the note to append to. A confirmation also confirms all earlier settlements, so
// it may join only the last note.
func (s *session) noteFor(action leaseAction, confirm bool) *note {
	first := 0
	if confirm {
		first = max(len(s.notes)-1, 0)
	}
	for _, n := range s.notes[first:] {
		if n.leaseAction == action && (n.waiters != nil) == confirm && len(n.leases) < noteLeasesMax {
			return n
		}
	}
	n := &note{leaseAction: action}
	if confirm {
		n.waiters = []chan error{}
	}
	s.notes = append(s.notes, n)
	return n
}

// partWith drops a closing subscription's leases and returns their settlements. Buffered messages
// are released. If taken is true, messages in progress are nacked.
func (s *session) partWith(subscription uint32, taken bool) (said []settlement) {
	for l := range s.leases {
		if l.subscription != subscription || l.taken && !taken {
			continue
		}
		action := leaseAction{op: opRelease}
		if l.taken {
			action = s.nackUnsettled(l)
		}
		s.client.stopAwaiting(l)
		s.drop(l)
		said = append(said, settlement{action, l.id})
	}
	return said
}

// named returns the leases with the given IDs, oldest first.
func (s *session) named(ids [][]byte) []*lease {
	wanted := make(map[string]bool, len(ids))
	for _, id := range ids {
		wanted[string(id)] = true
	}
	named := make(map[*lease]struct{}, len(ids))
	for l := range s.leases {
		if wanted[string(l.id)] {
			named[l] = struct{}{}
		}
	}
	return oldestFirst(named)
}

// settled drops leases that the application settled by ID.
func (s *session) settled(ids [][]byte) {
	for _, l := range s.named(ids) {
		s.client.stopAwaiting(l)
		s.drop(l)
	}
}

// lose forfeits all of a subscription's leases.
func (s *session) lose(subscription uint32) {
	for l := range s.leases {
		if l.subscription == subscription {
			s.forfeit(l, "its subscription has ended")
		}
	}
}

func (s *session) drop(l *lease) {
	l.held = false
	delete(s.leases, l)
	delete(s.reports, l)
}

// take records that the application has received the message. The caller must hold Client.mu.
func (c *Client) take(l *lease, work *share) {
	if !l.detached {
		l.taken, l.awaited = true, work
		work.begin()
	}
	if l.reportBegun {
		l.session.write(leaseAction{op: opExtendVisibility, lengthMS: milliseconds(l.length)}, l.id, false)
		c.ring()
	}
}

// stopAwaiting stops a graceful shutdown from waiting for the message. The caller must hold
// Client.mu.
func (c *Client) stopAwaiting(l *lease) {
	if l.awaited != nil {
		l.awaited.end()
		l.awaited = nil
	}
}

// settle drops a lease and queues its settlement for the next write.
func (c *Client) settle(l *lease, action leaseAction, confirm bool) (chan error, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stopAwaiting(l)
	if !l.held {
		return nil, staleLease()
	}
	// Send the last progress report before the settlement, so that tests can observe it.
	l.session.sendReport(l)
	l.session.drop(l)
	// Always confirm a result, so that a refusal can be logged.
	waiter := l.session.write(action, l.id, confirm || action.result != nil)
	c.ring()
	return waiter, nil
}

// abandon stops renewing the lease of a garbage-collected delivery. During shutdown, giveBack
// handles it instead.
func (c *Client) abandon(l *lease) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stopAwaiting(l)
	if l.held && !c.work.stopping.Load() {
		l.session.drop(l)
		l.session.logLost(l, "the program has dropped the message without settling it")
	}
}

func (c *Client) extend(ctx context.Context, l *lease, length time.Duration) error {
	c.mu.Lock()
	if !l.held {
		c.mu.Unlock()
		return staleLease()
	}
	// The broker treats zero as the original length.
	l.length, l.renewedAt = min(length, leaseMax), time.Now()
	if length <= 0 {
		l.length = l.granted
	}
	waiter := l.session.write(leaseAction{op: opExtendVisibility, lengthMS: milliseconds(length)}, l.id, true)
	l.session.sweepBy(l.renewedAt.Add(part(length)))
	c.ring()
	c.mu.Unlock()
	return await(ctx, waiter)
}

func await(ctx context.Context, waiter chan error) error {
	select {
	case err := <-waiter:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}
