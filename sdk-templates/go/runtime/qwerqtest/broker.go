// Package qwerqtest tests handlers without a broker. Its Broker takes a broker's place on this machine: a client connects to it, a Worker runs on
// it, and the test gives the handlers messages, sees what became of each, and sees what they publish.
//
// It has no dead letter queue, no contracts and no limits, and no time passes. Calls go to whoever serves their queue on the same Broker. What is
// published reaches a handler only after Forward.
package qwerqtest

import (
	"encoding/binary"
	"errors"
	"net"
	"slices"
	"strconv"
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
	stored      []*stored // in the order of their publishes
	forwarded   []string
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

// given is a message that a handler has.
type given struct {
	connection *connection
	settled    chan Handled
	progress   *Progress
	stored     *stored // nil: the test has delivered it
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
	// Parts says how the parts have ended that it has waited for; nil: it has not waited for any.
	Parts *PartCounts

	id []byte
}

// PartCounts says how the parts of a message have ended.
type PartCounts struct {
	// Acknowledged, Failed and Missing are all parts together.
	Acknowledged, Failed, Missing int
}

// Progress is how far a handler has said that it is.
type Progress struct {
	// Percent is from 0 to 100.
	Percent int
	// Text says what the handler did then.
	Text string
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
	// Progress is the handler's last report; nil: it has made none.
	Progress *Progress

	// A pointer, so that tests can compare values of Handled.
	result *[]byte
}

// Result is that of the ack, encoded; nil: it had none.
func (h Handled) Result() []byte {
	if h.result == nil {
		return nil
	}
	return *h.result
}

// Decode reads the result into body.
func (h Handled) Decode(body proto.Message) error {
	if h.result == nil {
		return errors.New("qwerqtest: the message was " + string(h.Settlement) + " without a result")
	}
	return proto.Unmarshal(*h.result, body)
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
	// MaxDelay is its longest delay.
	MaxDelay time.Duration
	// UniqueKey is its unique key.
	UniqueKey string
	// Parts is how many parts it waits for; nil: it waits for none.
	Parts *int
	// PartsGroup is the group that ends them.
	PartsGroup string
	// PartIndex is which part it is; nil: it is none.
	PartIndex *int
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
			b.checkBody(queue, payload)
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
	b.mu.Lock()
	holders := b.hand(to, messages, payloads)
	b.mu.Unlock()
	results := make([]Handled, len(holders))
	for i, holder := range holders {
		results[i] = <-holder.settled
	}
	return results
}

// Published is what was published to the queue, in order. What Publish has returned for is in it, unless it was a duplicate.
func (b *Broker) Published(queue string) []Published {
	return b.list(func(s *stored) bool { return s.Queue == queue })
}

// Delayed is the delayed messages of the queue that were neither replaced nor cancelled, in order. Only the end of its parts makes one due.
func (b *Broker) Delayed(queue string) []Published {
	return b.list(func(s *stored) bool { return s.Queue == queue && s.state == delayed })
}

func (b *Broker) list(is func(*stored) bool) (published []Published) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, s := range b.stored {
		if is(s) {
			published = append(published, s.Published)
		}
	}
	return published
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

// hand sends messages in one frame and gives where their settlements arrive. Under the lock.
func (b *Broker) hand(to *consumer, messages []Message, payloads [][]byte) []*given {
	if len(messages) == 0 {
		return nil
	}
	deliver := number(nil, 1, to.subscription)
	holders := make([]*given, len(messages))
	for i, message := range messages {
		b.lastLease++
		holders[i] = &given{connection: to.connection, settled: make(chan Handled, 1)}
		b.given[b.lastLease] = holders[i]
		deliver = bytes(deliver, 2, message.encode(b.lastLease, b.seqs[to.queue], payloads[i]))
		b.seqs[to.queue]++
	}
	to.connection.send(opMessage, 0, deliver)
	return holders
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
	if m.id == nil {
		m.id = messageID(lease)
	}
	encoded = bytes(encoded, 6, m.id)
	encoded = number(encoded, 7, uint64(max(publishedAt.UnixMilli(), 0)))
	for name, value := range m.Headers {
		encoded = bytes(encoded, 9, bytes(bytes(nil, 1, []byte(name)), 2, []byte(value)))
	}
	if p := m.Parts; p != nil {
		for suffix, count := range map[string]int{"": p.Acknowledged + p.Failed + p.Missing, "-acknowledged": p.Acknowledged, "-failed": p.Failed, "-missing": p.Missing} {
			encoded = bytes(encoded, 9, text(text(nil, 1, "qwerq-parts"+suffix), 2, strconv.Itoa(count)))
		}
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

// leaseOf is the number in a lease id; 0: it is none of this broker's.
func leaseOf(id []byte) uint64 {
	if len(id) != 24 {
		return 0
	}
	return binary.BigEndian.Uint64(id[16:])
}

// settle tells the test what became of a message; false: nobody has it.
func (b *Broker) settle(lease uint64, handled Handled) bool {
	holder, ok := b.given[lease]
	if !ok {
		return false
	}
	delete(b.given, lease)
	handled.Progress = holder.progress
	holder.settled <- handled
	if holder.stored != nil {
		holder.stored.settled(handled)
	}
	return true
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
