// What a handler's result means for its message.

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

// Reject makes an error that a message is rejected for: it goes to failure handling at once, which is the dead letter queue unless the queue
// says otherwise. Without an error it is rejected all the same, with no reason.
func Reject(err error) error { return &rejection{reasonFor(err), here()} }

// RetryAfter makes an error after which a message is delivered again when so much time has passed, instead of the queue's backoff. The error is the
// reason, and may be nil. A negative delay is zero, with a warning in the log.
func RetryAfter(delay time.Duration, err error) error { return &delayed{reasonFor(err), delay, here()} }

// Snooze makes the result of a handler that means "try later". The message comes again after delay, keeps its ordering key, and loses no attempt.
// A broker before 0.1.1 counts one. A negative delay gives an error that fails the attempt.
func Snooze(delay time.Duration) error {
	return cmp.Or[error](checkDuration("delay of the snooze", &delay), snoozed(delay))
}

// IsSnooze reports whether the result of a handler snoozes its messages, which is no failure. A Reject or a RetryAfter in the same error goes first.
func IsSnooze(err error) bool {
	return err != nil && errors.As(err, new(snoozed)) && !errors.As(err, new(*rejection)) && !errors.As(err, new(*delayed))
}

const snoozedOnOldBroker = "snoozed, but this broker is older than 0.1.1 and counts an attempt"

type snoozed time.Duration

func (s snoozed) Error() string { return "snoozed for " + time.Duration(s).String() }

func (s snoozed) say() say {
	return say{op: opNack, snooze: true, hasDelay: true, delayMS: milliseconds(time.Duration(s)), reason: "snoozed"}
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

var errGoexit = errors.New("the handler ended its goroutine")

type panicked struct{ with, stack string }

func (p *panicked) Error() string { return "the handler panicked: " + p.with }

// failure completes the line about a handler's error.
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

// withType is the text of an error after the first type in its chain that says something: `net.OpError: dial tcp: connection refused`.
func withType(err error) string {
	for cause, depth := err, 0; cause != nil && depth < 16; cause, depth = errors.Unwrap(cause), depth+1 {
		name := strings.TrimLeft(fmt.Sprintf("%T", cause), "*")
		if !strings.HasPrefix(name, "errors.") && !strings.HasPrefix(name, "fmt.") && !strings.HasPrefix(name, "qwerq.") {
			return name + ": " + err.Error()
		}
	}
	return err.Error()
}

// verdict is what is said about a message whose handler has returned err. ctx has ended when the program stops; graceful is the handler's own.
func verdict(ctx, graceful context.Context, err error) say {
	if err == nil {
		return say{op: opAck}
	}
	var rejected *rejection
	var later *delayed
	var snooze snoozed
	switch {
	case errors.As(err, &rejected):
		return say{op: opReject, reason: reasonOf(err.Error())}
	case errors.As(err, &later):
		return say{op: opNack, hasDelay: true, delayMS: milliseconds(later.delay), reason: reasonOf(err.Error())}
	case errors.As(err, &snooze):
		return snooze.say()
	case graceful.Err() == nil && ctx.Err() != nil && errors.Is(err, ctx.Err()):
		// It did not want to begin after the stop.
		return say{op: opRelease}
	default:
		return say{op: opNack, reason: reasonOf(withType(err))}
	}
}

// readable gives the error that a function has returned, or one instead of it whose methods do not panic. Those of a nil pointer do, and Go does not take
// a nil pointer for nil when it is returned as an error.
func readable(err error) (same error) {
	if err == nil {
		return nil
	}
	if pointer := reflect.ValueOf(err); pointer.Kind() == reflect.Pointer && pointer.IsNil() {
		return fmt.Errorf("the handler returned a nil %T as its error, which Go does not take for nil; return nil itself", err)
	}
	defer func() {
		if what := recover(); what != nil {
			same = fmt.Errorf("the handler returned a %T that cannot be read: %v", err, what)
		}
	}()
	_ = err.Error()
	// This calls the other methods, of all errors that are in it.
	_ = errors.Is(err, errUnknown)
	return err
}

// errUnknown is in no other error.
var errUnknown = errors.New("unknown")

// reasonBytesMax is as much as the broker keeps of a reason.
const reasonBytesMax = 4096

// reasonOf is a text as the protocol can carry it.
func reasonOf(text string) string { return cutText(text, reasonBytesMax) }
