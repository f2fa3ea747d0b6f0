// Package qwerqtest provides a fake in-process broker for testing handlers. Connect a client to a
// [Broker] and run your worker on it. The test can then deliver messages, check how each was
// settled, and inspect what the handlers published.
//
// The fake has no dead letter queue, contracts or limits, and delays never elapse. Calls are routed
// to responders on the same Broker. Published messages reach handlers only through [Broker.Drain]
// or [Broker.Forward]. [Broker.Config] applies the options of a qwerq.toml.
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

// Broker is a fake broker that listens on a loopback port. Create one with [NewBroker].
type Broker struct {
	t        testing.TB
	listener net.Listener
	serving  sync.WaitGroup

	mu sync.Mutex
	// Closed and replaced to wake goroutines that wait for a state change.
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

	recorded    []Published
	idempotency map[[2]string]*stored // by queue and key
	firstGroups map[string]string     // by queue
	options     declaredOptions
	pauses      map[pause]bool
	schedules   map[string]map[string][]byte // ScheduleInfo by queue and name
	drain       *drain
	drainLimit  int
	// The queue and group of each dead letter handler.
	deadLetterHandlers [][2]string
}

// consumer is an open subscription.
type consumer struct {
	connection   *connection
	subscription uint64
	queue, group string
	serves       bool
	// How many published messages it holds, and how many dispatch gives it at most.
	held, capacity int
	// The options of a batch handler, and the newest run of each ordering key.
	batchSize int
	keyRuns   bool
	runs      map[string]*keyRun
}

// given is a message leased to a consumer.
type given struct {
	connection *connection
	settled    chan Handled
	progress   *Progress
	stored     *stored // nil: the test has delivered it
	consumer   *consumer
	isLast     bool // whether a failure ends the stored message
	// Whether its batch may still be waiting for more messages.
	awaitsBatch bool
}

// call is a call awaiting its reply.
type call struct {
	caller  *connection
	request uint32
}

// Message is a test message to pass to [Broker.Deliver].
type Message struct {
	// Body is the message to encode. If it is nil, Payload is used.
	Body proto.Message
	// Payload is delivered unmodified. Use it to test malformed messages.
	Payload []byte
	// Headers are the message's headers.
	Headers map[string]string
	// OrderingKey is the message's ordering key.
	OrderingKey string
	// Group is the consumer group to deliver to. The default is that of the queue's first consumer.
	Group string
	// Attempt is the delivery attempt number. The default is 1.
	Attempt uint32
	// LastAttempt makes IsLastAttempt report true. It also does from attempt 30 on, as on a queue
	// with default options.
	LastAttempt bool
	// PublishedAt is the publish time. The default is the current time.
	PublishedAt time.Time
	// Lane is the message's lane.
	Lane string
	// Priority is the message's priority. The default is 4.
	Priority *int
	// DelayKey is the message's delay key.
	DelayKey string
	// Parts holds the outcomes of the parts that the message waited for, if any.
	Parts *PartCounts

	id  []byte
	run *keyRun
}

// PartCounts holds the outcomes of a fan-in's parts at the time the waiting message became due.
type PartCounts struct {
	// Acknowledged, Failed and Missing add up to the total number of parts.
	Acknowledged, Failed, Missing int
}

// Progress is a handler's progress report.
type Progress struct {
	// Percent is the completed share of the work, from 0 to 100.
	Percent int
	// Text describes the step that the handler was working on.
	Text string
}

// Settlement is the way in which a consumer settled a message.
type Settlement string

const (
	// Acked means that the message was processed successfully.
	Acked Settlement = "acked"
	// Nacked means that the attempt failed. A real broker would retry the message.
	Nacked Settlement = "nacked"
	// Snoozed means that the message was postponed by RetryAfter without using up an attempt.
	Snoozed Settlement = "snoozed"
	// Rejected means that the message failed permanently. A real broker would dead-letter it.
	Rejected Settlement = "rejected"
	// Released means that the message was returned without using up an attempt.
	Released Settlement = "released"
	// Lost means that the consumer disconnected before settling the message.
	Lost Settlement = "lost"
)

// Handled is the outcome of delivering a message.
type Handled struct {
	// Settlement is how the consumer settled the message.
	Settlement Settlement
	// Reason is why the message was nacked or rejected.
	Reason string
	// RetryAfter is the requested redelivery delay, or nil for the queue's backoff.
	RetryAfter *time.Duration
	// Progress is the handler's last progress report, or nil.
	Progress *Progress

	// A pointer, so that tests can compare values of Handled.
	result *[]byte
}

// Result returns the handler's encoded result, or nil if there was none.
func (h Handled) Result() []byte {
	if h.result == nil {
		return nil
	}
	return *h.result
}

// Decode unmarshals the handler's result into body. It returns an error if there was no result.
func (h Handled) Decode(body proto.Message) error {
	if h.result == nil {
		return errors.New("qwerqtest: the message was " + string(h.Settlement) + " without a result")
	}
	return proto.Unmarshal(*h.result, body)
}

// Published is a message that a client published to the [Broker].
type Published struct {
	// Queue is the name of the destination queue.
	Queue string
	// Payload is the message, encoded.
	Payload []byte
	// Headers holds the message's headers.
	Headers map[string]string
	// OrderingKey is the ordering key set by the publisher, if any.
	OrderingKey string
	// IdempotencyKey is the idempotency key set by the publisher, if any.
	IdempotencyKey string
	// Delay is the requested delivery delay.
	Delay time.Duration
	// Lane is the message's lane, or empty for the default lane.
	Lane string
	// Priority is the priority set by the publisher, or nil.
	Priority *int
	// DelayKey is the delay key set by the publisher, if any.
	DelayKey string
	// MaxDelay is the limit on how long replacements may postpone the message, or zero.
	MaxDelay time.Duration
	// UniqueKey is the unique key set by the publisher, if any.
	UniqueKey string
	// Parts is the number of parts that the message waits for, or nil if it is not a fan-in
	// message.
	Parts *int
	// PartsGroup is the consumer group that must finish the parts.
	PartsGroup string
	// PartIndex is the message's index in its set of parts, or nil if it is not a part.
	PartIndex *int
}

// Decode unmarshals the payload into body.
func (p Published) Decode(body proto.Message) error { return proto.Unmarshal(p.Payload, body) }

// handlerTimeout is how long Deliver waits for a consumer to subscribe.
const handlerTimeout = time.Minute

// NewBroker starts a fake broker, which is shut down when the test finishes.
func NewBroker(t testing.TB) *Broker {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	b := &Broker{
		t: t, listener: listener, changed: make(chan struct{}), connections: map[*connection]struct{}{}, seqs: map[string]uint64{},
		given: map[uint64]*given{}, calls: map[uint64]call{}, idempotency: map[[2]string]*stored{}, firstGroups: map[string]string{},
		pauses: map[pause]bool{}, schedules: map[string]map[string][]byte{}, drainLimit: defaultDrainLimit,
	}
	b.serving.Add(1)
	go b.accept()
	t.Cleanup(b.close)
	return b
}

// Address returns the host:port to pass to Dial.
func (b *Broker) Address() string { return b.listener.Addr().String() }

// Deliver sends a message to a consumer of the queue and waits until it is settled. It fails the
// test if no consumer subscribes within a minute.
func (b *Broker) Deliver(queue string, message Message) Handled {
	b.t.Helper()
	return b.DeliverAll(queue, message)[0]
}

// DeliverAll sends several messages to one consumer, such as a batch handler, and waits until all
// are settled. It returns the outcomes in input order.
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

// Published returns the messages published to the queue, in order. It includes every completed
// publish, also one that repeats an idempotency key, but no other duplicates.
func (b *Broker) Published(queue string) (published []Published) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, p := range b.recorded {
		if p.Queue == queue {
			published = append(published, p)
		}
	}
	return published
}

// Delayed returns the queue's delayed messages in publish order, excluding replaced and cancelled
// ones. Delays never elapse, so a delayed message becomes due only through its parts or
// [Broker.MakeDue].
func (b *Broker) Delayed(queue string) (published []Published) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, s := range b.stored {
		if s.Queue == queue && s.state == delayed {
			published = append(published, s.Published)
		}
	}
	return published
}

// consumerOf waits for a consumer of the queue, and returns nil on timeout.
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

// find returns the queue's first consumer or responder, optionally restricted to a group. The
// caller must hold the lock.
func (b *Broker) find(queue, group string, serves bool) *consumer {
	at := slices.IndexFunc(b.consumers, func(c *consumer) bool {
		return c.queue == queue && c.serves == serves && (group == "" || c.group == group)
	})
	if at < 0 {
		return nil
	}
	return b.consumers[at]
}

// change wakes all waiters. The caller must hold the lock.
func (b *Broker) change() {
	close(b.changed)
	b.changed = make(chan struct{})
}

// hand delivers messages in one frame and returns their leases. The caller must hold the lock.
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
		// The test has made this message, so no queue options apply.
		m.id = messageID(lease)
		m.LastAttempt = m.LastAttempt || m.Attempt >= maxDeliveries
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
	encoded = bytes(encoded, 15, payload)
	if m.run != nil {
		if m.run.lastSeq != nil {
			encoded = present(encoded, 18, *m.run.lastSeq)
		}
		m.run.lastSeq = &seq
	}
	return flag(encoded, 16, m.LastAttempt)
}

func leaseID(lease uint64) []byte { return binary.BigEndian.AppendUint64(make([]byte, 16, 24), lease) }

func messageID(n uint64) []byte { return binary.BigEndian.AppendUint64(make([]byte, 8, 16), n) }

// leaseOf returns the number in a lease ID, or 0 if the ID is malformed.
func leaseOf(id []byte) uint64 {
	if len(id) != 24 {
		return 0
	}
	return binary.BigEndian.Uint64(id[16:])
}

// settle reports a message's outcome to the test. It returns false for an unknown lease.
func (b *Broker) settle(lease uint64, handled Handled) bool {
	holder, ok := b.given[lease]
	if !ok {
		return false
	}
	delete(b.given, lease)
	handled.Progress = holder.progress
	holder.settled <- handled
	if s := holder.stored; s != nil {
		holder.consumer.held--
		if s.run != nil {
			s.run.settle(s, outcome{handled, holder.isLast})
		} else {
			s.settled(handled, holder.isLast)
		}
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
