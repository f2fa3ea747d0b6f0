// Handles incoming frames, and pending requests after a disconnect. Everything here runs under
// Client.mu.

package qwerq

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"time"
)

// receive handles one frame. After an error, the connection must be closed.
func (s *session) receive(f frame, now time.Time) error {
	s.heardAt, s.unanswered = now, false
	if _, known := opcodeNames[f.op]; !known {
		return nil // a newer broker's
	}
	switch f.op {
	case opMessage:
		return s.onMessage(f, now)
	case opCall:
		return s.onCall(f, now)
	case opRecall:
		return s.onRecall(f)
	case opHeartbeat, opSchemaChanged:
		return nil
	case opGoAway:
		return s.onGoAway(f, now)
	case opError:
		var said wireError
		if err := f.decode(opError, &said); err != nil {
			return err
		}
		if err := said.fromWire(); notLeader(err) != nil && said.Subscription == nil {
			return s.deposeAfterCalls(err, now)
		}
		if f.correlated && said.CallNotStarted && !s.client.closing {
			s.resendCall(f.id, retryAfter(said.fromWire()), now)
			return nil
		}
		if f.correlated {
			return s.onError(f.id, said.fromWire(), now)
		}
		return s.onStatement(&said)
	case opSubscriptionEnded:
		if !f.correlated {
			return s.onEnded(f)
		}
	}
	if !f.correlated {
		return protocolError("%s without a request id", f.op)
	}
	return s.onReply(f, now)
}

// depose records the new leader after a not-leader error. Pending requests have unknown outcomes,
// as after a disconnect.
func (s *session) depose(said error) error {
	s.leader, s.deposed = notLeader(said).Details["leader"], true
	return said
}

// deposeAfterCalls is like depose, but first waits for the answers to open calls if the node has
// announced them, as it does in a planned handover.
func (s *session) deposeAfterCalls(said error, now time.Time) error {
	err := s.depose(said)
	if notLeader(said).Details["answers_calls"] == "" || !s.awaitsCall() {
		return err
	}
	s.draining, s.drainUntil = true, now.Add(lastCallsLimit)
	s.client.ring()
	return nil
}

// awaitsCall reports whether a call has been sent and not answered.
func (s *session) awaitsCall() bool {
	for _, r := range s.sent {
		if r.op == opCall {
			return true
		}
	}
	return false
}

// resendCall sends a call that no handler has seen again: after the pause, or on the next connection.
func (s *session) resendCall(id uint32, pause time.Duration, now time.Time) {
	r := s.forget(id)
	if r == nil {
		return
	}
	s.later = append(s.later, later{now.Add(cmp.Or(pause, overloadedPause)), func() {
		r.renewTimeout()
		s.client.out = append(s.client.out, r)
	}})
	s.client.ring()
}

func (s *session) forget(id uint32) *request {
	r := s.sent[id]
	if r == nil {
		return nil
	}
	delete(s.sent, id)
	s.client.answers++
	s.client.answeredAt = s.heardAt
	if r.kind == kindPublish {
		s.publishing--
		s.publishingBytes -= len(r.batch.items)
	}
	if r.op == opCall {
		s.wokenCallers++
	}
	// Only a shutdown waits for the end of a call.
	if r.op != opCall || s.draining || s.client.closing {
		s.client.ring()
	}
	return r
}

func (s *session) onReply(f frame, now time.Time) error {
	if f.id == s.question {
		return s.onWhoIsThere(f)
	}
	r := s.forget(f.id)
	if r == nil {
		return s.onOrphan(f, now)
	}
	switch r.kind {
	case kindPublish:
		return s.onPublishAck(r, f, now)
	case kindConsume:
		return s.onConsumeAck(r.subscription, f)
	case kindUnsubscribe:
		s.client.unsubscribed(r, nil)
	case kindNote:
		return s.onSettled(r.note, f)
	default:
		r.answer(answer{frame: f, session: s})
	}
	return nil
}

// onOrphan handles a reply to a cancelled request, releasing any fetched messages.
func (s *session) onOrphan(f frame, now time.Time) error {
	if f.op != opFetched {
		return nil
	}
	var fetched wireFetched
	if err := f.decode(opFetched, &fetched); err != nil {
		return err
	}
	for _, d := range fetched.Messages {
		if len(d.LeaseID) > 0 {
			s.client.release(s.hold(d.LeaseID, 0, duration(d.LeaseMS), false, now))
		}
	}
	return nil
}

func (s *session) onPublishAck(r *request, f frame, now time.Time) error {
	var ack wirePublishAck
	err := f.decode(opPublishAck, &ack)
	if err == nil && len(ack.Results) != len(r.batch.entries) {
		err = protocolError("PUBLISH_ACK has %d results for %d messages", len(ack.Results), len(r.batch.entries))
	}
	if err != nil {
		s.client.resolveAll(r.batch, &DisconnectedError{MaybeStored: true})
		return err
	}
	for _, result := range ack.Results {
		if said := result.Error.fromWire(); notLeader(said) != nil {
			s.sent[r.id] = r // no answer at all
			return s.depose(said)
		}
	}
	r.publishQueue.describedIn = s.number
	if ack.ContractUnknown {
		s.logUnknownContract(r.publishQueue.queue)
	}
	pause := time.Duration(0)
	again := func(position int, _ *entry) bool {
		e := ack.Results[position].Error
		refused := e != nil && Code(e.Code) == ErrOverloaded
		return refused && r.batch.refused < overloadedRetriesMax && !r.batch.atomic && !r.batch.entries[position].receipt.unread
	}
	retried := r.batch.part(again)
	if retried == nil {
		s.client.resolve(r.batch, func(position int) (Published, error) { return ack.Results[position].published(&ack) })
		return nil
	}
	var results []*wirePublishResult
	for position, result := range ack.Results {
		if again(position, nil) {
			pause = max(pause, duration(result.Error.RetryAfterMS))
		} else {
			results = append(results, result)
		}
	}
	s.publishLater(r.publishQueue, retried, pause, now)
	if rest := r.batch.part(func(position int, e *entry) bool { return !again(position, e) }); rest != nil {
		s.client.resolve(rest, func(position int) (Published, error) { return results[position].published(&ack) })
	}
	return nil
}

func (s *session) logUnknownContract(queue string) {
	why := "messages are not validated against it; register it with `qwer-q apply`, or regenerate the code with `qwer-q gen`"
	s.client.reportBeforeClose(line{event: "the broker does not know the contract of this program", queue: queue, why: why, once: true})
}

func (s *session) publishLater(l *publishQueue, b *batch, pause time.Duration, now time.Time) {
	if pause <= 0 {
		pause = overloadedPause
	}
	b.refused++
	b.sent = false
	s.laterPublishes(l, b, now.Add(pause))
}

func (s *session) laterPublishes(l *publishQueue, b *batch, due time.Time) {
	s.later = append(s.later, later{due, func() { s.client.putBack(l, b) }})
	s.client.ring()
}

// unsubscribed completes an UNSUBSCRIBE after its reply or a disconnect.
func (c *Client) unsubscribed(r *request, err error) {
	delete(c.subscriptions, r.subscription.number)
	r.subscription.end(nil)
	r.answer(answer{err: err})
}

func (s *session) onConsumeAck(sub *Subscription, f frame) error {
	var ack wireConsumeAck
	if err := f.decode(opConsumeAck, &ack); err != nil {
		return err
	}
	if ack.ContractUnknown {
		s.logUnknownContract(sub.queue)
	}
	sub.notePosition(&ack)
	if ack.Warning != "" {
		go s.client.log.report(brokerWarning(sub.queue, ack.Warning))
	}
	if sub.agreed {
		return nil
	}
	if ack.OnFailure != "" && ack.OnFailure != "dlq" {
		why := "the queue's on_failure is " + ack.OnFailure
		go s.client.log.report(line{event: "failed jobs do not reach the dead letter handler", queue: sub.queue, why: why})
	}
	sub.agreed, sub.group, sub.existed = true, ack.Group, ack.GroupExisted
	sub.opened <- nil
	return nil
}

func (s *session) onSettled(n *note, f frame) error {
	expected := opSettled
	if n.op == opExtendVisibility {
		expected = opExtendVisibilityAck
	}
	var settled wireSettled
	if err := f.decode(expected, &settled); err != nil {
		n.fail(&DisconnectedError{MaybeStored: true})
		return err
	}
	refused := map[uint32]error{}
	for _, lease := range settled.Refused {
		refused[lease.Index] = lease.Error.fromWire()
		if lease.Error == nil {
			refused[lease.Index] = staleLease()
		}
	}
	s.logRefusedResult(n, refused[0])
	for i, waiter := range n.waiters {
		waiter <- refused[uint32(i)]
	}
	return nil
}

// logRefusedResult logs a refused result, because no caller waits for a handler's ack.
func (s *session) logRefusedResult(n *note, err error) {
	if n.result != nil && err != nil {
		s.client.reportBeforeClose(line{event: "the broker refused a result", queue: n.result.queue, why: err.Error(), isError: true})
	}
}

func (s *session) onError(id uint32, said error, now time.Time) error {
	r := s.forget(id)
	if r == nil {
		return nil
	}
	switch r.kind {
	case kindPublish:
		if !isOverloaded(said) || r.batch.refused >= overloadedRetriesMax {
			s.client.resolveAll(r.batch, said)
		} else if b := s.client.wanted(r.batch); b != nil {
			s.publishLater(r.publishQueue, b, retryAfter(said), now)
		}
	case kindConsume:
		s.onConsumeRefused(r.subscription, said, now)
	case kindUnsubscribe:
		if errors.Is(said, ErrUnknownSubscription) {
			said = nil
		}
		s.client.unsubscribed(r, said)
	case kindNote:
		s.logRefusedResult(r.note, said)
		r.note.fail(said)
	default:
		if isOverloaded(said) && !r.mayWait() && r.refused < overloadedRetriesMax {
			r.refused++
			pause := cmp.Or(retryAfter(said), overloadedPause)
			s.later = append(s.later, later{now.Add(pause), func() { s.client.out = append(s.client.out, r) }})
		} else {
			r.answer(answer{err: said})
		}
	}
	return nil
}

// onConsumeRefused fails the subscription, unless it is being restored and the error is retryable.
func (s *session) onConsumeRefused(sub *Subscription, said error, now time.Time) {
	if sub.agreed && IsRetryable(said) && !sub.ending {
		pause := cmp.Or(retryAfter(said), resubscribePause)
		s.later = append(s.later, later{now.Add(pause), func() {
			if s.client.subscriptions[sub.number] == sub && !sub.ending {
				s.client.sendConsume(sub)
			}
		}})
		return
	}
	if !sub.ending {
		delete(s.client.subscriptions, sub.number)
	}
	sub.end(said)
}

// onStatement handles an ERROR without a request ID. It concerns a subscription, a one-way frame,
// or the connection, which the broker then closes.
func (s *session) onStatement(said *wireError) error {
	err := said.fromWire()
	switch {
	case said.Subscription != nil:
		s.endSubscription(*said.Subscription, err)
	case Code(said.Code).protocol():
		return err
	case said.Details["waiting"] != "":
		s.client.reportBeforeClose(brokerWarning(said.Details["queue"], said.Message))
	default:
		go s.client.log.report(line{event: "the broker refused a one-way frame", why: err.Error()})
	}
	return nil
}

func (s *session) onEnded(f frame) error {
	var ended wireSubscriptionEnded
	if err := f.decode(opSubscriptionEnded, &ended); err != nil {
		return err
	}
	s.endSubscription(ended.Subscription, ended.Reason.fromWire())
	return nil
}

func (s *session) endSubscription(number uint32, reason error) {
	s.lose(number)
	if sub := s.client.subscriptions[number]; sub != nil {
		delete(s.client.subscriptions, number)
		sub.end(reason)
		why := cmp.Or(reason, errors.New("no reason given")).Error()
		go s.client.log.report(line{event: "the broker has ended a subscription", queue: sub.queue, why: why})
	}
}

func (s *session) onMessage(f frame, now time.Time) error {
	var deliver wireDeliver
	if err := f.decode(opMessage, &deliver); err != nil {
		return err
	}
	sub := s.client.subscriptions[deliver.Subscription]
	for i, d := range deliver.Messages {
		var l *lease
		if len(d.LeaseID) > 0 {
			l = s.hold(d.LeaseID, deliver.Subscription, duration(d.LeaseMS), true, now)
			l.reportBegun = deliver.ReportBegun
			l.isRetry = d.Attempt > 1
		}
		if sub == nil || sub.over || sub.ending || sub.serve {
			s.client.release(l) // it crossed an UNSUBSCRIBE
			continue
		}
		if l == nil && i == len(deliver.Messages)-1 {
			sub.position = &wireStartAt{Offset: optional(d.Seq + 1)}
		}
		logDelivery(s.client.reportBeforeClose, sub.queue, d)
		sub.add(s.client.newDelivery(sub.queue, d, l))
	}
	if sub != nil {
		// An empty frame tells a batch handler to stop waiting.
		if len(deliver.Messages) == 0 && (sub.isFilling || len(sub.items) > 0) {
			sub.isBlocked = true
		}
		sub.ring()
	}
	s.client.ring() // for the renewals
	return nil
}

func (s *session) onCall(f frame, now time.Time) error {
	incoming := &incomingCall{session: s}
	call := &incoming.wire
	if err := call.decode(f); err != nil {
		return err
	}
	incoming.context.deadline = now.Add(duration(call.TimeoutMS))
	incoming.context.callID = call.CallID
	s.calls++
	sub := s.client.subscriptions[call.Subscription]
	if sub != nil {
		incoming.work = sub.work
	} else {
		incoming.work = s.client.work.share()
	}
	incoming.work.begin()
	// Close stops waiting as soon as nothing runs, and would cut this call off.
	work := s.client.work
	isTooLate := work.stopping.Load() && work.running.Load() == 1
	if sub == nil || sub.over || !sub.serve || isTooLate {
		incoming.answer(s.client, notStarted())
		return nil
	}
	if call.Warning != "" {
		s.client.reportBeforeClose(brokerWarning(sub.queue, call.Warning))
	}
	sub.calls = append(sub.calls, incoming)
	if sub.responder != nil {
		sub.responder.dispatch()
	}
	return nil
}

func (s *session) onGoAway(f frame, now time.Time) error {
	var away wireGoAway
	if err := f.decode(opGoAway, &away); err != nil {
		return err
	}
	go s.client.log.report(line{event: "the broker is going away", why: away.Reason})
	if !s.draining {
		s.draining, s.drainUntil, s.leader = true, now.Add(drainLimit), away.Leader
	}
	s.client.ring()
	return nil
}

// lost handles a disconnect. It requeues the requests that are safe to resend and fails the rest.
func (s *session) lost() {
	c := s.client
	s.suspend()
	sent := slices.SortedFunc(maps.Values(s.sent), func(a, b *request) int { return cmp.Compare(a.end, b.end) })
	var again []*request
	var publishes []*request
	unconfirmed := s.unconfirmed
	for _, r := range sent {
		maybeStored := r.end <= s.written
		switch r.kind {
		case kindPublish:
			b := c.resendable(r.batch, maybeStored)
			if b != nil {
				publishes = append(publishes, &request{publishQueue: r.publishQueue, batch: b})
			}
			unconfirmed = unconfirmed || b == nil || len(b.entries) < len(r.batch.entries)
		case kindUnsubscribe:
			c.unsubscribed(r, nil)
		case kindNote:
			if r.op == opExtendVisibility {
				s.notes = append(s.notes, r.note)
				continue
			}
			r.note.fail(&DisconnectedError{MaybeStored: maybeStored})
			unconfirmed = true
		case kindRequest:
			if !maybeStored || r.repeats {
				again = append(again, r)
				continue
			}
			unconfirmed = true
			switch {
			case r.op != opCall:
				r.answer(answer{err: &DisconnectedError{MaybeStored: true}})
			case s.agreed.cluster:
				r.answer(answer{err: callLost()})
			default:
				r.answer(answer{err: errCallDisconnected})
			}
		}
	}
	for _, l := range s.later {
		l.work()
	}
	for _, r := range slices.Backward(publishes) {
		c.putBack(r.publishQueue, r.batch)
	}
	for _, r := range c.out {
		// Other kinds refer to state that was lost with the connection.
		switch r.kind {
		case kindRequest:
			again = append(again, r)
		case kindUnsubscribe:
			s.writeEach(r.after)
			c.unsubscribed(r, nil)
		}
	}
	c.out = again
	for _, sub := range c.subscriptions {
		sub.disconnected()
	}
	if c.closing && unconfirmed {
		c.unconfirmed = &DisconnectedError{MaybeStored: true}
	}
}

// closed ends the session after a graceful close.
func (s *session) closed() { s.end() }

// end forfeits the connection's leases and fails its unsent settlements.
func (s *session) end() {
	s.stopWriting()
	for l := range s.leases {
		s.strand(l, connectionEnded)
	}
	for _, n := range s.notes {
		n.fail(staleLease())
	}
	s.notes = nil
}

// stopWriting marks the connection as gone, and wakes the goroutines that wait for its next write.
func (s *session) stopWriting() {
	s.over = true
	if s.turn != nil {
		close(s.turn)
		s.turn = nil
	}
}

func sortedNumbers(subscriptions map[uint32]*Subscription) []uint32 {
	return slices.Sorted(maps.Keys(subscriptions))
}
