// Pausing, resuming and counting a typed queue's messages.

package qwerq

import (
	"context"
	"errors"
	"strings"
	"time"
)

const deadLetterSuffix = ".dlq"

// PauseOption narrows the scope or duration of [Queue.Pause].
type PauseOption func(*pauseOptions)

type pauseOptions struct {
	group  string
	lane   *string
	length *time.Duration
}

// OnlyGroup pauses or resumes one consumer group instead of the whole queue.
func OnlyGroup(name string) PauseOption { return func(o *pauseOptions) { o.group = name } }

// OnlyLane pauses or resumes one [Lane] instead of all lanes. The empty name is the default lane.
func OnlyLane(name string) PauseOption {
	name = keyText(name)
	return func(o *pauseOptions) { o.lane = &name }
}

// PauseFor ends the pause after the given duration, which must be positive. By default, a pause
// lasts until [Queue.Resume], which ignores this option.
func PauseFor(length time.Duration) PauseOption {
	return func(o *pauseOptions) { o.length = &length }
}

func newPauseOptions(options []PauseOption) (o pauseOptions) {
	for _, option := range options {
		option(&o)
	}
	return o
}

// Pause stops deliveries to all consumers of the queue. Running handlers finish, and publishes are
// still accepted. It needs the "manage" permission.
func (q *Queue[M]) Pause(ctx context.Context, options ...PauseOption) error {
	return q.client.pause(ctx, q.Name(), options)
}

func (c *Client) pause(ctx context.Context, queue string, options []PauseOption) error {
	o := newPauseOptions(options)
	if err := checkDuration("length of the pause", o.length); err != nil {
		return err
	}
	pause := &wirePauseFor{ForMS: optionalMilliseconds(o.length)}
	return c.control(ctx, &wireControl{Queue: queue, Group: o.group, Lane: o.lane, Pause: pause})
}

// Resume ends the pause that was set with the same group and lane. Other pauses stay in effect.
func (q *Queue[M]) Resume(ctx context.Context, options ...PauseOption) error {
	return q.client.resume(ctx, q.Name(), options)
}

func (c *Client) resume(ctx context.Context, queue string, options []PauseOption) error {
	o := newPauseOptions(options)
	return c.control(ctx, &wireControl{Queue: queue, Group: o.group, Lane: o.lane, Resume: optional(true)})
}

func (c *Client) control(ctx context.Context, control *wireControl) error {
	return c.request(ctx, opControl, control, opControlled, &wireControlled{}, true)
}

// QueueCounts holds a queue's message counts by state.
type QueueCounts struct {
	// Ready counts the messages that wait for a consumer.
	Ready uint64
	// Delayed counts the messages that are not due yet.
	Delayed uint64
	// InFlight counts the messages that are leased to consumers.
	InFlight uint64
	// BackingOff counts the messages that wait for their next attempt.
	BackingOff uint64
	// Dead counts the messages in the queue's dead letter queue.
	Dead uint64
	// Paused is true if the whole queue is paused, not just a group or a lane.
	Paused bool
}

// Counts returns the queue's message counts by state. It needs the "look" permission.
func (q *Queue[M]) Counts(ctx context.Context) (QueueCounts, error) {
	counts, _, err := q.client.counts(ctx, q.Name())
	return counts, err
}

// counts returns a queue's counts and the name of its dead letter queue.
func (c *Client) counts(ctx context.Context, queue string) (QueueCounts, string, error) {
	name := &wireQueueName{Name: queue}
	var info wireQueueInfo
	if err := c.request(ctx, opQueueInfo, name, opQueueInfoResponse, &info, true); err != nil {
		return QueueCounts{}, "", err
	}

	var controls wireControls
	if err := c.request(ctx, opControlsGet, name, opControls, &controls, true); err != nil {
		return QueueCounts{}, "", err
	}

	counts := QueueCounts{
		Ready: info.Ready, Delayed: info.Delayed, InFlight: info.InFlight,
		BackingOff: info.BackingOff, Paused: controls.Pause != nil,
	}
	if strings.HasSuffix(queue, deadLetterSuffix) {
		return counts, "", nil
	}

	deadLetterQueue := deadLetterQueueOf(queue, info.Options)
	dead, err := c.QueueInfo(ctx, deadLetterQueue)
	if err != nil && !errors.Is(err, ErrQueueNotFound) {
		return QueueCounts{}, "", err
	}
	counts.Dead = dead.Depth
	return counts, deadLetterQueue, nil
}

func deadLetterQueueOf(queue string, options *wireQueueOptions) string {
	if options != nil && options.DeadLetterQueue != nil {
		// The broker reports the default as "none".
		if custom := *options.DeadLetterQueue; custom != "" && custom != "none" {
			return custom
		}
	}
	return queue + deadLetterSuffix
}

func optionalMilliseconds(d *time.Duration) *uint64 {
	if d == nil {
		return nil
	}
	ms := milliseconds(*d)
	return &ms
}
