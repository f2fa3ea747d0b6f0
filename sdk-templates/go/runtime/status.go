// Querying a message's status and waiting for its result. The client polls, so the broker keeps no
// waiters, and any process that knows the ID can query it.

package qwerq

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// Initial and maximum polling intervals of Wait.
const (
	waitPauseFirst = 10 * time.Millisecond
	waitPauseMax   = time.Second
)

// Stage is a message's state within a consumer group. Newer brokers may report additional values.
type Stage string

const (
	// StageDelayed means that the message is not due yet.
	StageDelayed Stage = "delayed"
	// StageWaiting means that the message is waiting for a consumer.
	StageWaiting Stage = "waiting"
	// StageInFlight means that the message is leased to a consumer.
	StageInFlight Stage = "in-flight"
	// StageRetrying means that the message is waiting for its next attempt.
	StageRetrying Stage = "retrying"
	// StageSnoozed means that a handler snoozed the message.
	StageSnoozed Stage = "snoozed"
	// StageDeadLetter means that the message is in the dead letter queue.
	StageDeadLetter Stage = "dead-letter"
	// StageFinished means that the group is done with the message. See [Status.Outcome].
	StageFinished Stage = "finished"
	// StageStored means that the message is in a stream that has no groups.
	StageStored Stage = "stored"
	// StageUnknown means that the queue has no message, dead letter or record with this ID.
	StageUnknown Stage = "unknown"
)

// Outcome is the final state of a message.
type Outcome string

const (
	// OutcomeAcknowledged means that a consumer acknowledged the message.
	OutcomeAcknowledged Outcome = "acknowledged"
	// OutcomeDeadLettered means that the message was moved to the dead letter queue.
	OutcomeDeadLettered Outcome = "dead-lettered"
	// OutcomeDropped means that the queue's failure policy or an operator dropped the message.
	OutcomeDropped Outcome = "dropped"
	// OutcomeExpired means that the message's time to live ran out.
	OutcomeExpired Outcome = "expired"
)

// Status describes a message's state within one consumer group.
type Status struct {
	// State is the message's current stage.
	State Stage
	// Outcome is the message's final state, or empty if it is unfinished or has no record.
	Outcome Outcome
	// Group is the consumer group that this status refers to, or empty if the queue has none.
	Group string
	// Attempt is the number of the current or next attempt. For a finished message, it is the total
	// number of attempts.
	Attempt uint32
	// Progress is the latest report from the current attempt, or nil.
	Progress *Progress
	// Result is the handler's result, or nil if there is none.
	Result []byte
	// Error is the message's final error, or else the error of its last failed attempt.
	Error string
	// Reason is why the message was dead-lettered, such as "rejected".
	Reason string
	// Withheld is true if Result, Error and Reason were omitted because the token has neither the
	// "call" nor the "look" permission.
	Withheld bool
	// PublishedAt is when the broker accepted the message, DueAt when its next delivery is due, and
	// EndedAt when it finished. Each may be zero.
	PublishedAt, DueAt, EndedAt time.Time
	// Note is a human-readable explanation. For an unknown message, it states how far back records
	// go, or how to enable them.
	Note string
}

// Status returns the status of the newest message with the given ID, after waiting for this
// client's pending publishes to the queue. An unknown ID yields [StageUnknown], not an error.
//
// Only the [Group] option applies. It defaults to "default", or to the queue's oldest group if that
// does not exist.
func (c *Client) Status(ctx context.Context, queue string, id MessageID, options ...ConsumeOption) (Status, error) {
	if err := c.afterEarlierPublishes(ctx, queue); err != nil {
		return Status{}, err
	}
	return c.askStatus(ctx, statusQuestion(queue, id, options, false))
}

// Wait blocks until the message is acknowledged and returns its result, or nil if it has none. It
// keeps waiting across reconnects, and takes the same options as [Client.Status]. Errors include:
//   - [ErrRecordsOff] if the queue does not keep records.
//   - [ErrMessageFailed] if the message was dead-lettered, dropped or expired. Details["error"]
//     holds the handler's error.
//   - [ErrMessageNotFound] if the ID is unknown or the message was removed.
//   - [ErrTimeout] if timeout elapses. The message is not affected.
func (c *Client) Wait(ctx context.Context, queue string, id MessageID, timeout time.Duration, options ...ConsumeOption) ([]byte, error) {
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	deadlock, end := c.beginWait(ctx, queue)
	defer end()

	result, err := c.poll(limited, statusQuestion(queue, id, options, true))
	if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
		advice := "wait again, or check its status"
		if deadlock != "" {
			advice = "possible deadlock: " + deadlock
		}
		text := fmt.Sprintf("message %s of queue %s was not reported finished within %v; %s", id, queue, timeout, advice)
		return nil, &Error{Code: ErrTimeout, Name: ErrTimeout.String(), Message: text, cause: err}
	}
	return result, err
}

func statusQuestion(queue string, id MessageID, options []ConsumeOption, waits bool) *wireMessageStatus {
	o := newConsumeOptions(options)
	return &wireMessageStatus{
		Queue: queue, ID: id[:], Group: o.group, Waits: waits, Contract: o.contract.fingerprint, Descriptors: o.contract.descriptors,
	}
}

func (c *Client) poll(ctx context.Context, question *wireMessageStatus) ([]byte, error) {
	if err := c.afterEarlierPublishes(ctx, question.Queue); err != nil {
		return nil, err
	}
	deadline, _ := ctx.Deadline()
	for pause := waitPauseFirst; ; pause = min(pause*3/2, waitPauseMax) {
		// The broker answers with an error once the message cannot be acknowledged any more.
		status, err := c.askStatus(ctx, question)
		if status.State == StageFinished || err != nil && !IsRetryable(err) {
			return status.Result, err
		}
		// Poll faster near the deadline, to catch a late completion.
		select {
		case <-time.After(max(min(pause, time.Until(deadline)/2), waitPauseFirst)):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func (c *Client) askStatus(ctx context.Context, question *wireMessageStatus) (Status, error) {
	var said wireMessageStatusResponse
	r := &request{op: opMessageStatus, repeats: true}
	if err := c.exchange(ctx, r, question, opMessageStatusResponse, &said); err != nil {
		return Status{}, err
	}
	c.logWarning(question.Queue, said.Warning)
	status := Status{
		State: Stage(said.State), Outcome: Outcome(said.Outcome), Group: said.Group, Attempt: said.Attempt, Error: said.Error, Reason: said.Reason,
		Withheld: said.Withheld, PublishedAt: timeOrZero(&said.PublishedAtMS), DueAt: timeOrZero(said.DueAtMS), EndedAt: timeOrZero(said.EndedAtMS),
		Note: said.Note,
	}
	if said.Percent != nil {
		status.Progress = &Progress{int(*said.Percent), said.ProgressText}
	}
	if said.Result != nil {
		// Keep an empty result distinct from nil.
		status.Result = append([]byte{}, *said.Result...)
	}
	return status, nil
}

func timeOrZero(ms *uint64) time.Time {
	if ms == nil || *ms == 0 {
		return time.Time{}
	}
	return time.UnixMilli(int64(*ms))
}

// Status returns the status of the message with the given ID. See [Client.Status].
func (q *Queue[M]) Status(ctx context.Context, id MessageID, options ...ConsumeOption) (Status, error) {
	return q.client.Status(ctx, q.contract.Queue, id, append(slices.Clip(options), withContract(q.declared()))...)
}

// Wait blocks until the message is acknowledged and returns its encoded result. See [Client.Wait],
// and [ResultQueue.Wait] for a decoded result.
func (q *Queue[M]) Wait(ctx context.Context, id MessageID, timeout time.Duration, options ...ConsumeOption) ([]byte, error) {
	return q.client.Wait(ctx, q.contract.Queue, id, timeout, append(slices.Clip(options), withContract(q.declared()))...)
}
