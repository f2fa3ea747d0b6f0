// Keeps a handler that replays a stream without a group from losing events. The broker cannot
// redeliver them. So a snoozed event waits in the client, and a failure ends the subscription.

package qwerq

import (
	"fmt"
	"time"
)

// replayFailure is the error that ends a replay. It wraps the handler's error, if there is one.
type replayFailure struct {
	refusal, cause error
}

func (f *replayFailure) Error() string { return f.refusal.Error() }

func (f *replayFailure) Unwrap() []error {
	if f.cause == nil {
		return []error{f.refusal}
	}
	return []error{f.refusal, f.cause}
}

// isFailure reports whether the action is a reject, or a nack that is no snooze.
func (a *leaseAction) isFailure() bool {
	return a != nil && (a.op == opReject || a.op == opNack && !a.snooze)
}

// isWait reports whether the action is a snooze or a release.
func (a *leaseAction) isWait() bool {
	return a != nil && a.op != opAck && !a.isFailure()
}

// isReplay reports whether the messages without a lease must not be dropped.
func (o *consumeOptions) isReplay() bool { return o.isHandler && !o.broadcast && !o.tail }

// recordOutcome keeps the first settlement of an attempt, except that a failure ends a snooze.
func (d *Delivery) recordOutcome(action leaseAction) {
	d.client.mu.Lock()
	defer d.client.mu.Unlock()
	if d.outcome == nil || d.outcome.isWait() && action.isFailure() {
		d.outcome = &action
	}
}

// stopIfFailed ends a replay in which one of the call's messages has failed. cause may be nil.
func (r *run) stopIfFailed(cause error) {
	if !r.deliveries[0].isReplayed {
		return
	}
	s := r.subscription
	s.client.mu.Lock()
	defer s.client.mu.Unlock()
	for _, d := range r.deliveries {
		if d.outcome.isFailure() && s.replayErr == nil {
			const format = "the handler of stream %s failed at offset %d, and has no group to retry it: %s"
			s.replayErr = &replayFailure{Fail(ErrGroupRequired, fmt.Sprintf(format, s.queue, d.Seq, d.outcome.reason)), cause}
			s.client.unsubscribeLocked(s, true)
			s.items = nil
		}
	}
}

// repeatSnoozed waits for the longest snooze among a call's messages, and makes them the next ones.
func (s *Subscription) repeatSnoozed(deliveries []*Delivery) {
	if !deliveries[0].isReplayed {
		return
	}
	var snoozed []*Delivery
	var delayMS uint64
	s.client.mu.Lock()
	for _, d := range deliveries {
		if d.outcome.isWait() {
			snoozed = append(snoozed, d)
			delayMS = max(delayMS, d.outcome.delayMS)
			d.outcome = nil
		}
	}
	s.client.mu.Unlock()
	if len(snoozed) == 0 {
		return
	}

	select {
	case <-time.After(time.Duration(delayMS) * time.Millisecond):
	case <-s.done:
	}

	s.client.mu.Lock()
	isOver := s.over
	if !isOver {
		s.items = append(snoozed, s.items...)
		s.ring()
	}
	s.client.mu.Unlock()
	if isOver {
		why := fmt.Sprintf("offset %d is not handled", snoozed[0].Seq)
		s.client.log.report(line{event: "a replay has stopped during a snooze", queue: s.queue, why: why})
	}
}

// orReplayErr returns the failure that has ended the replay, or else err.
func (s *Subscription) orReplayErr(err error) error {
	s.client.mu.Lock()
	defer s.client.mu.Unlock()
	if s.replayErr != nil {
		return s.replayErr
	}
	return err
}
