// Creating, listing and deleting a typed queue's schedules.

package qwerq

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"
)

// ScheduleOptions defines when a schedule runs and how its messages are published. Set exactly one
// of Cron and Every.
type ScheduleOptions struct {
	// Cron is a cron expression with five fields, or a name such as "@daily".
	Cron string
	// Every is an interval of at least a second.
	Every time.Duration
	// TZ is the time zone of Cron, such as "Europe/Berlin". The default is UTC.
	TZ string
	// Missed selects the missed runs to catch up on: "last" (the default) or "all".
	Missed string
	// Jitter is the upper bound of a fixed delay that spreads out schedules with the same times.
	Jitter time.Duration
	// Headers are added to each message.
	Headers Headers
	// OrderingKey defaults to the schedule's name. An empty string means no key.
	OrderingKey *string
	// Lane is the [Lane] of each message.
	Lane string
	// Priority is the [Priority] of each message. The default is 4.
	Priority *int
	// TTL is how long after its scheduled time a message expires. Zero means never. The default is
	// the queue's message_ttl.
	TTL *time.Duration
}

// Schedule describes a schedule that publishes messages of type M.
type Schedule[M proto.Message] struct {
	// Name identifies the schedule within its queue.
	Name string
	// Body is the message that each run publishes.
	Body M
	// Cron is the cron expression, or empty for an interval schedule.
	Cron string
	// Every is the interval, or zero for a cron schedule.
	Every time.Duration
	// TZ is the schedule's time zone.
	TZ string
	// Paused is true if an operator has paused the schedule.
	Paused bool
	// NextRun is zero while the schedule is paused. LastRun is zero until its first run.
	NextRun, LastRun time.Time
	// FromCode is true if a client upserted the schedule, so `qwer-q apply --prune` keeps it.
	FromCode bool

	// EncodedOptions is opaque; call [Schedule.Options] to read it. It is empty if the remaining
	// options have their defaults. As an exported string, it works with == and with go-cmp.
	EncodedOptions string `json:"-"`
}

// Options returns all options of the schedule, including its jitter, headers, lane, priority and
// TTL. Pass them to [Queue.UpsertSchedule] to change a part of the schedule and keep the rest.
func (s Schedule[M]) Options() ScheduleOptions {
	var set wireScheduleSet
	encoded, _ := hex.DecodeString(s.EncodedOptions)
	_ = unmarshal(encoded, &set) // Neither step fails for a value from newSchedule.

	options := ScheduleOptions{
		Cron: s.Cron, Every: s.Every, TZ: s.TZ,
		Headers: fromWireHeaders(set.Headers), OrderingKey: set.OrderingKey,
	}
	if set.Missed != nil {
		options.Missed = *set.Missed
	}
	if set.JitterMS != nil {
		options.Jitter = duration(*set.JitterMS)
	}
	if set.Lane != nil {
		options.Lane = *set.Lane
	}
	if set.Priority != nil {
		priority := int(*set.Priority)
		options.Priority = &priority
	}
	if set.TtlMS != nil {
		ttl := duration(*set.TtlMS)
		options.TTL = &ttl
	}
	return options
}

// UpsertSchedule creates a schedule that publishes body, or replaces the one with the same name.
// Omitted options return to their defaults. A paused schedule stays paused, and its next run moves
// only if its times change, so a program can call this at every startup.
// `qwer-q apply --prune` keeps the schedule.
func (q *Queue[M]) UpsertSchedule(ctx context.Context, name string, body M, options ScheduleOptions) (Schedule[M], error) {
	set, err := options.toWire()
	if err != nil {
		return Schedule[M]{}, err
	}
	payload, err := encode(body)
	if err != nil {
		return Schedule[M]{}, err
	}
	set.Queue, set.Name, set.Payload, set.Contract = q.Name(), name, &payload, []byte(q.to.contract)
	set.Descriptors = q.declared().descriptors

	var info wireScheduleInfo
	err = q.client.exchange(ctx, scheduleRequest(opScheduleCreate), set, opScheduleInfoResponse, &info)
	if err != nil {
		return Schedule[M]{}, err
	}

	q.client.logWarning(q.Name(), info.ContractWarning)

	// The reply omits the message.
	sent := &wirePublishItem{
		Headers: set.Headers, OrderingKey: *cmp.Or(set.OrderingKey, &name),
		Lane: keyText(options.Lane), Priority: set.Priority, TtlMS: set.TtlMS,
	}
	return newSchedule(&info, sent, body), nil
}

// Schedules returns all schedules of the queue. Those whose body cannot be decoded are returned
// too, with a nil Body, and the error then wraps a [*DecodeError] for each.
func (q *Queue[M]) Schedules(ctx context.Context) ([]Schedule[M], error) {
	names, err := q.scheduleNames(ctx)
	if err != nil {
		return nil, err
	}

	var schedules []Schedule[M]
	var undecodable []error
	for _, name := range names {
		var info wireScheduleInfo
		err := q.client.exchange(ctx, scheduleRequest(opScheduleInfo), name, opScheduleInfoResponse, &info)
		if errors.Is(err, ErrScheduleNotFound) {
			continue // It was deleted after it was listed.
		}
		if err != nil {
			return nil, err
		}

		q.client.logWarning(q.Name(), info.ContractWarning)
		message := cmp.Or(info.Message, &wirePublishItem{})
		body, err := decode[M](message.Payload)
		if err != nil {
			err = &DecodeError{Queue: q.Name(), MessageType: q.contract.MessageType, cause: err}
			undecodable = append(undecodable, fmt.Errorf("schedule %s: %w", info.Name, err))
		}
		schedules = append(schedules, newSchedule(&info, message, body))
	}
	return schedules, errors.Join(undecodable...)
}

// DeleteSchedule deletes a schedule and reports whether it existed. Messages that it has already
// published stay in the queue.
func (q *Queue[M]) DeleteSchedule(ctx context.Context, name string) (removed bool, err error) {
	schedule := &wireScheduleName{Queue: q.Name(), Name: name}
	err = q.client.exchange(ctx, scheduleRequest(opScheduleDelete), schedule, opDone, &wireDone{})
	if errors.Is(err, ErrScheduleNotFound) {
		return false, nil
	}
	return err == nil, err
}

func (q *Queue[M]) scheduleNames(ctx context.Context) (names []*wireScheduleName, err error) {
	list := &wireScheduleList{Queue: q.Name()}
	for {
		var page wireScheduleListResponse
		err := q.client.exchange(ctx, scheduleRequest(opScheduleList), list, opScheduleListResponse, &page)
		if err != nil {
			return nil, err
		}
		for _, schedule := range page.Schedules {
			names = append(names, &wireScheduleName{Queue: q.Name(), Name: schedule.Name, Contract: []byte(q.to.contract)})
		}
		if list.After = page.Next; page.Next == "" {
			return names, nil
		}
	}
}

func scheduleRequest(op opcode) *request {
	// A repeated delete would report a schedule as missing that the first request has removed.
	return &request{op: op, repeats: op != opScheduleDelete}
}

func (o *ScheduleOptions) toWire() (*wireScheduleSet, error) {
	if (o.Cron == "") == (o.Every == 0) {
		return nil, Fail(ErrInvalidArgument, "a schedule needs exactly one of Cron and Every")
	}
	message := publishOptions{headers: o.Headers, lane: keyText(o.Lane), priority: o.Priority}
	err := cmp.Or(
		message.check(), checkDuration("interval", &o.Every), checkDuration("jitter", &o.Jitter),
		checkDuration("TTL", o.TTL),
	)
	if err != nil {
		return nil, err
	}

	set := &wireScheduleSet{
		Cron: optional(o.Cron), EveryMS: optional(milliseconds(o.Every)), Tz: optional(o.TZ),
		Missed: optional(o.Missed), JitterMS: optional(milliseconds(o.Jitter)),
		Headers: toWireHeaders(o.Headers), ReplacesHeaders: true, Lane: optional(message.lane),
		TtlMS: optionalMilliseconds(o.TTL), FromCode: true,
	}
	if o.OrderingKey != nil {
		set.OrderingKey = proto.String(keyText(*o.OrderingKey))
	}
	if o.Priority != nil {
		set.Priority = proto.Uint32(uint32(*o.Priority))
	}
	return set, nil
}

func newSchedule[M proto.Message](info *wireScheduleInfo, message *wirePublishItem, body M) Schedule[M] {
	others := &wireScheduleSet{
		JitterMS: optional(info.JitterMS), Headers: message.Headers, Lane: optional(message.Lane),
		Priority: message.Priority, TtlMS: message.TtlMS,
	}
	if info.Missed != "last" {
		others.Missed = optional(info.Missed)
	}
	if message.OrderingKey != info.Name {
		others.OrderingKey = &message.OrderingKey
	}

	schedule := Schedule[M]{
		Name: info.Name, Body: body, Cron: info.Cron, Every: duration(info.EveryMS), TZ: info.Tz,
		Paused: info.Paused, FromCode: info.FromCode, EncodedOptions: hex.EncodeToString(marshal(others)),
	}
	if len(info.Next) > 0 {
		schedule.NextRun = timeOrZero(&info.Next[0].AtMS)
	}
	if run := info.LastRun; run != nil && run.ScheduledFor != nil {
		schedule.LastRun = timeOrZero(&run.ScheduledFor.AtMS)
	}
	return schedule
}
