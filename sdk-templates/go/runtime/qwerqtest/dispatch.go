// Chooses the next messages for the consumers of a Broker. Every function here needs the broker's lock.

package qwerqtest

import (
	"iter"
	"slices"
)

const (
	defaultPrefetch = 32
	defaultPriority = 4
)

// dispatch delivers as many messages as the consumers have room for.
func (b *Broker) dispatch() {
	d := b.drain
	isDraining := d != nil && !d.isIdle
	for _, c := range b.consumers {
		if c.serves || !isDraining && !slices.Contains(b.forwarded, c.queue) {
			continue
		}
		var batch []*stored
		for c.held+len(batch) < c.capacity {
			// A key run counts as one delivery of the drain.
			s := b.nextInRun(c)
			if s == nil {
				s = b.nextReady(c.queue, c.group)
				if s == nil || isDraining && !b.isLimitedRetry(s) && !d.admits(s) {
					break
				}
			}
			if c.keyRuns && s.OrderingKey != "" {
				c.joinRun(s, c.held+len(batch))
			}
			s.state = inFlight
			batch = append(batch, s)
		}
		b.lease(c, batch)
	}
	if isDraining {
		b.startBatches()
		b.endIfIdle(d)
	}
}

// isLimitedRetry reports whether a message waits for one of a limited number of retries, which
// cannot be part of endless work.
func (b *Broker) isLimitedRetry(s *stored) bool {
	return s.last.Settlement == Nacked && b.options.get(s.Queue, "", "on_failure") != "retry-forever"
}

// nextReady returns the group's first deliverable message of the highest priority, or nil.
func (b *Broker) nextReady(queue, group string) (best *stored) {
	blockedKeys := map[string]bool{}
	for _, s := range b.unsettled(queue, group) {
		if s.OrderingKey != "" {
			if blockedKeys[s.OrderingKey] {
				continue
			}
			blockedKeys[s.OrderingKey] = true
		}
		if s.state == waiting && (best == nil || s.priority() > best.priority()) && !b.isPaused(s, group) {
			best = s
		}
	}
	return best
}

// unsettled returns the due messages that the group has not settled. Status and fan-in follow a
// queue's first group, and each other group gets copies.
func (b *Broker) unsettled(queue, group string) (messages []*stored) {
	if b.firstGroups[queue] == "" {
		b.firstGroups[queue] = group
	}
	isFirst := b.firstGroups[queue] == group
	for _, s := range b.stored {
		if s.Queue != queue || s.state == delayed || s.state == removed || s.failure == partsFailed {
			continue
		}
		if !isFirst {
			s = s.copyFor(group)
		}
		if s.state != finished && s.state != deadLetter {
			messages = append(messages, s)
		}
	}
	return messages
}

func (s *stored) copyFor(group string) *stored {
	if at := slices.IndexFunc(s.copies, func(c *stored) bool { return c.group == group }); at >= 0 {
		return s.copies[at]
	}
	s.copies = append(s.copies, &stored{
		Published: s.Published, id: s.id, seq: s.seq, publishedAt: s.publishedAt, state: waiting,
		attempt: 1, ended: s.ended, drops: s.drops, group: group,
	})
	return s.copies[len(s.copies)-1]
}

// withCopies yields the state of each message in each group.
func (b *Broker) withCopies() iter.Seq[*stored] {
	return func(yield func(*stored) bool) {
		for _, original := range b.stored {
			for _, s := range append([]*stored{original}, original.copies...) {
				if !yield(s) {
					return
				}
			}
		}
	}
}

func (s *stored) priority() int {
	if s.Priority == nil {
		return defaultPriority
	}
	return *s.Priority
}
