// The context of one call of a handler that has no Timeout. It outlives the call, because the
// handler may leave work behind that uses it.

package qwerq

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

// handlerContext ends when its own call is cancelled, or when the context of all calls ends. It
// makes its channel only when that is needed, so a short handler pays nothing for it.
type handlerContext struct {
	all context.Context
	run *run

	once   sync.Once
	isMade atomic.Bool
	own    context.Context
	stop   context.CancelCauseFunc
}

func (c *handlerContext) make() {
	c.once.Do(func() {
		all := c.all
		own, stop := context.WithCancelCause(context.WithoutCancel(all))
		// A plain child would stay in the list of its parent until the worker stops. This one stays
		// only while the program refers to it.
		forget := context.AfterFunc(all, func() { stop(context.Cause(all)) })
		runtime.AddCleanup(c, func(forget func() bool) { forget() }, forget)
		c.own, c.stop = own, stop
		c.isMade.Store(true)
	})
}

func (c *handlerContext) cancel(cause error) {
	c.make()
	c.stop(cause)
}

// current is the context that knows whether this one has ended, and why.
func (c *handlerContext) current() context.Context {
	if c.all.Err() != nil {
		c.cancel(context.Cause(c.all))
	}
	if c.isMade.Load() {
		return c.own
	}
	return c.all
}

func (c *handlerContext) Done() <-chan struct{} {
	c.make()
	return c.current().Done()
}

func (c *handlerContext) Value(key any) any {
	if key == (runKey{}) {
		return c.run
	}
	return c.current().Value(key)
}

func (c *handlerContext) Err() error                  { return c.current().Err() }
func (c *handlerContext) Deadline() (time.Time, bool) { return c.all.Deadline() }
