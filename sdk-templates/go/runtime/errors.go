// Error types. The broker's error codes are in code.go and codes.go.

package qwerq

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
)

var (
	// ErrClosed is returned after the client was closed or gave up reconnecting.
	ErrClosed = errors.New("qwerq: the client is closed; dial a new one")
	// ErrDisconnected means that the connection was lost before the reply arrived. Only this
	// request fails; the client reconnects automatically. See [DisconnectedError] for whether the
	// request may have taken effect.
	ErrDisconnected = errors.New("qwerq: disconnected")
	// ErrConnect means that no broker could be reached. See [ConnectError] for the addresses tried.
	ErrConnect = errors.New("qwerq: no broker reached")
	// ErrProtocol means that the connection was closed because of a protocol violation.
	ErrProtocol = errors.New("qwerq: protocol error")
	// ErrEnded is returned after a subscription or its client was closed.
	ErrEnded = errors.New("qwerq: the subscription has ended; subscribe again")
)

// Error describes why the broker, the client or a responder failed a request. Use errors.Is to test
// for its [Code] or [AppCode].
type Error struct {
	// Code is the stable error code.
	Code Code
	// Name is the code's stable name, such as "queue-full". It is set even if this client does not
	// know the code.
	Name string
	// Message is a human-readable description of the problem and how to fix it.
	Message string
	// Details holds machine-readable context, under keys such as "path", "offset", "type",
	// "version", "limit" and "queue".
	Details map[string]string
	// RetryAfter is the suggested delay before retrying, or zero if there is no suggestion.
	RetryAfter time.Duration
	cause      error
}

// Fail returns an [*Error] with the given code and message. Return it from a call handler to pass
// both to the caller unchanged. For an application's own code, see [FailWith].
func Fail(code Code, message string) error {
	return &Error{Code: code, Name: code.String(), Message: message}
}

func (e *Error) Error() string {
	text := fmt.Sprintf("%s (%d): %s", e.Name, uint32(e.Code), e.Message)
	// Other codes name no queue, because programs forward and compare their text.
	if queue := e.Details[handlerDetail]; e.Code == codeApplication && !strings.Contains(e.Message, queue) {
		text += " (calling " + queue + ")"
	}
	return text
}

// Is reports whether target is e's [Code] or [AppCode], as in errors.Is(err, qwerq.ErrQueueFull).
func (e *Error) Is(target error) bool { return target == e.Code || target == AppCode(e.Name) }

// Unwrap returns the client-side cause, if any, such as [context.DeadlineExceeded].
func (e *Error) Unwrap() error { return e.cause }

// Path returns the path of the field that violates the contract, such as "lines[3].price.units", or
// "" if the error names no field.
func (e *Error) Path() string { return e.Details["path"] }

// BrokenRule is a value rule of the contract that a message breaks.
type BrokenRule struct {
	// Field is the path of the field, such as lines[3].quantity; empty for a rule of the whole
	// message.
	Field string
	// Rule is the ID of the rule, such as int64.gt.
	Rule string
	// Message describes the rule's requirement.
	Message string
}

// BrokenRules lists the value rules that a refused message breaks, 20 at most. The list is empty
// for other errors.
func (e *Error) BrokenRules() (rules []BrokenRule) {
	for suffix := ""; e.Code == ErrSchemaViolation; suffix = "." + strconv.Itoa(len(rules)+1) {
		rule := BrokenRule{e.Details["path"+suffix], e.Details["rule"+suffix], e.Details["rule_message"+suffix]}
		if rule.Rule == "" && rule.Message == "" {
			break
		}
		rules = append(rules, rule)
	}
	return rules
}

// Offset returns the byte offset of a contract violation within the payload, and reports whether
// the error has one.
func (e *Error) Offset() (uint64, bool) {
	offset, err := strconv.ParseUint(e.Details["offset"], 10, 64)
	return offset, err == nil
}

// DisconnectedError is returned when the connection is lost before the reply arrives.
type DisconnectedError struct {
	// MaybeStored is true if the request was sent, so it may have taken effect.
	MaybeStored bool
}

// errCallDisconnected is the error of a sent call whose connection ended. Unlike a publish, a call
// has no key.
var errCallDisconnected = &DisconnectedError{MaybeStored: true}

func (e *DisconnectedError) Error() string {
	if e == errCallDisconnected {
		return "qwerq: the connection ended before the reply arrived; the call may have run"
	}
	if e.MaybeStored {
		return "qwerq: the connection was lost before the broker replied; the request may have been carried out " +
			"(publish with an idempotency key to have the client retry automatically)"
	}
	return "qwerq: the connection was lost before the request was sent; send it again"
}

// Is reports whether target is [ErrDisconnected].
func (e *DisconnectedError) Is(target error) bool { return target == ErrDisconnected }

// UnconfirmedError is returned when the context is done before the broker confirms a publish. It
// wraps [context.DeadlineExceeded] or [context.Canceled].
type UnconfirmedError struct {
	// MaybeStored is true if the message was sent, so the broker may have stored it. If it is
	// false, the message was not sent and never will be.
	MaybeStored bool
	cause       error
}

func (e *UnconfirmedError) Error() string {
	if e.MaybeStored {
		return fmt.Sprintf("qwerq: maybe stored: the message was sent, but the broker did not confirm it in time (%v)", e.cause)
	}
	return fmt.Sprintf("qwerq: not sent: the context ended before the message could be sent (%v)", e.cause)
}

// Unwrap returns the context's error.
func (e *UnconfirmedError) Unwrap() error { return e.cause }

// BatchError is returned when some messages in a batch were not accepted. It wraps the error of the
// first failed message.
type BatchError struct {
	// Results holds one result per message, in input order.
	Results []Result
}

func (e *BatchError) first() (position, refused int) {
	for i, result := range e.Results {
		if result.Err != nil {
			if refused == 0 {
				position = i
			}
			refused++
		}
	}
	return position, refused
}

func (e *BatchError) Error() string {
	position, refused := e.first()
	return fmt.Sprintf("qwerq: %d of %d messages were not accepted; the first of them is message %d: %v",
		refused, len(e.Results), position+1, e.Results[position].Err)
}

// Unwrap returns the error of the first failed message.
func (e *BatchError) Unwrap() error {
	position, _ := e.first()
	return e.Results[position].Err
}

// ConnectError is returned when no broker can be reached.
type ConnectError struct {
	// Tried lists the address and error of each connection attempt.
	Tried []string
	last  error
	// Retry delay if the cluster is reachable but has no leader, otherwise zero.
	electing time.Duration
	// At least one attempt timed out.
	slow bool
	// A broker was ready, but turned the client away.
	refused bool
}

func (e *ConnectError) Error() string {
	return "qwerq: cannot reach a broker (tried " + strings.Join(e.Tried, ", ") + "); is it running, and is the address right?"
}

// Is reports whether target is [ErrConnect].
func (e *ConnectError) Is(target error) bool { return target == ErrConnect }

// Unwrap returns the error of the last attempt.
func (e *ConnectError) Unwrap() error { return e.last }

// DecodeError is returned when a payload cannot be decoded as the contract's message type.
type DecodeError struct {
	// Queue is the name of the queue that the message came from.
	Queue string
	// Seq is the message's sequence number, or 0 for a call or a result.
	Seq uint64
	// MessageType is the full protobuf name that was expected.
	MessageType string
	cause       error
}

func (e *DecodeError) Error() string {
	return fmt.Sprintf("qwerq: the payload (queue %s, seq %d) is not a %s: %v; reject it to dead-letter it", e.Queue, e.Seq, e.MessageType, e.cause)
}

// Unwrap returns the underlying protobuf error.
func (e *DecodeError) Unwrap() error { return e.cause }

// IsRetryable reports whether the failed request may succeed if repeated. This includes a publish
// interrupted by a disconnect. Without an [IdempotencyKey], repeating such a publish may store the
// message twice.
func IsRetryable(err error) bool {
	var said *Error
	if errors.As(err, &said) {
		return said.Code.unavailable()
	}
	return errors.Is(err, ErrDisconnected) || errors.Is(err, ErrConnect)
}

func protocolError(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrProtocol, fmt.Sprintf(format, args...))
}

func staleLease() error {
	return Fail(ErrStaleLease, "the lease expired, was already settled, or was lost with its connection or subscription; "+
		"an unsettled message is delivered again, so settle the new delivery")
}

// fromWire converts a protocol error message to a Go error.
func (e *wireError) fromWire() error {
	if e == nil {
		return nil
	}
	said := &Error{
		Code: Code(e.Code), Name: e.Name, Message: e.Message, Details: e.Details,
		RetryAfter: duration(e.RetryAfterMS),
	}
	if said.Code.protocol() {
		return fmt.Errorf("%w: %w", ErrProtocol, said)
	}
	return said
}

func toWireError(err error) *wireError {
	var said *Error
	if errors.As(err, &said) {
		return &wireError{Code: uint32(said.Code), Name: said.Name, Message: said.Message, Details: said.Details, RetryAfterMS: milliseconds(said.RetryAfter)}
	}
	code := ErrInternal
	if errors.Is(err, context.DeadlineExceeded) {
		code = ErrTimeout
	}
	return &wireError{Code: uint32(code), Name: code.String(), Message: err.Error()}
}

// notLeader returns the ErrNotLeader error in err's chain, or nil.
func notLeader(err error) *Error {
	var said *Error
	if errors.As(err, &said) && said.Code == ErrNotLeader {
		return said
	}
	return nil
}

// callLost returns the error for a call whose outcome is unknown after a failover.
func callLost() error {
	return Fail(ErrResponderLost,
		"the leader changed, or the connection to it was lost, while the call was under way; whether it ran is not known")
}

func isOverloaded(err error) bool { return errors.Is(err, ErrOverloaded) }

func retryAfter(err error) time.Duration {
	var said *Error
	if errors.As(err, &said) {
		return said.RetryAfter
	}
	return 0
}

// duration converts milliseconds to a Duration, saturating on overflow.
func duration(ms uint64) time.Duration {
	const longest = uint64(1<<63-1) / uint64(time.Millisecond)
	return time.Duration(min(ms, longest)) * time.Millisecond
}

// milliseconds rounds up, so that a short wait does not become none.
func milliseconds(d time.Duration) uint64 {
	if d <= 0 {
		return 0
	}
	return uint64((d-1)/time.Millisecond) + 1
}
