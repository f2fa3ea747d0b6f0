// Carries leases across a reconnect, so that running jobs survive a broker restart or a failover.
//
// While the client is offline, the lost session keeps the leases of messages in progress and queues
// their settlements. The next session takes them over and claims them. The broker refuses a claim
// with RECALL. Everything here runs under Client.mu.

package qwerq

import (
	"cmp"
	"math"
	"slices"
	"time"
)

// Limits on the settlements that are repeated after a reconnect.
const (
	recentLeasesMax = 4096
	recentBytesMax  = 1 << 20
	recentAgeMax    = 30 * time.Second
)

// offlineWait is how long into an outage confirmed settlements and extensions wait for a connection.
const offlineWait = 10 * time.Second

// fetchClaim stands for the subscription in the claim of a fetched message.
const fetchClaim = math.MaxUint32

// leaseHolder returns the session that tracks the client's leases, or nil.
func (c *Client) leaseHolder() *session { return cmp.Or(c.session, c.suspended) }

// suspend ends the session after a disconnect, but keeps the leases and settlements that the next
// session can claim.
func (s *session) suspend() {
	s.stopWriting()
	s.client.suspended, s.client.suspendedAt = s, time.Now()
	s.recent.trim(time.Now())
	// Claims replace the automatic renewals.
	s.notes = slices.DeleteFunc(s.notes, func(n *note) bool { return n.op == opExtendVisibility && n.waiters == nil })

	for _, l := range oldestFirst(s.leases) {
		switch {
		case l.waits():
			s.client.release(l)
		case l.renew:
			s.carry(l)
		default:
			s.strand(l, connectionEnded)
		}
	}
}

// carry keeps a lease while offline. No sweep runs then, so a timer enforces the maximum lease time.
func (s *session) carry(l *lease) {
	c := s.client
	l.carried = true
	c.addOrphan(l)
	l.afterMaxLease(func(r *run) {
		c.mu.Lock()
		isOffline := c.suspended == s
		c.mu.Unlock()
		if isOffline {
			r.cancel(errLeaseRanOut)
		}
	})
}

// hasUnsentSettlements reports whether a suspended session has settlements that Close must send.
// Releases do not count, because unclaimed leases end in the same way.
func (c *Client) hasUnsentSettlements() bool {
	matters := func(n *note) bool { return n.op != opExtendVisibility && n.op != opRelease }
	return c.suspended != nil && slices.ContainsFunc(c.suspended.notes, matters)
}

// failOverdueWaiters fails the pending confirmations once an outage has lasted for offlineWait.
// Their notes stay queued for the next session.
func (c *Client) failOverdueWaiters() {
	if c.suspended == nil || time.Since(c.suspendedAt) < offlineWait {
		return
	}
	for _, n := range c.suspended.notes {
		n.fail(staleLease())
		for i := range n.waiters {
			n.waiters[i] = make(chan error, 1) // Each channel takes only one result.
		}
	}
}

// dropClaims gives up the leases and settlements of the suspended session, if any. This does not
// fail Close, because no message is lost.
func (c *Client) dropClaims() {
	if c.hasUnsentSettlements() {
		const why = "their connection has ended, so their messages may be delivered again"
		c.reportBeforeClose(line{event: "the last settlements were not sent", why: why})
	}
	if c.suspended != nil {
		c.suspended.end()
		c.suspended = nil
	}
}

// resume takes over from the suspended session, if any. Its frames must precede every CONSUME, so
// that the claimed leases count toward their subscriptions' limits.
func (s *session) resume(now time.Time) {
	c := s.client
	old := c.suspended
	if old == nil {
		return
	}
	c.suspended = nil

	s.recent, old.recent = old.recent, recentSettlements{}
	claim := marshal(&wireSettle{Claim: new(uint32)})
	for _, sent := range s.recent.frames {
		s.put(sent.op, 0, slices.Concat(sent.payload, claim))
		s.unconfirmed = true
	}

	var extends []*note
	for _, n := range old.notes {
		if n.op == opExtendVisibility {
			extends = append(extends, n)
		} else {
			n.claims = true
			s.sendNote(n)
		}
	}
	old.notes = nil

	s.leases, old.leases = old.leases, s.leases
	s.reports, old.reports = old.reports, s.reports
	for _, l := range oldestFirst(s.leases) {
		l.session, l.renewedAt = s, now
		action := leaseAction{op: opExtendVisibility, lengthMS: milliseconds(l.length), claims: true, subscription: cmp.Or(l.subscription, fetchClaim)}
		s.write(action, l.id, false)
		s.sweepBy(now.Add(part(l.length)))
	}
	s.notes = append(s.notes, extends...)
	s.sendNotes()
}

// recentSettlements holds the latest settlement frames, which the broker may not have committed.
type recentSettlements struct {
	frames        []sentSettlement // oldest first
	leases, bytes int
}

type sentSettlement struct {
	op      opcode
	payload []byte // without `confirm` and `claim`
	leases  int
	sentAt  time.Time
}

// add records a note that was sent as payload.
func (r *recentSettlements) add(n note, payload []byte) {
	if n.op == opExtendVisibility || len(n.leases) == 0 {
		return
	}
	if n.claims || n.waiters != nil {
		n.claims, n.waiters = false, nil
		payload = n.payload()
	}

	now := time.Now()
	r.frames = append(r.frames, sentSettlement{n.op, payload, len(n.leases), now})
	r.leases += len(n.leases)
	r.bytes += len(payload)
	r.trim(now)
}

// trim drops the oldest frames until all limits hold.
func (r *recentSettlements) trim(now time.Time) {
	for len(r.frames) > 0 {
		oldest := r.frames[0]
		if r.leases <= recentLeasesMax && r.bytes <= recentBytesMax && now.Sub(oldest.sentAt) <= recentAgeMax {
			return
		}
		r.leases -= oldest.leases
		r.bytes -= len(oldest.payload)
		r.frames[0] = sentSettlement{}
		r.frames = r.frames[1:]
	}
}
