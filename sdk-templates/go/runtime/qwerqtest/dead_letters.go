// Dead letter handlers. Each consumes a hidden queue with copies of its group's dead letters. Every
// function here needs the broker's lock.

package qwerqtest

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"time"
)

const roleDeadLetters = 3

func reportQueue(queue, group string) string { return queue + ":" + group + ":dead-letters" }

// addDeadLetterHandler registers a handler, and returns the name of its hidden queue.
func (b *Broker) addDeadLetterHandler(queue, group string) string {
	if handler := [2]string{queue, group}; !slices.Contains(b.deadLetterHandlers, handler) {
		b.deadLetterHandlers = append(b.deadLetterHandlers, handler)
	}
	return reportQueue(queue, group)
}

// reportDeadLetters copies new dead letters to their handlers' queues, which are forwarded whenever
// their sources are.
func (b *Broker) reportDeadLetters() {
	for _, handler := range b.deadLetterHandlers {
		queue, group := handler[0], handler[1]
		if reports := reportQueue(queue, group); slices.Contains(b.forwarded, queue) && !slices.Contains(b.forwarded, reports) {
			b.forwarded = append(b.forwarded, reports)
		}

		for _, s := range slices.Collect(b.withCopies()) {
			isOfGroup := cmp.Or(s.group, b.firstGroups[queue], group) == group || s.failure == partsFailed
			if s.Queue == queue && s.state == deadLetter && isOfGroup && !slices.Contains(s.reportedTo, group) {
				s.reportedTo = append(s.reportedTo, group)
				b.stored = append(b.stored, s.report(group))
			}
		}
	}
}

// report returns the copy of a dead letter that the group's handler receives.
func (s *stored) report(group string) *stored {
	headers := map[string]string{
		"qwerq-reason": s.failure, "qwerq-error": s.last.Reason, "qwerq-attempts": strconv.Itoa(int(s.attempt)),
		"qwerq-group": group, "qwerq-source-queue": s.Queue, "qwerq-failed-at": time.Now().UTC().Format(time.RFC3339),
	}
	maps.Copy(headers, s.Headers)
	published := Published{Queue: reportQueue(s.Queue, group), Payload: s.Payload, Headers: headers, Lane: s.Lane, Priority: s.Priority}
	return &stored{Published: published, id: s.id, publishedAt: s.publishedAt, state: waiting, attempt: 1}
}
