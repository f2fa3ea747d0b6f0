// One call of a handler: its context, its time limit, and what happens when it is cancelled. Go
// cannot end a goroutine, so a cancelled call is abandoned: its messages are nacked, and another
// goroutine takes its place.

package qwerq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"
)

// The subscription pauses when this many cancelled handlers, plus its concurrency, are still
// running.
const abandonedMax = 100

var (
	errTimeLimit   = errors.New("the handler did not finish within its timeout")
	errLeaseRanOut = errors.New("the lease ran out after max_lease")
)

// Timeout limits the duration of each call of a message or batch handler. When it expires, the
// handler's context is cancelled, the attempt fails, and the next message starts. With a timeout,
// the context is also cancelled when the handler returns. The default, zero, means no limit. Other
// consumers ignore this option.
func Timeout(limit time.Duration) ConsumeOption {
	return func(o *consumeOptions) { o.timeout = max(limit, 0) }
}

type run struct {
	subscription *Subscription
	deliveries   []*Delivery
	// Passes the goroutine's concurrency slot to a new goroutine.
	leave func()
	// The title of that goroutine in a dump.
	goroutine string
	// Ends the handler's context.
	stop context.CancelCauseFunc
	// The handler has returned or is cancelled: whichever came first settles the messages.
	decided atomic.Bool
	// Fires if the handler does not return in time. After the return it is `returned`.
	watch atomic.Pointer[time.Timer]
	// Whether the call has outlived a connection, and what it blocks. See orphans.go.
	isOrphan atomic.Bool
	excludes []exclusion // guarded by Client.mu
	giveUp   *time.Timer // guarded by Client.mu
	// The number of its pending waits for jobs that need its slot. See deadlock.go.
	waits   atomic.Int32
	submits handlerSubmits
}

var returned = new(time.Timer)

// limit returns a context with the handler's timeout, and a function to call when the handler
// returns.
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
	return context.WithValue(ctx, runKey{}, r), func() {
		// A handler can notice its deadline before the function above runs.
		if forget(); !time.Now().Before(deadline) {
			r.cancel(reason)
		}
		release()
		stop(nil)
	}
}

// cancel fails the attempt and abandons the handler, unless it has returned. The caller must not
// hold Client.mu.
func (r *run) cancel(reason error) {
	if r.decided.Swap(true) {
		return
	}
	s := r.subscription
	r.settle(leaseAction{op: opNack, reason: reason.Error(), stack: r.whereItHangs()})
	r.stopIfFailed(reason)
	r.stop(reason)
	r.limitOrphanWait()
	event := "a handler is cancelled"
	if s.options.deadLetters {
		event = "a dead letter handler is cancelled, and is retried until it returns nil"
	}
	s.client.log.report(r.line(event, reason.Error()))
	r.unlessReturned(returnTimeout, func() {
		stuck := r.line("a handler is stuck", "still running 5 s after its context was cancelled")
		stuck.unique, stuck.isError = true, true
		s.client.log.report(stuck)
	})
	if abandoned := s.abandoned.Add(1); s.isPaused() {
		why := fmt.Sprintf("%d cancelled handlers are still running", abandoned)
		s.client.log.report(line{event: "no message is taken until a stuck handler returns", queue: s.queue, why: why, isError: true})
	}
	s.share.release()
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
func (r *run) fail(action leaseAction, err error) {
	s := r.subscription
	action.stack = stackOfFailure(err, s.options.handlerPlace)
	r.settle(action)
	failed := failure(r.line("", action.reason), err)
	if first := r.deliveries[0]; first.lease == nil && !first.isReplayed {
		failed.event = "a handler failed, and its message is dropped"
	} else if s.options.deadLetters {
		failed.event = "a dead letter handler failed, and is retried until it returns nil"
	}
	s.client.log.report(failed)
	if later := new(delayed); action.hasDelay && errors.As(err, &later) {
		r.deliveries[0].warnIfNegative(later.delay)
	}
}

// failureObserverKey is the context key under which qwerqtest's Drain collects the errors of
// handlers. The type is unnamed, so that both packages can declare it without exporting it.
type failureObserverKey = struct{ QwerqFailureObserver bool }

// notifyObserver passes a handler's error to the drain that runs its worker, if there is one.
func (r *run) notifyObserver(ctx context.Context, reason string, err error) {
	if observe, ok := ctx.Value(failureObserverKey{}).(func(MessageID, string, error)); ok {
		for _, d := range r.deliveries {
			observe(d.ID, reasonOf(reason), err)
		}
	}
}

// unlessReturned schedules act to run unless the handler returns first, replacing any earlier
// timer.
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

// finish records that the handler returned. It returns false if the handler was already cancelled.
func (r *run) finish() bool {
	if timer := r.watch.Swap(returned); timer != nil {
		timer.Stop()
	}
	if r.isOrphan.Load() {
		r.subscription.client.removeOrphan(r)
	}
	if !r.decided.Swap(true) {
		return true
	}
	r.subscription.abandoned.Add(-1)
	ring(r.subscription.returned)
	return false
}

// settle settles the messages that the handler has not settled itself.
func (r *run) settle(action leaseAction) {
	for _, d := range r.deliveries {
		_ = d.settle(d.withResult(action))
	}
}

func (r *run) line(event, why string) line {
	first := r.deliveries[0]
	return line{event: event, queue: first.Queue, handler: r.subscription.options.handlerName, id: first.ID, attempt: first.Attempt, why: why}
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
		s.share.cancel()
		select {
		case <-s.returned:
		case <-s.done:
			return
		}
	}
}
