// Client-generated idempotency keys, which make publishes safe to resend after a restart or a
// failover.
//
// The broker tracks them separately from user keys, keeping a few per client rather than one per
// message. docs/reference/protocol.md specifies the format. All state is guarded by Client.mu.

package qwerq

import (
	"math/rand/v2"
	"strconv"
	"time"
)

const (
	// Prefix of every retry key.
	retryMark = "\x01"
	// Length of the random client ID.
	retryClientChars = 8
	// How many of a client's latest numbers the broker remembers. Older publishes could be stored
	// twice.
	retryNumbersKept = 65_536
	// How long a publish whose connection was lost is retried. The broker remembers its key for
	// longer.
	retryBudget = 2 * time.Minute
)

// retryKeys numbers a client's publishes.
type retryKeys struct {
	client  string
	first   uint64 // the first number that is not settled
	settled []bool // indexed by number minus first
}

func newRetryKeys() *retryKeys {
	const alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"
	client := make([]byte, retryClientChars)
	for i := range client {
		client[i] = alphabet[rand.IntN(len(alphabet))]
	}
	return &retryKeys{client: string(client), first: 1}
}

// take returns the next number and key. The key includes the distance to the oldest pending
// publish, so that the broker can forget earlier ones.
func (k *retryKeys) take() (number uint64, key string) {
	back := uint64(len(k.settled))
	number = k.first + back
	k.settled = append(k.settled, false)
	text := append(append(make([]byte, 0, 64), retryMark...), k.client...)
	text = append(strconv.AppendUint(text, number, 10), '.')
	return number, string(strconv.AppendUint(text, back, 10))
}

// settle records that a publish will never be resent.
func (k *retryKeys) settle(number uint64) {
	k.settled[number-k.first] = true
	for len(k.settled) > 0 && k.settled[0] {
		k.settled = k.settled[1:]
		k.first++
	}
}

// next returns the number of the next key.
func (k *retryKeys) next() uint64 { return k.first + uint64(len(k.settled)) }

// isKept reports whether number is still within the broker's deduplication range.
func (k *retryKeys) isKept(number uint64) bool {
	return k.next()-number <= retryNumbersKept
}
