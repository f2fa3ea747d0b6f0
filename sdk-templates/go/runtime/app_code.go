// Errors with an application's own code, which a call handler returns to its caller.

package qwerq

import (
	"cmp"
	"errors"
	"maps"
)

const (
	// The number that all application errors share. Their names tell them apart.
	codeApplication Code = 1200
	// The detail that names the queue whose handler returned an error.
	handlerDetail = "handler"
)

// AppCode is the name of an application error. A call handler returns it, wraps it, or passes it to
// [FailWith], and the caller tests for it with errors.Is. Declare your own in kebab case:
//
//	const ErrCardDeclined qwerq.AppCode = "card-declined"
type AppCode string

const (
	// ErrNotFound means that the requested entity does not exist.
	ErrNotFound AppCode = "not-found"
	// ErrAlreadyExists means that the entity to create exists already.
	ErrAlreadyExists AppCode = "already-exists"
	// ErrPermissionDenied means that the caller is known, but may not make this call.
	ErrPermissionDenied AppCode = "permission-denied"
	// ErrUnauthenticated means that the call has no valid credentials.
	ErrUnauthenticated AppCode = "unauthenticated"
	// ErrFailedPrecondition means that the system is not in the state that the call requires.
	ErrFailedPrecondition AppCode = "failed-precondition"
)

// Error returns the code's name.
func (c AppCode) Error() string { return string(c) }

// FailWith is like [Fail], for an application's code. The details may be nil, and their key
// "handler" is reserved. The error is not retryable, unless code is the name of a retryable [Code].
// An empty code means [ErrInternal].
func FailWith(code AppCode, message string, details map[string]string) error {
	name := cmp.Or(string(code), ErrInternal.String())
	failed := &Error{Code: codeApplication, Name: name, Message: message, Details: maps.Clone(details)}
	for number, known := range codeNames {
		if known == name {
			failed.Code = number
		}
	}
	return failed
}

// FromHandler reports whether a call failed because its handler returned err. The handler may then
// have had effects, whatever the code is.
func FromHandler(err error) bool {
	var failed *Error
	return errors.As(err, &failed) && failed.Details[handlerDetail] != ""
}

// handlerError converts the error of a queue's call handler for its caller. It logs the error
// unless the handler chose its code.
func (c *Client) handlerError(queue string, err error) *wireError {
	var code AppCode
	if errors.As(err, &code) {
		err = FailWith(code, err.Error(), nil)
	}
	sent := toWireError(err)
	// Any other bare Code stays internal, because callers might retry it.
	var failed *Error
	if Code(sent.Code) == ErrInternal && !errors.As(err, &failed) && errors.Is(err, ErrInvalidArgument) {
		sent = toWireError(Fail(ErrInvalidArgument, err.Error()))
	}

	if Code(sent.Code) == ErrInternal {
		c.log.report(failure(line{queue: queue, why: withType(err)}, err))
	} else if isRelayedFault(err) {
		const event = "a handler relayed the failure of its own request; check for it, and return your own code"
		c.log.report(line{event: event, queue: queue, why: err.Error()})
	}

	// Concurrent handlers may return the same error value.
	details := map[string]string{}
	maps.Copy(details, sent.Details)
	details[handlerDetail] = queue
	sent.Details = details
	return sent
}

// isRelayedFault reports whether err is the failure of a request that the handler made. Unlike the
// result of [Fail], that has a cause or names a queue. Passing on an application error or
// invalid-argument does not count, because those are answers.
func isRelayedFault(err error) bool {
	var failed *Error
	if !errors.As(err, &failed) || failed.Code == codeApplication || failed.Code == ErrInvalidArgument {
		return false
	}
	return failed.cause != nil || failed.Details["queue"] != "" || FromHandler(err)
}
