package qwerqtest

import (
	"cmp"
	"slices"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
)

// Message states, as reported by MESSAGE_STATUS.
const (
	delayed    = "delayed"
	waiting    = "waiting"
	inFlight   = "in-flight"
	snoozed    = "snoozed"
	finished   = "finished"
	deadLetter = "dead-letter"
	removed    = "unknown" // replaced or cancelled
)

// maxDeliveries is how many attempts a forwarded message gets, as on a broker.
const maxDeliveries = 5

// stored is a published message, and what has become of it. Guarded by the broker's lock.
type stored struct {
	Published
	id          []byte
	seq         uint64
	publishedAt time.Time
	state       string
	attempt     uint32
	holder      *given  // while it is in flight
	last        Handled // the last attempt that has ended
	// The message that waits for this part; nil: none.
	partOf *stored
	// Whether each finished part was acknowledged, by index.
	ended          map[int]bool
	requireSuccess bool
}

// isUnmet reports whether the message requires all of its parts to succeed, and one has failed.
func (s *stored) isUnmet() bool { return s.requireSuccess && s.message().Parts.Failed > 0 }

// Forward delivers messages published to the given queues, including those already waiting, to each
// queue's first consumer. A message gets up to 5 attempts without backoff, and a snoozed message is
// never redelivered. Status, results and fan-in work for forwarded messages.
func (b *Broker) Forward(queues ...string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.forwarded = append(b.forwarded, queues...)
	b.forward()
}

// forward hands out the messages that wait and have a consumer. The caller must hold the lock.
func (b *Broker) forward() {
	for _, queue := range b.forwarded {
		to := b.find(queue, "", false)
		if to == nil {
			continue
		}
		var all []*stored
		var messages []Message
		var payloads [][]byte
		for _, s := range b.stored {
			if s.Queue == queue && s.state == waiting {
				all, messages, payloads = append(all, s), append(messages, s.message()), append(payloads, s.Payload)
			}
		}
		for i, holder := range b.hand(to, messages, payloads) {
			holder.stored, all[i].holder, all[i].state = all[i], holder, inFlight
		}
	}
}

func (s *stored) message() Message {
	m := Message{
		Headers: s.Headers, OrderingKey: s.OrderingKey, Attempt: s.attempt, PublishedAt: s.publishedAt, Lane: s.Lane, Priority: s.Priority,
		DelayKey: s.DelayKey, id: s.id,
	}
	if s.Parts != nil {
		m.Parts = &PartCounts{Missing: *s.Parts - len(s.ended)}
		for _, acknowledged := range s.ended {
			if acknowledged {
				m.Parts.Acknowledged++
			} else {
				m.Parts.Failed++
			}
		}
	}
	return m
}

// settled records the outcome of an attempt. The last part of a set makes its follow-up message
// due.
func (s *stored) settled(handled Handled) {
	s.holder, s.last = nil, handled
	switch {
	case handled.Settlement == Acked:
		s.state = finished
	case handled.Settlement == Snoozed:
		s.state = snoozed
	case handled.Settlement == Released:
		s.state = waiting
	case handled.Settlement == Rejected || s.attempt >= maxDeliveries:
		s.state = deadLetter
	default:
		s.state, s.attempt = waiting, s.attempt+1
	}
	if after := s.partOf; after != nil && after.state == delayed && (s.state == finished || s.state == deadLetter) {
		after.ended[*s.PartIndex] = after.ended[*s.PartIndex] || s.state == finished
		if len(after.ended) == *after.Parts {
			after.state = waiting
			if after.isUnmet() {
				after.settled(Handled{Settlement: Rejected, Reason: "not all parts succeeded"})
			}
		}
	}
}

// newest returns the queue's last matching message, or nil. The caller must hold the lock.
func (b *Broker) newest(queue string, is func(*stored) bool) *stored {
	for _, s := range slices.Backward(b.stored) {
		if s.Queue == queue && is(s) {
			return s
		}
	}
	return nil
}

// holderOf returns the delayed message with the given delay key or ID, or nil. The caller must hold
// the lock.
func (b *Broker) holderOf(queue, delayKey, id string) *stored {
	if delayKey == "" && id == "" {
		return nil
	}
	return b.newest(queue, func(s *stored) bool {
		return s.state == delayed && (delayKey != "" && s.DelayKey == delayKey || string(s.id) == id)
	})
}

// remove removes a delayed message and reports whether it existed. The caller must hold the lock.
func (b *Broker) remove(queue, delayKey, id string) bool {
	s := b.holderOf(queue, delayKey, id)
	if s != nil {
		s.state = removed
	}
	return s != nil
}

// original is the message that makes a publish a duplicate: by its unique key, or because it waits
// for the same parts. The caller must hold the lock.
func (b *Broker) original(p *Published) *stored {
	if p.UniqueKey != "" {
		return b.newest(p.Queue, func(s *stored) bool { return s.UniqueKey == p.UniqueKey && s.state == waiting && s.attempt == 1 })
	}
	if s := b.holderOf(p.Queue, p.DelayKey, ""); s != nil && s.Parts != nil && p.Parts != nil && *s.Parts == *p.Parts && s.PartsGroup == p.PartsGroup {
		return s
	}
	return nil
}

// store stores a PublishItem and returns its PublishResult. The caller must hold the lock.
func (b *Broker) store(queue string, item fields) []byte {
	if refused := brokenRules(queue, item.bytes(1)); refused != nil {
		return refused
	}
	s := &stored{
		Published: publishedOf(queue, item), id: item.bytes(8), seq: uint64(len(b.stored)), publishedAt: time.Now(), state: waiting, attempt: 1,
		ended: map[int]bool{}, requireSuccess: parse(item.bytes(15)).number(4) != 0,
	}
	if first := b.original(&s.Published); first != nil {
		return flag(first.receipt(), 4, true)
	}
	if s.PartIndex != nil {
		part := parse(item.bytes(16))
		after := b.holderOf(cmp.Or(part.text(1), queue), part.text(2), "")
		switch waits := after != nil && after.Parts != nil && (part.text(4) == "" || part.text(4) == string(after.id)); {
		case waits && *s.PartIndex >= *after.Parts:
			return bytes(nil, 5, refusal(codeInvalidArgument, "invalid-argument", "the set has no such part; count the parts from 0"))
		case waits:
			s.partOf = after
		case part.text(4) == "":
			return bytes(nil, 5, refusal(codeMessageNotFound, "message-not-found", "no message waits for this part; publish that one first"))
		}
	}
	if len(s.id) == 0 {
		s.id = messageID(s.seq + 1)
	}
	replaced := b.remove(queue, s.DelayKey, "")
	if isLater := s.Delay > 0 || item.number(6) > uint64(time.Now().UnixMilli()); isLater && (s.Parts == nil || *s.Parts > 0) {
		s.state = delayed
	}
	b.stored = append(b.stored, s)
	return flag(flag(s.receipt(), 7, replaced), 8, s.PartIndex != nil && s.partOf == nil)
}

func (s *stored) receipt() []byte { return present(bytes(nil, 1, s.id), 2, s.seq) }

func publishedOf(queue string, item fields) Published {
	p := Published{
		Queue: queue, Payload: item.bytes(1), Headers: map[string]string{}, OrderingKey: item.text(3), IdempotencyKey: item.text(4),
		Delay: time.Duration(item.number(5)) * time.Millisecond, Lane: item.text(9), DelayKey: item.text(11),
		MaxDelay: time.Duration(item.number(13)) * time.Millisecond, UniqueKey: item.text(14), PartsGroup: parse(item.bytes(15)).text(2),
	}
	ifSet := func(field protowire.Number, value uint64) *int {
		if _, ok := item[field]; !ok {
			return nil
		}
		n := int(value)
		return &n
	}
	p.Priority, p.Parts, p.PartIndex = ifSet(10, item.number(10)), ifSet(15, parse(item.bytes(15)).number(1)), ifSet(16, parse(item.bytes(16)).number(3))
	for _, header := range item.all(2) {
		header := parse(header)
		p.Headers[header.text(1)] = header.text(2)
	}
	return p
}

// onStatus answers MESSAGE_STATUS. The caller must hold the lock.
func (c *connection) onStatus(request uint32, m fields) {
	s := cmp.Or(c.broker.newest(m.text(1), func(s *stored) bool { return string(s.id) == m.text(2) }), &stored{state: removed})
	waits, reason := m.number(4) != 0, "max-deliveries"
	if s.isUnmet() {
		reason = "parts-failed"
	} else if s.last.Settlement == Rejected {
		reason = "rejected"
	}
	status := number(text(text(nil, 1, s.state), 3, m.text(3)), 4, uint64(s.attempt))
	switch {
	case s.state == removed && waits:
		c.refuse(request, codeMessageNotFound, "message-not-found", "the test's queue "+m.text(1)+" has no such message")
		return
	case s.state == deadLetter && waits:
		failed := refusal(codeMessageFailed, "message-failed", "the message became a dead letter: "+s.last.Reason)
		for name, value := range map[string]string{"outcome": "dead-lettered", "reason": reason, "error": s.last.Reason} {
			failed = bytes(failed, 4, text(text(nil, 1, name), 2, value))
		}
		c.send(opError, request, failed)
		return
	case s.state == deadLetter:
		status = text(text(status, 2, "dead-lettered"), 10, reason)
	case s.state == finished:
		if status = text(status, 2, "acknowledged"); s.last.result != nil {
			status = bytes(status, 7, s.last.Result())
		}
	case s.state == inFlight && s.holder.progress != nil:
		status = text(present(status, 5, uint64(s.holder.progress.Percent)), 6, s.holder.progress.Text)
	}
	c.send(opMessageStatusResponse, request, number(text(status, 9, s.last.Reason), 12, uint64(max(s.publishedAt.UnixMilli(), 0))))
}
