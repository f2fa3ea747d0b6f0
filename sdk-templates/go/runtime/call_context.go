// The context of a call's handler.

package qwerq

import (
	"context"
	"sync"
	"time"
)

// callContext behaves like the result of [context.WithDeadline], but creates that context and its
// timer only when they are needed.
type callContext struct {
	parent   context.Context
	deadline time.Time
	callID   []byte

	mu    sync.Mutex
	own   context.Context
	stop  context.CancelFunc
	ended bool
}

// current returns the context that knows whether this one has ended, and why.
func (c *callContext) current(needsChannel bool) context.Context {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.own != nil:
	case c.ended:
		c.own, c.stop = context.WithCancel(c.parent)
		c.stop()
	case needsChannel || time.Until(c.deadline) <= 0:
		c.own, c.stop = context.WithDeadline(c.parent, c.deadline)
	default:
		return c.parent
	}
	return c.own
}

// end cancels the context when its handler has returned.
func (c *callContext) end() {
	c.mu.Lock()
	c.ended = true
	stop := c.stop
	c.mu.Unlock()
	if stop != nil {
		stop()
	}
}

func (c *callContext) Deadline() (time.Time, bool) { return c.deadline, true }
func (c *callContext) Done() <-chan struct{}       { return c.current(true).Done() }
func (c *callContext) Err() error                  { return c.current(false).Err() }

func (c *callContext) Value(key any) any {
	if key == (handledCallKey{}) {
		return c
	}
	return c.current(false).Value(key)
}

type handledCallKey struct{}

// handledCall returns the ID of the call whose handler's context ctx derives from, or nil. A broker
// that is about to stop still accepts the calls of a running handler.
func handledCall(ctx context.Context) []byte {
	if handled, ok := ctx.Value(handledCallKey{}).(*callContext); ok {
		return handled.callID
	}
	return nil
}

// String keeps package fmt from reading the fields without the lock.
func (c *callContext) String() string { return "qwerq call with deadline " + c.deadline.String() }
