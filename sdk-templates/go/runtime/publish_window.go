// Publisher backpressure: a FIFO semaphore over unconfirmed messages and bytes.

package qwerq

import (
	"context"
	"sync"
	"time"
)

type window struct {
	maxMessages int
	maxBytes    int

	mu       sync.Mutex
	messages int // taken
	bytes    int
	line     []*taker
	closed   bool
	takenAt  time.Time // when it was last empty
}

type taker struct {
	messages, bytes int
	ready           chan error
}

func newWindow(messages, bytes int) *window { return &window{maxMessages: messages, maxBytes: bytes} }

// cost returns a payload's window usage, capped at the window size.
func (w *window) cost(payloadBytes int) int { return min(payloadBytes, w.maxBytes) }

// take acquires capacity in FIFO order. On error, nothing is acquired.
func (w *window) take(ctx context.Context, messages, bytes int) error {
	w.mu.Lock()
	if w.closed {
		w.mu.Unlock()
		return ErrClosed
	}
	if len(w.line) == 0 && w.fits(messages, bytes) {
		if w.messages == 0 {
			w.takenAt = time.Now()
		}
		w.messages += messages
		w.bytes += bytes
		w.mu.Unlock()
		return nil
	}
	t := &taker{messages, bytes, make(chan error, 1)}
	w.line = append(w.line, t)
	w.mu.Unlock()
	select {
	case err := <-t.ready:
		return err
	case <-ctx.Done():
		return w.leave(t, ctx.Err())
	}
}

// leave removes a waiter, and releases any capacity that it was granted concurrently.
func (w *window) leave(t *taker, err error) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	for i, waiting := range w.line {
		if waiting == t {
			w.line = append(w.line[:i], w.line[i+1:]...)
			w.admit()
			return err
		}
	}
	if <-t.ready == nil {
		w.messages -= t.messages
		w.bytes -= t.bytes
		w.admit()
	}
	return err
}

// busySince returns when the window was last empty, and whether it is in use now.
func (w *window) busySince() (time.Time, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.takenAt, w.messages > 0
}

// give releases capacity.
func (w *window) give(messages, bytes int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.messages -= messages
	w.bytes -= bytes
	w.admit()
}

// close fails current and future waiters with ErrClosed.
func (w *window) close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.closed = true
	for _, t := range w.line {
		t.ready <- ErrClosed
	}
	w.line = nil
}

func (w *window) admit() {
	for len(w.line) > 0 && w.fits(w.line[0].messages, w.line[0].bytes) {
		t := w.line[0]
		w.line = w.line[1:]
		w.messages += t.messages
		w.bytes += t.bytes
		t.ready <- nil
	}
}

func (w *window) fits(messages, bytes int) bool {
	return w.messages+messages <= w.maxMessages && w.bytes+bytes <= w.maxBytes
}
