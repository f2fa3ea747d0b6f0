// What has become of a message: its status, and waiting for its end. The client polls, so the broker keeps no waiters, and any process that knows
// the id can ask.

package qwerq

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// The first and the longest pause between two questions of Wait.
const (
	waitPauseFirst = 10 * time.Millisecond
	waitPauseMax   = time.Second
)

// Stage is where a message stands in one group. A newer broker may have further ones.
type Stage string

const (
	// StageDelayed: it is not due yet.
	StageDelayed Stage = "delayed"
	// StageWaiting: it waits for a consumer.
	StageWaiting Stage = "waiting"
	// StageInFlight: a consumer holds it.
	StageInFlight Stage = "in-flight"
	// StageRetrying: it waits for its next attempt.
	StageRetrying Stage = "retrying"
	// StageSnoozed: its handler has snoozed it.
	StageSnoozed Stage = "snoozed"
	// StageDeadLetter: it is in the dead letter queue.
	StageDeadLetter Stage = "dead-letter"
	// StageFinished: the group has ended it; the Outcome says how.
	StageFinished Stage = "finished"
	// StageStored: it is in a stream without groups.
	StageStored Stage = "stored"
	// StageUnknown: the queue has no such message, no dead letter and no record of it.
	StageUnknown Stage = "unknown"
)

// Outcome is how a message has ended.
type Outcome string

const (
	// OutcomeAcknowledged: a consumer has acknowledged it.
	OutcomeAcknowledged Outcome = "acknowledged"
	// OutcomeDeadLettered: it became a dead letter.
	OutcomeDeadLettered Outcome = "dead-lettered"
	// OutcomeDropped: the queue's on_failure or an operator has dropped it.
	OutcomeDropped Outcome = "dropped"
	// OutcomeExpired: its time to live has passed.
	OutcomeExpired Outcome = "expired"
)

// Status is that of a message in one group.
type Status struct {
	// State is where it stands.
	State Stage
	// Outcome is how it has ended; empty: it has not, or no record says how.
	Outcome Outcome
	// Group is empty if the queue has none.
	Group string
	// Attempt is the one that runs, or else the next one. After the end: how many it has had.
	Attempt uint32
	// Progress is the last report of the attempt that runs; nil: there is none.
	Progress *Progress
	// Result is that of the ack; nil: there is none.
	Result []byte
	// Error is the one that ended it, or else that of its last failed attempt.
	Error string
	// Reason is that of its dead letter, such as "rejected".
	Reason string
	// Withheld: the token has neither `call` nor `look`, so Result, Error and Reason are left out.
	Withheld bool
	// PublishedAt is when the broker accepted it, DueAt when it or its next attempt falls due, and EndedAt when it ended. Each may be zero.
	PublishedAt, DueAt, EndedAt time.Time
	// Note is a sentence for people. For an unknown message it says how far back the records reach, or how to switch them on.
	Note string
}

// Status says where the newest message with that id stands. An unknown id is no error. Of the options only Group counts; without it the status is about
// "default", or else about the queue's oldest group. It first waits for the results of what this client has submitted to the queue.
func (c *Client) Status(ctx context.Context, queue string, id MessageID, options ...ConsumeOption) (Status, error) {
	if err := c.afterEarlierPublishes(ctx, queue); err != nil {
		return Status{}, err
	}
	return c.askStatus(ctx, &wireMessageStatus{Queue: queue, ID: id[:], Group: newConsumeOptions(options).group})
}

// Wait waits until the message with that id is acknowledged, and gives its result; nil if the ack had none. The queue must keep records, or the error is
// ErrRecordsOff. It goes on after a lost connection. The options are those of Status.
//
// ErrMessageFailed: the message became a dead letter, was dropped or has expired; the detail "error" is the handler's. ErrMessageNotFound: the id is
// unknown, or the message is removed meanwhile. ErrTimeout leaves the message as it is.
func (c *Client) Wait(ctx context.Context, queue string, id MessageID, timeout time.Duration, options ...ConsumeOption) ([]byte, error) {
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	result, err := c.poll(limited, &wireMessageStatus{Queue: queue, ID: id[:], Group: newConsumeOptions(options).group, Waits: true})
	if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
		text := fmt.Sprintf("message %s of queue %s was not seen to end within %v; wait again, or ask for its status", id, queue, timeout)
		return nil, &Error{Code: ErrTimeout, Name: ErrTimeout.String(), Message: text, cause: err}
	}
	return result, err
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
		// The pauses shrink before the timeout, so that a late end is still seen.
		select {
		case <-time.After(max(min(pause, time.Until(deadline)/2), waitPauseFirst)):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func (c *Client) askStatus(ctx context.Context, question *wireMessageStatus) (Status, error) {
	var said wireMessageStatusResponse
	r := &request{op: opMessageStatus, repeats: true, v011: "the status of a message"}
	if err := c.exchange(ctx, r, question, opMessageStatusResponse, &said); err != nil {
		return Status{}, err
	}
	status := Status{
		State: Stage(said.State), Outcome: Outcome(said.Outcome), Group: said.Group, Attempt: said.Attempt, Error: said.Error, Reason: said.Reason,
		Withheld: said.Withheld, PublishedAt: timeOrZero(&said.PublishedAtMS), DueAt: timeOrZero(said.DueAtMS), EndedAt: timeOrZero(said.EndedAtMS),
		Note: said.Note,
	}
	if said.Percent != nil {
		status.Progress = &Progress{int(*said.Percent), said.ProgressText}
	}
	if said.Result != nil {
		// A result without bytes is not nil.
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

// Status says where the message with that id stands. See Client.Status.
func (q *Queue[M]) Status(ctx context.Context, id MessageID, options ...ConsumeOption) (Status, error) {
	return q.client.Status(ctx, q.contract.Queue, id, options...)
}

// Wait waits until the message with that id is acknowledged. See Client.Wait; that of a ResultQueue also decodes the result.
func (q *Queue[M]) Wait(ctx context.Context, id MessageID, timeout time.Duration, options ...ConsumeOption) ([]byte, error) {
	return q.client.Wait(ctx, q.contract.Queue, id, timeout, options...)
}
