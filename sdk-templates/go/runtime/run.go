// One call of a handler: its context, its time limit, and what happens when it is cancelled. Go cannot end a goroutine, so a cancelled call is
// abandoned: its messages are nacked, and another goroutine takes its place.

package qwerq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"
)

// So many cancelled handlers, and as many as may run at once, can still run before the subscription pauses.
const abandonedMax = 100

var (
	errTimeLimit   = errors.New("the handler did not finish within its timeout")
	errLeaseRanOut = errors.New("the lease ran out after max_lease")
)

// Timeout limits one call of a handler of messages or batches. At the limit its context ends, the attempt fails, and the next message is taken.
// The context also ends when the handler returns. Default, and with 0: no limit. Of no effect elsewhere.
func Timeout(limit time.Duration) ConsumeOption {
	return func(o *consumeOptions) { o.timeout = max(limit, 0) }
}

type run struct {
	subscription *Subscription
	deliveries   []*Delivery
	// Gives the place of the handler's goroutine to a new one.
	leave func()
	// The title of that goroutine in a dump.
	goroutine string
	// Ends the handler's context.
	stop context.CancelCauseFunc
	// The handler has returned or is cancelled: whichever came first settles the messages.
	decided atomic.Bool
	// Fires if the handler does not return in time. After the return it is `returned`.
	watch atomic.Pointer[time.Timer]
}

var returned = new(time.Timer)

// limit gives the handler's context, and what to call when the handler has returned.
func (r *run) limit(ctx context.Context, timeout time.Duration) (context.Context, func()) {
	reason := fmt.Errorf("%w of %v", errTimeLimit, timeout)
	deadline := time.Now().Add(timeout)
	ctx, stop := context.WithCancelCause(ctx)
	ctx, release := context.WithDeadlineCause(ctx, deadline, reason)
	r.stop = stop
	forget := context.AfterFunc(ctx, func() {
		if context.Cause(ctx) == reason {
			r.cancel(reason)
		}
	})
	return ctx, func() {
		// A handler can notice its deadline before the function above runs.
		if forget(); !time.Now().Before(deadline) {
			r.cancel(reason)
		}
		release()
		stop(nil)
	}
}

// cancel fails the attempt and abandons the handler, unless that has returned. Not under the client's lock.
func (r *run) cancel(reason error) {
	if r.decided.Swap(true) {
		return
	}
	s := r.subscription
	r.settle(say{op: opNack, reason: reason.Error(), stack: r.whereItHangs()})
	r.stop(reason)
	s.client.log.say(r.line("a handler is cancelled", reason.Error()))
	r.unlessReturned(returnTimeout, func() {
		stuck := r.line("a handler is stuck", "it still runs 5 s after its context has ended")
		stuck.unique, stuck.isError = true, true
		s.client.log.say(stuck)
	})
	if abandoned := s.abandoned.Add(1); s.isPaused() {
		why := fmt.Sprintf("%d cancelled handlers still run", abandoned)
		s.client.log.say(line{event: "no message is taken until a stuck handler returns", queue: s.queue, why: why, isError: true})
	}
	r.leave()
	s.work.end()
}

// whereItHangs is the stack of a handler that is cancelled; empty if no message is left to fail.
func (r *run) whereItHangs() string {
	c, o := r.subscription.client, r.subscription.options
	c.mu.Lock()
	holds := r.holdsLease()
	c.mu.Unlock()
	if !holds {
		return ""
	}
	// An older dump could be from before this call.
	age := min(cmp.Or(o.timeout, c.settings.maxLease)/2, time.Second)
	return cmp.Or(c.dump.stackOf(r.goroutine, age), o.handlerPlace)
}

// fail settles the messages of a handler that has returned an error, and logs it.
func (r *run) fail(what say, err error) {
	s := r.subscription
	what.stack = stackOfFailure(err, s.options.handlerPlace)
	r.settle(what)
	s.client.log.say(failure(r.line("", what.reason), err))
	if later := new(delayed); what.hasDelay && errors.As(err, &later) {
		r.deliveries[0].warnIfNegative(later.delay)
	}
}

// unlessReturned acts if the handler still runs after so long. It replaces what was planned before.
func (r *run) unlessReturned(after time.Duration, act func()) {
	if before := r.watch.Load(); before != returned {
		timer := time.AfterFunc(after, act)
		if !r.watch.CompareAndSwap(before, timer) {
			timer.Stop()
		} else if before != nil {
			before.Stop()
		}
	}
}

// finish is told that the handler has returned, and reports whether its result counts.
func (r *run) finish() bool {
	if timer := r.watch.Swap(returned); timer != nil {
		timer.Stop()
	}
	if !r.decided.Swap(true) {
		return true
	}
	r.subscription.abandoned.Add(-1)
	ring(r.subscription.returned)
	return false
}

// settle: what the handler has settled itself stays so.
func (r *run) settle(what say) {
	for _, d := range r.deliveries {
		_ = d.settle(d.withResult(what))
	}
}

func (r *run) line(event, why string) line {
	first := r.deliveries[0]
	return line{event: event, queue: first.Queue, id: first.ID, attempt: first.Attempt, why: why}
}

func (s *Subscription) isPaused() bool {
	return s.abandoned.Load() >= abandonedMax+int64(s.options.concurrency)
}

// awaitRoom waits while too many cancelled handlers still run, unless the subscription ends.
func (s *Subscription) awaitRoom() {
	if !s.isPaused() {
		return
	}
	defer ring(s.returned) // for the next one that waits
	for s.isPaused() {
		select {
		case <-s.returned:
		case <-s.done:
			return
		}
	}
}
