// An orphan is a handler call that was running when its connection ended. The broker may deliver
// its message again. That copy, and other messages with its ordering key, stay buffered until the
// orphan has returned, or has ignored its cancellation for too long.

package qwerq

import "time"

// overlapWaitMin is the least time for which a cancelled orphan with a timeout blocks messages.
const overlapWaitMin = 30 * time.Second

// exclusion identifies a message or an ordering key within a consumer group.
type exclusion struct {
	queue, group string
	orderingKey  string
	// Set only if there is no ordering key.
	seq uint64
	id  MessageID
}

func (s *Subscription) exclusionOf(d *Delivery) exclusion {
	if d.OrderingKey != "" {
		return exclusion{queue: s.queue, group: s.group, orderingKey: d.OrderingKey}
	}
	return exclusion{queue: s.queue, group: s.group, seq: d.Seq, id: d.ID}
}

// addOrphan records the lease's handler, if it is running. The caller must hold Client.mu.
func (c *Client) addOrphan(l *lease) {
	// run.finish writes watch and then reads isOrphan, so at least one side notices the other.
	r := l.run.Load()
	if r == nil || r.isOrphan.Swap(true) || r.watch.Load() == returned {
		return
	}
	for _, d := range r.deliveries {
		excluded := r.subscription.exclusionOf(d)
		r.excludes = append(r.excludes, excluded)
		c.excluded[excluded]++
	}
}

// removeOrphan unblocks the messages that waited for r. The caller must not hold Client.mu.
func (c *Client) removeOrphan(r *run) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, excluded := range r.excludes {
		if c.excluded[excluded]--; c.excluded[excluded] == 0 {
			delete(c.excluded, excluded)
		}
	}
	r.excludes = nil
	if r.giveUp != nil {
		r.giveUp.Stop()
	}
	for _, s := range c.subscriptions {
		s.ring()
	}
}

// limitOrphanWait bounds the time for which a cancelled handler blocks messages, since it may never
// return. The caller must not hold Client.mu.
func (r *run) limitOrphanWait() {
	if !r.isOrphan.Load() {
		return
	}
	c := r.subscription.client
	wait := c.settings.maxLease
	if timeout := r.subscription.options.timeout; timeout > 0 {
		wait = max(timeout, overlapWaitMin)
	}

	timer := time.AfterFunc(wait, func() { c.removeOrphan(r) })
	c.mu.Lock()
	defer c.mu.Unlock()
	if r.excludes == nil {
		timer.Stop()
	}
	r.giveUp = timer
}

// mayStart reports whether no orphan blocks a buffered message. Plain loops are never blocked,
// because they could deadlock. The caller must hold Client.mu.
func (s *Subscription) mayStart(d *Delivery) bool {
	excluded := s.client.excluded
	return len(excluded) == 0 || !s.options.isHandler || excluded[s.exclusionOf(d)] == 0
}

// startable counts the buffered messages that may start. The caller must hold Client.mu.
func (s *Subscription) startable() (count int) {
	if len(s.client.excluded) == 0 {
		return len(s.items)
	}
	for _, d := range s.items {
		if s.mayStart(d) {
			count++
		}
	}
	return count
}
