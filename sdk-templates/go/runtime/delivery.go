// Delivered messages and the methods that settle them. Lease tracking is in lease.go.

package qwerq

import (
	"context"
	"runtime"
	"time"
)

// Delivery is a message leased to this consumer. Settle it by calling Ack, Nack, Snooze, Reject or
// Release. Until then, the client renews the lease automatically.
//
// If an unsettled Delivery is garbage collected, renewal stops. The message occupies a prefetch
// slot until its visibility timeout expires or the client closes, and then uses up an attempt.
type Delivery struct {
	// ID is the message's ID.
	ID MessageID
	// Queue is the name of the queue that the message came from.
	Queue string
	// Seq is the message's sequence number in a queue, or its offset in a stream.
	Seq uint64
	// Attempt is the number of this delivery attempt within the consumer group, starting at 1.
	Attempt uint32
	// PublishedAt is when the broker accepted the message.
	PublishedAt time.Time
	// Headers holds the published headers and any that the broker added.
	Headers Headers
	// Payload is the published payload, unmodified.
	Payload []byte
	// SchemaVersion is the contract version under which the message was accepted, or 0 if there was
	// no contract.
	SchemaVersion uint32
	// OrderingKey is the ordering key set by the publisher, if any.
	OrderingKey string
	// Lane is the message's lane, or empty for the default lane.
	Lane string
	// Priority ranges from 0 (lowest) to 9 (highest). The default is 4.
	Priority int
	// DelayKey is the delay key set by the publisher, if any.
	DelayKey string
	// Skipped is the number of stream messages before this one that retention deleted before the
	// group could read them.
	Skipped uint64

	client      *Client
	lease       *lease // nil for a reader without leases
	cleanup     runtime.Cleanup
	lastAttempt bool
	unreadable  bool    // a dead letter that its handler's contract version would misread
	follows     *uint64 // the Seq of the previous message in its key run
	// Whether a handler has taken it without a group, and how it was settled. See replay.go.
	isReplayed bool
	outcome    *leaseAction // guarded by Client.mu
}

func (c *Client) newDelivery(queue string, d *wireDelivered, l *lease) *Delivery {
	delivery := &Delivery{
		Queue: queue, Seq: d.Seq, Attempt: d.Attempt, PublishedAt: time.UnixMilli(int64(d.PublishedAtMS)), Headers: fromWireHeaders(d.Headers),
		Payload: d.Payload, SchemaVersion: d.SchemaVersion, OrderingKey: d.OrderingKey, Skipped: d.Skipped, client: c, lease: l,
		Lane: d.Lane, Priority: d.priority(), DelayKey: d.DelayKey, lastAttempt: d.LastAttempt, follows: d.Follows,
		unreadable: d.Unreadable,
	}
	copy(delivery.ID[:], d.ID)
	if l != nil {
		l.queue, l.message = queue, delivery.ID
		delivery.cleanup = runtime.AddCleanup(delivery, c.abandon, l)
	}
	return delivery
}

func fromWireHeaders(headers []*wireHeader) Headers {
	if len(headers) == 0 {
		return nil
	}
	result := make(Headers, len(headers))
	for i, header := range headers {
		result[i] = Header{header.Name, header.Value}
	}
	return result
}

func toWireHeaders(headers Headers) []*wireHeader {
	result := make([]*wireHeader, len(headers))
	for i, header := range headers {
		result[i] = &wireHeader{header.Name, header.Value}
	}
	return result
}

// IsLastAttempt reports whether the message is dead-lettered or dropped if this attempt fails. It
// is always false on a queue that retries forever.
func (d *Delivery) IsLastAttempt() bool { return d.lastAttempt }

// LeaseID returns the ID of the message's lease, or nil if it was read without a lease.
func (d *Delivery) LeaseID() []byte {
	if d.lease == nil {
		return nil
	}
	return d.lease.id
}

// Stale reports whether the lease is known to have ended: settled, taken back by the broker, or
// ended with its subscription. A disconnect ends only the leases of [Client.Fetch].
func (d *Delivery) Stale() bool {
	if d.lease == nil {
		return false
	}
	d.client.mu.Lock()
	defer d.client.mu.Unlock()
	return !d.lease.held
}

// Ack acknowledges that the message was processed. It does not wait for the broker.
//
// Ack, Nack, Reject and Release always return nil. If the lease was already lost, for example after
// a long outage, the message is redelivered. Use [Delivery.AckConfirmed] to detect this.
func (d *Delivery) Ack() error { return d.settle(leaseAction{op: opAck}) }

// AckConfirmed acknowledges the message and waits until the acknowledgement is durable. It returns
// [ErrStaleLease] if the lease is no longer held. While the client is reconnecting, it waits.
func (d *Delivery) AckConfirmed(ctx context.Context) error {
	return d.settleConfirmed(ctx, leaseAction{op: opAck})
}

// Nack marks the attempt as failed. The message is redelivered after the queue's backoff. The
// optional reason is recorded if the message becomes a dead letter.
func (d *Delivery) Nack(reason string) error {
	return d.settle(leaseAction{op: opNack, reason: reasonOf(reason), stack: d.stackInHandler()})
}

// NackAfter is like [Delivery.Nack] but redelivers the message after delay. A negative delay is
// treated as zero and logs a warning.
func (d *Delivery) NackAfter(delay time.Duration, reason string) error {
	d.warnIfNegative(delay)
	return d.settle(leaseAction{op: opNack, hasDelay: true, delayMS: milliseconds(delay), reason: reasonOf(reason), stack: d.stackInHandler()})
}

// warnIfNegative logs a negative retry delay. Returning an error would leave the message unsettled.
func (d *Delivery) warnIfNegative(delay time.Duration) {
	if delay < 0 && d.lease != nil {
		d.client.log.report(line{event: "the retry delay is negative, so the message is redelivered at once", queue: d.Queue, id: d.ID})
	}
}

// Snooze redelivers the message after delay without using up an attempt. Later messages with the
// same ordering key keep waiting. A negative delay returns [ErrInvalidArgument] and leaves the
// message unsettled.
func (d *Delivery) Snooze(delay time.Duration) error {
	if err := checkDuration("snooze delay", &delay); err != nil {
		return err
	}
	return d.settle(snoozed(delay).action())
}

// stackInHandler is the caller's stack if a handler has the message.
func (d *Delivery) stackInHandler() string {
	if d.lease == nil || d.lease.run.Load() == nil {
		return ""
	}
	return here().stack()
}

// Reject fails the message without further retries. The queue's failure policy applies, which by
// default dead-letters the message with the given reason.
func (d *Delivery) Reject(reason string) error {
	return d.settle(leaseAction{op: opReject, reason: reasonOf(reason), stack: d.stackInHandler()})
}

// RejectConfirmed is like [Delivery.Reject] but waits until the rejection is durable. It returns
// [ErrStaleLease] if the lease is no longer held.
func (d *Delivery) RejectConfirmed(ctx context.Context, reason string) error {
	return d.settleConfirmed(ctx, leaseAction{op: opReject, reason: reasonOf(reason), stack: d.stackInHandler()})
}

// Release returns the message to the queue without using up an attempt.
func (d *Delivery) Release() error { return d.settle(leaseAction{op: opRelease}) }

// Extend sets the lease to expire length from now, and uses that length for later renewals. It is
// rarely needed, because the client renews leases automatically. It returns [ErrStaleLease] if the
// lease is no longer held.
func (d *Delivery) Extend(ctx context.Context, length time.Duration) error {
	if d.lease == nil {
		return nil
	}
	return d.client.extend(ctx, d.lease, length)
}

// awaitTurn waits until the settlements before this message are written, if that is needed.
func (d *Delivery) awaitTurn(ctx context.Context) {
	if d.lease != nil && d.lease.turn != nil {
		select {
		case <-d.lease.turn:
		case <-ctx.Done():
		}
	}
}

func (d *Delivery) settle(action leaseAction) error {
	if d.lease == nil {
		d.settleWithoutLease(action)
		return nil
	}
	d.cleanup.Stop()
	_, _ = d.client.settle(d.lease, action, false)
	return nil
}

func (d *Delivery) settleConfirmed(ctx context.Context, action leaseAction) error {
	if d.lease == nil {
		d.settleWithoutLease(action)
		return nil
	}
	d.cleanup.Stop()
	waiter, err := d.client.settle(d.lease, action, true)
	if err != nil {
		return err
	}
	return await(ctx, waiter)
}

// settleWithoutLease records the outcome in a replay. Otherwise it warns that failing the message
// has no effect. A Delivery that the application has built for a test has no client.
func (d *Delivery) settleWithoutLease(action leaseAction) {
	if d.isReplayed {
		d.recordOutcome(action)
	} else if d.client != nil && (action.op == opNack || action.op == opReject) {
		const event = "a consumer without a group drops failed and snoozed messages"
		d.client.log.report(line{event: event, queue: d.Queue, why: "name a group to get retries and dead letters", once: true})
	}
}
