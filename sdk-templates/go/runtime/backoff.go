// Reconnect backoff: exponential with full jitter.

package qwerq

import (
	"math/rand/v2"
	"time"
)

// The backoff resets after a connection has lasted this long.
const goodConnection = 5 * time.Second

type backoff struct {
	policy    Reconnect
	doublings int
	failures  int
}

// next returns the delay before the next attempt, or false if no attempts remain.
func (b *backoff) next() (time.Duration, bool) {
	if b.policy.Attempts < 0 || b.policy.Attempts > 0 && b.failures >= b.policy.Attempts {
		return 0, false
	}
	b.failures++
	longest := b.longest()
	b.doublings++
	return rand.N(longest + 1), true
}

// connected resets the failure count. The delay resets only once the connection proves stable.
func (b *backoff) connected() { b.failures = 0 }

// connectedFor records the lifetime of a connection that has closed.
func (b *backoff) connectedFor(lasted time.Duration) {
	if lasted >= goodConnection {
		b.doublings = 0
	}
}

func (b *backoff) longest() time.Duration {
	longest := max(b.policy.First, 0)
	for range b.doublings {
		if longest >= b.policy.Max {
			break
		}
		longest *= 2
	}
	return max(min(longest, b.policy.Max), 0)
}
