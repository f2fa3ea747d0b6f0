// Handles RECALL, with which the broker reclaims prefetched messages or revokes leases. Everything
// here runs under Client.mu.

package qwerq

import (
	"errors"
	"slices"
)

// claimRefused is the reason in the RECALL for a refused claim.
const claimRefused = "the lease ended while the client was disconnected"

func (s *session) onRecall(f frame) error {
	var recall wireRecall
	if err := f.decode(opRecall, &recall); err != nil {
		return err
	}
	named := s.named(recall.LeaseIDs)
	if recall.Ended != "" {
		s.endLeases(named, recall.Ended, recall.Cancel)
	} else {
		for _, l := range named {
			if l.waits() {
				s.client.release(l)
			}
		}
	}
	s.client.prune()
	return nil
}

// endLeases forgets leases that the broker has ended. With cancel it also cancels each of their
// handlers that has no other lease.
func (s *session) endLeases(leases []*lease, why string, cancel bool) {
	for _, l := range leases {
		// A handler stores its run and then reads this. So either it leaves the message out, or its
		// run is found below.
		l.ended.Store(true)
		if l.carried {
			// Its handler may have started after the disconnect.
			s.client.addOrphan(l)
		}
		s.client.stopAwaiting(l)
		s.drop(l)
	}
	for _, l := range leases {
		if r := l.run.Load(); cancel && r != nil && !r.holdsLease() && !r.isSpared(why) {
			go r.cancel(errors.New(why))
		} else {
			s.forfeit(l, why)
		}
	}
	s.client.ring() // for a session that drains
}

// holdsLease reports whether the handler has a message that can still be settled.
func (r *run) holdsLease() bool {
	return slices.ContainsFunc(r.deliveries, func(d *Delivery) bool { return d.lease != nil && d.lease.held })
}

// isSpared reports whether the handler continues although its lease ended for the reason why.
// Nothing would run a last attempt again, so it finishes even if its claim is refused.
func (r *run) isSpared(why string) bool {
	return why == claimRefused && slices.ContainsFunc(r.deliveries, (*Delivery).IsLastAttempt)
}

// isEnded reports whether the broker has taken the message back. It needs no lock.
func (d *Delivery) isEnded() bool { return d.lease != nil && d.lease.ended.Load() }
