package qwerqtest

import (
	"cmp"
	"maps"
	"slices"
	"strings"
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

// maxDeliveries is a broker's default number of attempts.
const maxDeliveries = 30

const partsMax = 100_000

// partsFailed is the failure of a message that requires the success of its parts.
const partsFailed = "parts-failed"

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

	drops      bool     // whether its queue drops failed messages
	failure    string   // why it has failed permanently, as the reason of a dead letter
	isReported bool     // whether a drain has returned that failure
	reportedTo []string // the groups whose dead letter handlers have a copy
	run        *keyRun  // while it is in flight in one
	isIsolated bool     // whether it has failed in a key run, and so shares no other one
	// Its state in each group other than the queue's first. Only these have a group.
	copies []*stored
	group  string
}

// makeDue ends a delay or snooze. The message fails if it requires the success of parts that lack
// it.
func (s *stored) makeDue() {
	s.state = waiting
	if s.requireSuccess && s.message().Parts.Acknowledged < *s.Parts {
		s.settled(Handled{Settlement: Rejected, Reason: "not all parts succeeded"}, true)
		s.failure = partsFailed
	}
}

// Forward delivers messages published to the given queues, including those already waiting, as
// [Broker.Drain] does. A message gets up to 30 attempts without backoff, and a snoozed message is
// redelivered only after [Broker.MakeDue]. Status, results and fan-in work for forwarded
// messages.
func (b *Broker) Forward(queues ...string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.forwarded = append(b.forwarded, queues...)
	b.forward()
}

// forward hands out the messages that wait and have a consumer. The caller must hold the lock.
func (b *Broker) forward() {
	b.reportDeadLetters()
	b.dispatch()
}

// lease delivers stored messages in one frame. The caller must hold the lock.
func (b *Broker) lease(to *consumer, batch []*stored) {
	messages := make([]Message, len(batch))
	payloads := make([][]byte, len(batch))
	for i, s := range batch {
		messages[i], payloads[i] = s.message(), s.Payload
		messages[i].LastAttempt = b.options.isLastAttempt(to.queue, to.group, s.attempt)
	}
	for i, holder := range b.hand(to, messages, payloads) {
		holder.stored, holder.consumer, holder.isLast = batch[i], to, messages[i].LastAttempt
		holder.awaitsBatch = to.batchSize > 0
		batch[i].holder, batch[i].state = holder, inFlight
	}
	to.held += len(batch)
}

func (s *stored) message() Message {
	m := Message{
		Headers: s.Headers, OrderingKey: s.OrderingKey, Attempt: s.attempt, PublishedAt: s.publishedAt, Lane: s.Lane, Priority: s.Priority,
		DelayKey: s.DelayKey, id: s.id, run: s.run,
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
func (s *stored) settled(handled Handled, isLastAttempt bool) {
	s.holder, s.last = nil, handled
	switch {
	case handled.Settlement == Acked:
		s.state = finished
	case handled.Settlement == Snoozed:
		s.state = snoozed
	case handled.Settlement == Released:
		s.state = waiting
	case handled.Settlement == Rejected:
		s.fail("rejected")
	case isLastAttempt:
		s.fail("max-deliveries")
	default:
		s.state, s.attempt = waiting, s.attempt+1
	}
	if after := s.partOf; after != nil && after.state == delayed && (s.state == finished || s.state == deadLetter) {
		after.ended[*s.PartIndex] = after.ended[*s.PartIndex] || s.failure == ""
		if len(after.ended) == *after.Parts {
			after.makeDue()
		}
	}
}

func (s *stored) fail(reason string) {
	s.state, s.failure = deadLetter, reason
	if s.drops {
		s.state = finished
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
		holdsKey := (*stored).isUnstarted
		if b.options.get(p.Queue, "", "unique_until") == "finished" {
			holdsKey = (*stored).isUnfinished
		}
		return b.newest(p.Queue, func(s *stored) bool { return s.UniqueKey == p.UniqueKey && holdsKey(s) })
	}
	if s := b.holderOf(p.Queue, p.DelayKey, ""); s != nil && s.Parts != nil && p.Parts != nil && *s.Parts == *p.Parts && s.PartsGroup == p.PartsGroup {
		return s
	}
	return nil
}

// isUnstarted reports whether the message is delayed, or waits for its first attempt.
func (s *stored) isUnstarted() bool {
	return s.state == delayed || s.state == waiting && s.attempt == 1
}

// isUnfinished reports whether any group has yet to settle the message.
func (s *stored) isUnfinished() bool {
	hasEnded := s.state == finished || s.state == deadLetter || s.state == removed
	return !hasEnded || slices.ContainsFunc(s.copies, (*stored).isUnfinished)
}

// savepoint returns a function that restores the messages and keys as they are now, so that a refused
// atomic publish stores nothing. The caller must hold the lock.
func (b *Broker) savepoint() (rollBack func()) {
	messages, recorded, idempotency := b.stored, b.recorded, maps.Clone(b.idempotency)
	states := make([]string, len(messages))
	for i, s := range messages {
		states[i] = s.state
	}
	return func() {
		b.stored, b.recorded, b.idempotency = messages, recorded, idempotency
		for i, s := range messages {
			s.state = states[i]
		}
	}
}

// store stores a PublishItem and returns its PublishResult. The caller must hold the lock.
func (b *Broker) store(queue string, item fields) []byte {
	if refused := brokenRules(queue, item.bytes(1)); refused != nil {
		return refused
	}
	s := &stored{
		Published: publishedOf(queue, item), id: item.bytes(8), seq: uint64(len(b.stored)), publishedAt: time.Now(), state: waiting, attempt: 1,
		ended: map[int]bool{}, requireSuccess: parse(item.bytes(15)).number(4) != 0, drops: b.options.get(queue, "", "on_failure") == "drop",
	}
	isLater := s.Delay > 0 || item.number(6) > uint64(time.Now().UnixMilli())
	if !item.has(5) && !item.has(6) {
		isLater = b.options.number(queue, "", "delay_ms") > 0
	}
	if wrong := contradiction(s, item); wrong != "" {
		return bytes(nil, 5, refusal(codeInvalidArgument, "invalid-argument", wrong))
	}

	key := [2]string{queue, s.IdempotencyKey}
	if first := b.idempotency[key]; first != nil {
		b.recorded = append(b.recorded, s.Published)
		return flag(first.receipt(), 4, true)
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
	if isLater && (s.Parts == nil || *s.Parts > 0) {
		s.state = delayed
	}
	b.stored = append(b.stored, s)
	b.recorded = append(b.recorded, s.Published)
	if s.IdempotencyKey != "" {
		b.idempotency[key] = s
	}
	return flag(flag(s.receipt(), 7, replaced), 8, s.PartIndex != nil && s.partOf == nil)
}

// contradiction describes the options that no broker accepts together, or returns "".
func contradiction(s *stored, item fields) string {
	switch {
	case item.has(13) && (s.DelayKey == "" || s.Parts != nil):
		return "MaxDelay needs a delay key, and cannot be combined with parts"
	case s.UniqueKey != "" && (s.DelayKey != "" || s.PartIndex != nil):
		return "a unique key cannot be combined with a delay key or parts"
	case s.Parts != nil && (s.DelayKey == "" || s.Delay == 0 && !item.has(6) || *s.Parts > partsMax):
		return "a message waits for at most 100,000 parts, and needs a delay key and a deadline"
	}
	return ""
}

func (s *stored) receipt() []byte { return present(bytes(nil, 1, s.id), 2, s.seq) }

// publishersKey returns an idempotency key, or "" for a retry key that the client has added.
func publishersKey(key string) string {
	if strings.HasPrefix(key, "\x01") {
		return ""
	}
	return key
}

func publishedOf(queue string, item fields) Published {
	p := Published{
		Queue: queue, Payload: item.bytes(1), Headers: map[string]string{}, OrderingKey: item.text(3), IdempotencyKey: publishersKey(item.text(4)),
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
	waits, state, outcome := m.number(4) != 0, s.state, "dead-lettered"
	if s.state == waiting && s.attempt > 1 {
		state = "retrying"
	}
	if s.drops {
		outcome = "dropped"
	}
	status := number(text(text(nil, 1, state), 3, m.text(3)), 4, uint64(s.attempt))
	switch {
	case s.state == removed && waits:
		c.refuse(request, codeMessageNotFound, "message-not-found", "the test's queue "+m.text(1)+" has no such message")
		return
	case s.failure != "" && waits:
		failed := refusal(codeMessageFailed, "message-failed", "the message became a dead letter: "+s.last.Reason)
		for name, value := range map[string]string{"outcome": outcome, "reason": s.failure, "error": s.last.Reason} {
			failed = bytes(failed, 4, text(text(nil, 1, name), 2, value))
		}
		c.send(opError, request, failed)
		return
	case s.failure != "" && s.drops:
		status = text(status, 2, outcome)
	case s.failure != "":
		status = text(text(status, 2, outcome), 10, s.failure)
	case s.state == finished:
		if status = text(status, 2, "acknowledged"); s.last.result != nil {
			status = bytes(status, 7, s.last.Result())
		}
	case s.state == inFlight && s.holder.progress != nil:
		status = text(present(status, 5, uint64(s.holder.progress.Percent)), 6, s.holder.progress.Text)
	}
	c.send(opMessageStatusResponse, request, number(text(status, 9, s.last.Reason), 12, uint64(max(s.publishedAt.UnixMilli(), 0))))
}
