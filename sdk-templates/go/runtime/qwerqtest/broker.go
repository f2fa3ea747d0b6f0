// Package qwerqtest tests handlers without a broker. Its Broker takes a broker's place on this machine: a client connects to it, a Worker runs on
// it, and the test gives the handlers messages, sees what became of each, and sees what they publish.
//
// It keeps nothing: no retries, no dead letter queue, no contracts, no limits. Calls go to whoever serves their queue on the same Broker.
package qwerqtest

import (
	"encoding/binary"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
)

// Broker stands in for a broker.
type Broker struct {
	t        testing.TB
	listener net.Listener
	serving  sync.WaitGroup

	mu sync.Mutex
	// Ends the wait of those who wait for a change of what is below.
	changed     chan struct{}
	closed      bool
	connections map[*connection]struct{}
	consumers   []*consumer
	published   []Published
	delayed     []delayed // neither replaced nor cancelled
	seqs        map[string]uint64
	given       map[uint64]*given // by lease
	lastLease   uint64
	calls       map[uint64]call
	lastCall    uint64
}

// consumer is an open subscription.
type consumer struct {
	connection   *connection
	subscription uint64
	queue, group string
	serves       bool
}

// delayed is a delayed message with its id.
type delayed struct {
	Published
	id string
}

// given is a message that a handler has.
type given struct {
	connection *connection
	settled    chan Handled
}

// call is one that waits for its reply.
type call struct {
	caller  *connection
	request uint32
}

// Message is a message for a handler.
type Message struct {
	// Body is the message; nil: Payload.
	Body proto.Message
	// Payload is what reaches the handler as it is, such as one that does not decode.
	Payload []byte
	// Headers are the message's headers.
	Headers map[string]string
	// OrderingKey is the message's ordering key.
	OrderingKey string
	// Group is the consumer group that gets it. Default: the first that consumes the queue.
	Group string
	// Attempt is which delivery it is. Default: 1.
	Attempt uint32
	// PublishedAt is when it was published. Default: now.
	PublishedAt time.Time
	// Lane is the message's lane.
	Lane string
	// Priority is the message's priority; nil: 4.
	Priority *int
	// DelayKey is the message's delay key.
	DelayKey string
}

// Settlement is what a consumer says about a message in the end.
type Settlement string

const (
	// Acked: it is done.
	Acked Settlement = "acked"
	// Nacked: the attempt failed; a broker delivers the message again.
	Nacked Settlement = "nacked"
	// Snoozed: a broker delivers the message again after RetryAfter, and counts no attempt.
	Snoozed Settlement = "snoozed"
	// Rejected: it is hopeless; a broker makes it a dead letter.
	Rejected Settlement = "rejected"
	// Released: it goes back as if it had not been delivered.
	Released Settlement = "released"
	// Lost: the consumer's connection ended before it was settled.
	Lost Settlement = "lost"
)

// Handled is what became of a message.
type Handled struct {
	// Settlement is what the consumer said.
	Settlement Settlement
	// Reason is why it was nacked or rejected.
	Reason string
	// RetryAfter is when it is to be delivered again, from now; nil: when the queue says.
	RetryAfter *time.Duration
}

// Published is a message that was published.
type Published struct {
	// Queue is where it went.
	Queue string
	// Payload is the message, encoded.
	Payload []byte
	// Headers are its headers.
	Headers map[string]string
	// OrderingKey is its ordering key.
	OrderingKey string
	// IdempotencyKey is its idempotency key.
	IdempotencyKey string
	// Delay is how much later it is to be delivered.
	Delay time.Duration
	// Lane is its lane.
	Lane string
	// Priority is its priority; nil: the publisher gave none.
	Priority *int
	// DelayKey is its delay key.
	DelayKey string
}

// Decode reads the message into body.
func (p Published) Decode(body proto.Message) error { return proto.Unmarshal(p.Payload, body) }

// handlerTimeout is how long a test waits for a handler that nobody has started.
const handlerTimeout = time.Minute

// NewBroker starts a broker that ends with the test.
func NewBroker(t testing.TB) *Broker {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	b := &Broker{
		t: t, listener: listener, changed: make(chan struct{}), connections: map[*connection]struct{}{}, seqs: map[string]uint64{},
		given: map[uint64]*given{}, calls: map[uint64]call{},
	}
	b.serving.Add(1)
	go b.accept()
	t.Cleanup(b.close)
	return b
}

// Address is where clients connect to.
func (b *Broker) Address() string { return b.listener.Addr().String() }

// Deliver gives a message to whoever consumes the queue, and waits until it is settled. It waits up to a minute for a consumer, which may be
// starting.
func (b *Broker) Deliver(queue string, message Message) Handled {
	b.t.Helper()
	return b.DeliverAll(queue, message)[0]
}

// DeliverAll gives several messages to one consumer of the queue, such as a handler of batches, and waits until all are settled: the result of
// each, in their order.
func (b *Broker) DeliverAll(queue string, messages ...Message) []Handled {
	b.t.Helper()
	payloads := make([][]byte, len(messages))
	for i, message := range messages {
		payloads[i] = message.Payload
		if message.Body != nil {
			payload, err := proto.Marshal(message.Body)
			if err != nil {
				b.t.Fatal(err)
			}
			payloads[i] = payload
		}
	}
	if len(messages) == 0 {
		return nil
	}
	to := b.consumerOf(queue, messages[0].Group)
	if to == nil {
		b.t.Fatalf("qwerqtest: nobody consumes queue %q in group %q; does the test run the worker?", queue, messages[0].Group)
	}
	waits := b.hand(to, messages, payloads)
	results := make([]Handled, len(waits))
	for i, wait := range waits {
		results[i] = <-wait
	}
	return results
}

// Published is what was published to the queue, in order. What Publish has returned for is in it.
func (b *Broker) Published(queue string) []Published {
	b.mu.Lock()
	defer b.mu.Unlock()
	var published []Published
	for _, p := range b.published {
		if p.Queue == queue {
			published = append(published, p)
		}
	}
	return published
}

// Delayed is the delayed messages of the queue that were neither replaced nor cancelled, in order. None of them falls due.
func (b *Broker) Delayed(queue string) []Published {
	b.mu.Lock()
	defer b.mu.Unlock()
	var left []Published
	for _, d := range b.delayed {
		if d.Queue == queue {
			left = append(left, d.Published)
		}
	}
	return left
}

// remove takes out the delayed message of the queue that has this delay key or this id, and reports whether there was one. Under the lock.
func (b *Broker) remove(queue, delayKey, id string) bool {
	at := slices.IndexFunc(b.delayed, func(d delayed) bool {
		return d.Queue == queue && (delayKey != "" && d.DelayKey == delayKey || d.id == id)
	})
	if at >= 0 {
		b.delayed = slices.Delete(b.delayed, at, at+1)
	}
	return at >= 0
}

// consumerOf waits for a consumer of the queue; nil: there is none.
func (b *Broker) consumerOf(queue, group string) *consumer {
	over := time.NewTimer(handlerTimeout)
	defer over.Stop()
	for {
		b.mu.Lock()
		to, changed := b.find(queue, group, false), b.changed
		b.mu.Unlock()
		if to != nil {
			return to
		}
		select {
		case <-changed:
		case <-over.C:
			return nil
		}
	}
}

// find gives who consumes or serves the queue, in that group if one is named. Under the lock.
func (b *Broker) find(queue, group string, serves bool) *consumer {
	at := slices.IndexFunc(b.consumers, func(c *consumer) bool {
		return c.queue == queue && c.serves == serves && (group == "" || c.group == group)
	})
	if at < 0 {
		return nil
	}
	return b.consumers[at]
}

// change wakes whoever waits. Under the lock.
func (b *Broker) change() {
	close(b.changed)
	b.changed = make(chan struct{})
}

// hand sends messages in one frame and gives where their settlements arrive.
func (b *Broker) hand(to *consumer, messages []Message, payloads [][]byte) []chan Handled {
	b.mu.Lock()
	defer b.mu.Unlock()
	deliver := number(nil, 1, to.subscription)
	waits := make([]chan Handled, len(messages))
	for i, message := range messages {
		b.lastLease++
		waits[i] = make(chan Handled, 1)
		b.given[b.lastLease] = &given{to.connection, waits[i]}
		deliver = bytes(deliver, 2, message.encode(b.lastLease, b.seqs[to.queue], payloads[i]))
		b.seqs[to.queue]++
	}
	to.connection.send(opMessage, 0, deliver)
	return waits
}

func (m *Message) encode(lease, seq uint64, payload []byte) []byte {
	publishedAt := m.PublishedAt
	if publishedAt.IsZero() {
		publishedAt = time.Now()
	}
	encoded := bytes(nil, 1, leaseID(lease))
	encoded = number(encoded, 2, seq)
	encoded = number(encoded, 3, uint64(max(m.Attempt, 1)))
	encoded = number(encoded, 5, uint64(time.Hour.Milliseconds()))
	encoded = bytes(encoded, 6, messageID(lease))
	encoded = number(encoded, 7, uint64(max(publishedAt.UnixMilli(), 0)))
	for name, value := range m.Headers {
		encoded = bytes(encoded, 9, bytes(bytes(nil, 1, []byte(name)), 2, []byte(value)))
	}
	encoded = bytes(encoded, 10, []byte(m.OrderingKey))
	encoded = bytes(encoded, 11, []byte(m.Lane))
	if m.Priority != nil {
		encoded = present(encoded, 12, uint64(*m.Priority))
	}
	encoded = bytes(encoded, 13, []byte(m.DelayKey))
	return bytes(encoded, 15, payload)
}

func leaseID(lease uint64) []byte { return binary.BigEndian.AppendUint64(make([]byte, 16, 24), lease) }

func messageID(n uint64) []byte { return binary.BigEndian.AppendUint64(make([]byte, 8, 16), n) }

// settle tells the test what became of a message; false: nobody has it.
func (b *Broker) settle(id []byte, handled Handled) bool {
	if len(id) != 24 {
		return false
	}
	lease := binary.BigEndian.Uint64(id[16:])
	holder, ok := b.given[lease]
	if ok {
		delete(b.given, lease)
		holder.settled <- handled
	}
	return ok
}

func (b *Broker) close() {
	b.mu.Lock()
	b.closed = true
	b.listener.Close()
	for c := range b.connections {
		c.conn.Close()
	}
	b.mu.Unlock()
	b.serving.Wait()
}
