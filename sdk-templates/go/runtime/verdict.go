// Maps handler errors to settlements.

package qwerq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"time"
)

// Reject wraps err. Return it from a handler to fail the message without further retries. The
// queue's failure policy applies, which by default dead-letters the message. If err is nil, the
// message is rejected without a reason.
func Reject(err error) error { return &rejection{reasonFor(err), here()} }

// RetryAfter wraps err, which may be nil. Return it from a handler to fail the attempt and retry
// after delay instead of the queue's backoff. A negative delay is treated as zero and logs a
// warning.
func RetryAfter(delay time.Duration, err error) error { return &delayed{reasonFor(err), delay, here()} }

// Snooze returns an error that a handler can return to have the message redelivered after delay.
// This does not use up an attempt. Later messages with the same ordering key keep waiting. A
// negative delay fails the attempt with [ErrInvalidArgument].
func Snooze(delay time.Duration) error {
	return cmp.Or[error](checkDuration("snooze delay", &delay), snoozed(delay))
}

// IsSnooze reports whether a handler's error is a [Snooze] rather than a failure. A [Reject] or
// [RetryAfter] in the same error chain takes precedence.
func IsSnooze(err error) bool {
	return err != nil && errors.As(err, new(snoozed)) && !errors.As(err, new(*rejection)) && !errors.As(err, new(*delayed))
}

type snoozed time.Duration

func (s snoozed) Error() string { return "snoozed for " + time.Duration(s).String() }

func (s snoozed) action() leaseAction {
	return leaseAction{op: opNack, snooze: true, hasDelay: true, delayMS: milliseconds(time.Duration(s)), reason: "snoozed"}
}

var errNoReason = errors.New("")

func reasonFor(err error) error {
	if err == nil {
		return errNoReason
	}
	return readable(err)
}

type rejection struct {
	error
	at callers
}

func (r *rejection) Unwrap() error { return r.error }

type delayed struct {
	error
	delay time.Duration
	at    callers
}

func (d *delayed) Unwrap() error { return d.error }

var errGoexit = errors.New("the handler ended its goroutine without returning")

type panicked struct{ with, stack string }

func (p *panicked) Error() string { return "the handler panicked: " + p.with }

// failure fills in the log line for a handler's error.
func failure(l line, err error) line {
	var crash *panicked
	switch {
	case errors.As(err, &crash):
		l.event, l.stack, l.isError = "a handler panicked", crash.stack, true
	case errors.As(err, new(*rejection)):
		l.event = "a message is rejected"
	case errors.As(err, new(*delayed)):
		l.event = "a handler asks for a retry"
	default:
		l.event, l.stack, l.isError = "a handler failed", reasonOf(detailsOf(err)), true
	}
	return l
}

// withType prefixes an error's text with the first specific type in its chain, as in "net.OpError:
// dial tcp: connection refused".
func withType(err error) string {
	for cause, depth := err, 0; cause != nil && depth < 16; cause, depth = errors.Unwrap(cause), depth+1 {
		name := strings.TrimLeft(fmt.Sprintf("%T", cause), "*")
		if !strings.HasPrefix(name, "errors.") && !strings.HasPrefix(name, "fmt.") && !strings.HasPrefix(name, "qwerq.") {
			return name + ": " + err.Error()
		}
	}
	return err.Error()
}

// verdict returns the settlement for a handler's error. ctx is done when shutdown starts, and
// graceful when the grace period ends.
func verdict(ctx, graceful context.Context, err error) leaseAction {
	if err == nil {
		return leaseAction{op: opAck}
	}
	var rejected *rejection
	var later *delayed
	var snooze snoozed
	switch {
	case errors.As(err, &rejected):
		return leaseAction{op: opReject, reason: reasonOf(err.Error())}
	case errors.As(err, &later):
		return leaseAction{op: opNack, hasDelay: true, delayMS: milliseconds(later.delay), reason: reasonOf(err.Error())}
	case errors.As(err, &snooze):
		return snooze.action()
	case graceful.Err() == nil && ctx.Err() != nil && errors.Is(err, ctx.Err()):
		// The handler declined the message because of the shutdown.
		return leaseAction{op: opRelease}
	default:
		// A message that the end of the grace period interrupted skips the backoff, so that later
		// ones do not overtake it.
		return leaseAction{op: opNack, hasDelay: graceful.Err() != nil, reason: reasonOf(withType(err))}
	}
}

// readable returns err, or a substitute if its methods would panic, as those of a typed nil pointer
// do.
func readable(err error) (same error) {
	if err == nil {
		return nil
	}
	if pointer := reflect.ValueOf(err); pointer.Kind() == reflect.Pointer && pointer.IsNil() {
		return fmt.Errorf("the handler returned a nil %T as its error, which is a non-nil interface value; return a literal nil", err)
	}
	defer func() {
		if value := recover(); value != nil {
			same = fmt.Errorf("the handler returned a %T that cannot be read: %v", err, value)
		}
	}()
	_ = err.Error()
	// Exercise Is and Unwrap along the whole chain.
	_ = errors.Is(err, errUnknown)
	return err
}

// errUnknown matches no other error.
var errUnknown = errors.New("unknown")

// reasonBytesMax is the broker's limit on a failure reason.
const reasonBytesMax = 4096

// reasonOf returns text as valid UTF-8, truncated to reasonBytesMax.
func reasonOf(text string) string { return cutText(text, reasonBytesMax) }
