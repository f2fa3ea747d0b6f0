// Detects a handler that waits for a job which needs the handler's own slot. Another process may
// still run that job, so the wait is only reported, and never refused.

package qwerq

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
)

// runKey is the context key of a handler's call.
type runKey struct{}

// slotWaits counts the waiting calls of a shared limit, or of a handler without one.
type slotWaits struct {
	size int32
	// The names of the queues whose handlers take these slots.
	queues  sync.Map
	waiting atomic.Int32
}

// beginWait records a wait for a job of queue, and logs when the calls in all slots wait. If ctx
// belongs to a call whose slot the job needs, cause explains that. Call end after the wait.
func (c *Client) beginWait(ctx context.Context, queue string) (cause string, end func()) {
	r, _ := ctx.Value(runKey{}).(*run)
	if r == nil || r.decided.Load() {
		return "", func() {}
	}
	slots := r.subscription.slots
	if _, isNeeded := slots.queues.Load(queue); !isNeeded {
		return "", func() {}
	}

	const text = "the waiting handler holds a slot of the concurrency limit (%d) that queue %s needs too; run that job under another limit"
	cause = fmt.Sprintf(text, slots.size, queue)
	if r.waits.Add(1) == 1 && slots.waiting.Add(1) >= slots.size {
		c.log.report(line{event: "possible deadlock: every slot is held by a handler that waits for another job", why: cause})
	}
	return cause, func() {
		if r.waits.Add(-1) == 0 {
			slots.waiting.Add(-1)
		}
	}
}
