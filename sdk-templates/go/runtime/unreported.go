// Makes sure that somebody learns of a submitted message that has failed: the holder of its receipt,
// the attempt of the handler that submitted it, or else the caller of Close.

package qwerq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
)

// markReported notes that the program has received the error of a completed receipt. It reports
// whether that is the first time, and takes Client.mu.
func (r *Receipt) markReported() bool {
	r.client.mu.Lock()
	defer r.client.mu.Unlock()
	if r.isReported {
		return false
	}
	r.isReported = true
	r.client.unreported.remove(r.err)
	return true
}

func (r *Receipt) hasSucceeded() bool {
	select {
	case <-r.done:
		return r.err == nil
	default:
		return false
	}
}

// handlerSubmits holds the messages that one call of a handler has submitted with its context.
type handlerSubmits struct {
	mu       sync.Mutex
	receipts []*Receipt
	isClosed bool
}

// trackSubmit makes the handler's attempt wait for a receipt, if ctx belongs to a running handler.
func trackSubmit(ctx context.Context, receipt *Receipt) {
	r, _ := ctx.Value(runKey{}).(*run)
	if r == nil || r.decided.Load() {
		return
	}
	s := &r.submits
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isClosed {
		return
	}
	if len(s.receipts) == cap(s.receipts) {
		// Leave as much room as is in use, so that the cost of pruning is amortised.
		s.receipts = slices.DeleteFunc(s.receipts, (*Receipt).hasSucceeded)
		s.receipts = slices.Grow(s.receipts, len(s.receipts))
	}
	s.receipts = append(s.receipts, receipt)
}

// unconfirmedSubmits returns the submits that the ack must wait for, and stops tracking new ones. If
// the attempt cannot fail any more, their failures are left to Close.
func (r *run) unconfirmedSubmits() []*Receipt {
	s := &r.submits
	s.mu.Lock()
	receipts := slices.DeleteFunc(s.receipts, (*Receipt).hasSucceeded)
	s.receipts, s.isClosed = nil, true
	s.mu.Unlock()
	if len(receipts) == 0 {
		return nil
	}

	c := r.subscription.client
	c.mu.Lock()
	defer c.mu.Unlock()
	if !r.holdsLease() {
		return nil
	}
	return receipts
}

// awaitSubmits waits for all results, and returns a failure that no receipt has reported.
func awaitSubmits(ctx context.Context, receipts []*Receipt) error {
	for _, r := range receipts {
		select {
		case <-r.done:
		case <-ctx.Done():
			return fmt.Errorf("a message that the handler submitted is not confirmed: %w", ctx.Err())
		}
	}

	var first error
	for _, r := range receipts {
		if r.err != nil && r.waiters.Load() == 0 && r.markReported() {
			first = cmp.Or(first, r.err)
		}
	}
	if first != nil {
		return fmt.Errorf("the handler did not await a publish, and it failed: %w", first)
	}
	return nil
}

// unreportedFailures holds the failures of submits that the program has not received. It keeps one
// error for each code.
type unreportedFailures []unreportedFailure

type unreportedFailure struct {
	err   error
	count int
}

func (u *unreportedFailures) add(err error) {
	if at := u.index(err); at >= 0 {
		(*u)[at].count++
	} else {
		*u = append(*u, unreportedFailure{err, 1})
	}
}

func (u *unreportedFailures) remove(err error) {
	at := u.index(err)
	if at < 0 {
		return // Close has taken it
	}
	if (*u)[at].count--; (*u)[at].count == 0 {
		*u = slices.Delete(*u, at, at+1)
	}
}

// take forgets all failures, and returns the error of one of them, or nil.
func (u *unreportedFailures) take() error {
	if len(*u) == 0 {
		return nil
	}
	err := (*u)[0].err
	*u = nil
	return err
}

func (u *unreportedFailures) index(err error) int {
	return slices.IndexFunc(*u, func(known unreportedFailure) bool { return brokerCode(known.err) == brokerCode(err) })
}

// brokerCode returns the code of an error from the broker, and zero for other errors.
func brokerCode(err error) Code {
	var said *Error
	if errors.As(err, &said) {
		return said.Code
	}
	return 0
}
