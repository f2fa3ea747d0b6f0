// A consumer without a group has no leases, so the broker does not hold back a message while another
// one with its ordering key is being handled. Programs rely on that concurrency, so the client only
// warns.

package qwerq

import "sync"

// runningKeys holds the ordering keys of a subscription's running handlers.
type runningKeys struct {
	mu   sync.Mutex
	keys map[string]*run
}

// watchKeys warns if another running handler has an ordering key of r. It returns a function to call
// when the handler has returned.
func (r *run) watchKeys() (done func()) {
	s := r.subscription
	running := &s.runningKeys
	overlaps := false
	running.mu.Lock()
	if running.keys == nil {
		running.keys = map[string]*run{}
	}
	for _, d := range r.deliveries {
		if d.OrderingKey != "" {
			other := running.keys[d.OrderingKey]
			overlaps = overlaps || other != nil && other != r
			running.keys[d.OrderingKey] = r
		}
	}
	running.mu.Unlock()

	if overlaps {
		const event = "a consumer without a group ignores ordering keys"
		s.client.log.report(line{event: event, queue: s.queue, why: "set its concurrency to 1 to keep the order", once: true})
	}
	return func() {
		running.mu.Lock()
		defer running.mu.Unlock()
		for _, d := range r.deliveries {
			delete(running.keys, d.OrderingKey)
		}
	}
}
