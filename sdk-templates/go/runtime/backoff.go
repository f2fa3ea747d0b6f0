// Reconnect backoff: exponential with full jitter, shortened while a broker hands over.

package qwerq

import (
	"math/rand/v2"
	"time"
)

const (
	// The backoff resets after a connection has lasted this long.
	goodConnection = 5 * time.Second
	// A connection that was made without delay must last this long to earn another such attempt.
	briefConnection = time.Second
	// For failoverWindow after losing a cluster's leader, delays are at most failoverPauseMax.
	failoverWindow   = 3 * time.Second
	failoverPauseMax = 100 * time.Millisecond
	// Maximum delay while there are leases to claim, which the broker reserves only briefly.
	claimPauseMax = time.Second
	// Maximum delay while no broker is ready, unless the program has set a policy.
	outagePauseMax = time.Second
)

type backoff struct {
	policy    Reconnect
	isDefault bool // the program has left the delays to the client
	doublings int
	failures  int
	// Whether the next attempt has no delay, and whether the last one had none.
	immediate, wasImmediate bool
	failoverUntil           time.Time
}

// hurryAfter shortens the next delays, so that the leases of the lost session are claimed in time.
func (b *backoff) hurryAfter(lost *session) {
	if b.policy.Attempts < 0 {
		return
	}
	isFlapping := b.wasImmediate && lost.lasted() < briefConnection
	b.immediate = !isFlapping
	if lost.agreed.cluster {
		b.failoverUntil = time.Now().Add(failoverWindow)
	}
}

// isFailingOver reports whether failed attempts are still expected while a new leader takes over.
func (b *backoff) isFailingOver() bool { return time.Now().Before(b.failoverUntil) }

// nextAfter is like next for a reconnect whose last attempt failed with err. Shortened delays never
// use up a limited number of attempts, which would make the client give up sooner.
func (b *backoff) nextAfter(err error, hasClaims bool) (time.Duration, bool) {
	b.wasImmediate, b.immediate = b.immediate, false
	if b.wasImmediate {
		return 0, true
	}
	if b.isFailingOver() {
		return rand.N(failoverPauseMax), true
	}

	var pause time.Duration
	ok := true
	if b.isDefault && isOutage(err) && b.longest() > outagePauseMax {
		pause = rand.N(outagePauseMax)
	} else {
		pause, ok = b.next()
	}
	if electing, isElecting := electingFor(err); isElecting {
		// The cluster is reachable and elections are short, so retry soon.
		pause = max(electing, min(pause, electionPauseMax)) + rand.N(electing+1)
	}
	if hasClaims && b.policy.Attempts == 0 {
		pause = min(pause, claimPauseMax)
	}
	return pause, ok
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
