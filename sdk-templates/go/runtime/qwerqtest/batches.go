// Serves the batch handlers of a Broker. Every function here needs the broker's lock.

package qwerqtest

// keyRun is the consecutive messages of one ordering key that a batch handler holds.
type keyRun struct {
	lengthMax int
	members   []*stored
	outcomes  map[*stored]outcome
	// The sequence number of its newest delivery, or nil.
	lastSeq *uint64
}

// outcome is a settlement that waits for the rest of its run.
type outcome struct {
	handled Handled
	isLast  bool
}

// isOpen reports whether the run takes another message. A settlement shows that its batch has
// started.
func (r *keyRun) isOpen() bool {
	return r != nil && len(r.outcomes) == 0 && len(r.members) < r.lengthMax
}

// settle records an outcome. After the last one, it applies them all in the order of the run. Behind
// a message that will be redelivered, the others are released instead. Only the first failure uses
// up an attempt.
func (r *keyRun) settle(s *stored, own outcome) {
	r.outcomes[s] = own
	if len(r.outcomes) < len(r.members) {
		return
	}

	isReturning, hasFailure := false, false
	for _, member := range r.members {
		own := r.outcomes[member]
		isFailure := own.handled.Settlement == Nacked || own.handled.Settlement == Lost
		if isReturning || isFailure && hasFailure {
			own.handled = Handled{Settlement: Released}
		}
		member.settled(own.handled, own.isLast)
		member.run = nil
		member.isIsolated = member.isIsolated || isFailure
		isReturning = isReturning || member.state == waiting || member.state == snoozed
		hasFailure = hasFailure || isFailure
	}
}

// joinRun appends s to the open run of its key, or begins one that ends with the consumer's next
// batch. held is the number of messages that precede it.
func (c *consumer) joinRun(s *stored, held int) {
	if !c.runs[s.OrderingKey].isOpen() {
		run := &keyRun{lengthMax: c.batchSize - held%c.batchSize, outcomes: map[*stored]outcome{}}
		if s.isIsolated {
			run.lengthMax = 1
		}
		c.runs[s.OrderingKey] = run
	}
	s.run = c.runs[s.OrderingKey]
	s.run.members = append(s.run.members, s)
}

// nextInRun returns a message that may follow one of the consumer's open runs, or nil.
func (b *Broker) nextInRun(c *consumer) *stored {
	if len(c.runs) == 0 {
		return nil
	}
	blockedKeys := map[string]bool{}
	for _, s := range b.unsettled(c.queue, c.group) {
		if s.state == inFlight || blockedKeys[s.OrderingKey] || !c.runs[s.OrderingKey].isOpen() {
			continue
		}
		if s.state == waiting && !s.isIsolated && !b.isPaused(s, c.group) {
			return s
		}
		blockedKeys[s.OrderingKey] = true
	}
	return nil
}

// startBatches ends the wait of partial batches once no other handler can add to them.
func (b *Broker) startBatches() {
	for _, holder := range b.given {
		if holder.stored != nil && !holder.awaitsBatch {
			return
		}
	}
	for _, holder := range b.given {
		holder.awaitsBatch = false
	}
	for _, c := range b.consumers {
		if c.held > 0 {
			c.connection.send(opMessage, 0, number(nil, 1, c.subscription))
		}
	}
}
