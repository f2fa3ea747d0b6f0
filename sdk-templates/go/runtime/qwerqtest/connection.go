package qwerqtest

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"io"
	"net"
	"slices"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
)

// Opcodes; docs/reference/protocol.md has them all, with the fields of their messages. A number is never
// reused.
const (
	opPublish               = 0x01
	opPublishAck            = 0x02
	opConsume               = 0x03
	opMessage               = 0x04
	opAck                   = 0x05
	opNack                  = 0x06
	opError                 = 0x07
	opExtendVisibility      = 0x08
	opExtendVisibilityAck   = 0x09
	opHeartbeat             = 0x0a
	opUnsubscribe           = 0x0b
	opConsumeAck            = 0x0c
	opSettled               = 0x0d
	opDone                  = 0x0e
	opCall                  = 0x20
	opCallResponse          = 0x21
	opHello                 = 0x40
	opHelloAck              = 0x41
	opCredit                = 0x58
	opRelease               = 0x59
	opReject                = 0x5a
	opCancel                = 0x5d
	opQueueInfo             = 0x63
	opQueueInfoResponse     = 0x64
	opControl               = 0x90
	opControlled            = 0x91
	opControlsGet           = 0x92
	opControls              = 0x93
	opCancelDelayed         = 0xa0
	opDelayedCancelled      = 0xa1
	opScheduleCreate        = 0xa8
	opScheduleDelete        = 0xad
	opScheduleInfo          = 0xae
	opScheduleList          = 0xaf
	opScheduleInfoResponse  = 0xb0
	opScheduleListResponse  = 0xb1
	opMessageStatus         = 0xd2
	opMessageStatusResponse = 0xd3
	opProgress              = 0xd4
)

const protocolVersion = 3

// Error codes, and the durability reported to publishers.
const (
	codeInvalidArgument  = 1001
	codeAtomicRefused    = 1017
	codeUnsupported      = 1015
	codeScheduleNotFound = 1031
	codeMessageNotFound  = 1033
	codeMessageFailed    = 1038
	codeNoResponders     = 2004
	codeResponderLost    = 2005
	durable              = 1
)

// connection is a client's connection to the fake broker.
type connection struct {
	broker *Broker
	conn   net.Conn
	out    chan []byte
	// Closed when the connection has ended.
	gone chan struct{}
	// Whether HELLO was answered. Guarded by the broker's lock.
	isGreeted bool
}

func (b *Broker) accept() {
	defer b.serving.Done()
	for {
		conn, err := b.listener.Accept()
		if err != nil {
			return
		}
		c := &connection{broker: b, conn: conn, out: make(chan []byte, 1024), gone: make(chan struct{})}
		b.mu.Lock()
		if b.closed {
			conn.Close()
		}
		b.connections[c] = struct{}{}
		b.mu.Unlock()
		b.serving.Add(2)
		go c.read()
		go c.write()
	}
}

func (c *connection) write() {
	defer c.broker.serving.Done()
	for {
		select {
		case frame := <-c.out:
			if _, err := c.conn.Write(frame); err != nil {
				c.conn.Close()
				return
			}
		case <-c.gone:
			return
		}
	}
}

// send queues a frame. The request ID is 0 for frames that are not replies.
func (c *connection) send(op byte, request uint32, payload []byte) {
	frame := []byte{op, 0}
	if request == 0 {
		frame = binary.BigEndian.AppendUint32(frame, uint32(len(payload)))
	} else {
		frame[1] = 1
		frame = binary.BigEndian.AppendUint32(frame, uint32(len(payload)+4))
		frame = binary.BigEndian.AppendUint32(frame, request)
	}
	select {
	case c.out <- append(frame, payload...):
	case <-c.gone:
	}
}

func (c *connection) refuse(request uint32, code uint64, name, message string) {
	c.send(opError, request, refusal(code, name, message))
}

func refusal(code uint64, name, message string) []byte {
	return text(text(number(nil, 1, code), 2, name), 3, message)
}

func (c *connection) read() {
	defer c.broker.serving.Done()
	defer c.end()
	reader := bufio.NewReader(c.conn)
	for {
		header := make([]byte, 6)
		if _, err := io.ReadFull(reader, header); err != nil {
			return
		}
		length := binary.BigEndian.Uint32(header[2:])
		if length > 32<<20 {
			return
		}
		payload := make([]byte, length)
		if _, err := io.ReadFull(reader, payload); err != nil {
			return
		}
		request := uint32(0)
		if header[1]&1 != 0 && len(payload) >= 4 {
			request, payload = binary.BigEndian.Uint32(payload), payload[4:]
		}
		c.receive(header[0], request, parse(payload))
	}
}

// end removes the connection's consumers and settles their messages as Lost.
func (c *connection) end() {
	b := c.broker
	close(c.gone)
	c.conn.Close()
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.connections, c)
	b.consumers = slices.DeleteFunc(b.consumers, func(consumer *consumer) bool { return consumer.connection == c })
	for lease, holder := range b.given {
		if holder.connection == c {
			b.settle(lease, Handled{Settlement: Lost})
		}
	}
	b.forward()
}

func (c *connection) receive(op byte, request uint32, m fields) {
	b := c.broker
	b.mu.Lock()
	defer b.mu.Unlock()
	defer b.forward()
	switch op {
	case opHello:
		c.isGreeted = true
		ack := text(number(nil, 1, protocolVersion), 9, "qwerqtest")
		for field, value := range []uint64{3: 16 << 20, 4: 1 << 20, 5: 64, 6: 16 << 20, 7: 60_000} {
			ack = number(ack, protowire.Number(field), value)
		}
		c.send(opHelloAck, 0, ack)
	case opPublish:
		c.onPublish(request, m)
	case opCancelDelayed:
		c.send(opDelayedCancelled, request, flag(nil, 1, b.remove(m.text(1), m.text(2), m.text(3))))
	case opConsume:
		group := cmp.Or(m.text(3), "default")
		capacity := cmp.Or(m.number(4), defaultPrefetch)
		if isAdaptive := m.number(12) != 0; isAdaptive {
			// The weight adds the messages for the handler's consecutive turns.
			capacity = max(m.number(6), 1) + max(m.number(19), 1) - 1
		}
		queue, ack := m.text(2), text(number(nil, 1, m.number(1)), 2, group)
		if m.number(9) == roleDeadLetters {
			ack = text(ack, 6, cmp.Or(b.options.get(queue, "", "on_failure"), "dlq"))
			queue = b.addDeadLetterHandler(queue, group)
		}
		b.consumers = append(b.consumers, &consumer{
			connection: c, subscription: m.number(1), queue: queue, group: group, serves: m.number(9) == 1, capacity: int(capacity),
			batchSize: int(m.number(21)), keyRuns: m.number(21) != 0 && m.number(22) != 0, runs: map[string]*keyRun{},
		})
		b.change()
		c.send(opConsumeAck, request, ack)
	case opUnsubscribe:
		b.consumers = slices.DeleteFunc(b.consumers, func(consumer *consumer) bool {
			return consumer.connection == c && consumer.subscription == m.number(1)
		})
		c.send(opDone, request, nil)
	case opAck, opNack, opReject, opRelease:
		c.onSettle(op, request, m)
	case opExtendVisibility:
		if m.number(2) != 0 {
			c.send(opExtendVisibilityAck, request, nil)
		}
	case opProgress:
		if holder, ok := b.given[leaseOf(m.bytes(1))]; ok {
			holder.progress = &Progress{int(m.number(3)), m.text(4)}
		}
	case opMessageStatus:
		c.onStatus(request, m)
	case opCall:
		c.onCall(request, m)
	case opCallResponse:
		c.onCallResponse(m)
	case opHeartbeat:
		c.send(opHeartbeat, 0, nil)
	case opCredit, opCancel:
	default:
		if request != 0 {
			c.onManagement(op, request, m)
		}
	}
}

func (c *connection) onManagement(op byte, request uint32, m fields) {
	answer := management[op]
	if answer == nil {
		c.refuse(request, codeUnsupported, "unsupported", "qwerqtest does not support this request; use a real broker")
		return
	}
	reply, payload := answer(c.broker, m)
	c.send(reply, request, payload)
}

func (c *connection) onPublish(request uint32, m fields) {
	var rollBack func()
	if isAtomic := m.number(3) != 0; isAtomic {
		rollBack = c.broker.savepoint()
	}
	var results [][]byte
	for _, item := range m.all(2) {
		results = append(results, c.broker.store(m.text(1), parse(item)))
	}

	isRefused := func(result []byte) bool { return parse(result).has(5) }
	failsWhole := rollBack != nil && slices.ContainsFunc(results, isRefused)
	if failsWhole {
		rollBack()
	}
	var ack []byte
	for _, result := range results {
		if failsWhole && !isRefused(result) {
			result = bytes(nil, 5, refusal(codeAtomicRefused, "atomic-refused", "another item was refused, and the publish is atomic"))
		}
		ack = bytes(ack, 1, result)
	}
	c.send(opPublishAck, request, number(ack, 2, durable))
}

func (c *connection) onSettle(op byte, request uint32, m fields) {
	handled := Handled{Reason: m.text(4)}
	if delay, ok := m[3]; ok {
		after := time.Duration(delay[0].number) * time.Millisecond
		handled.RetryAfter = &after
	}
	handled.Settlement = map[byte]Settlement{opAck: Acked, opNack: Nacked, opReject: Rejected, opRelease: Released}[op]
	if m.number(7) != 0 {
		handled.Settlement = Snoozed
	}
	if _, ok := m[9]; ok && handled.Reason != "" {
		// The client could not send the result.
		handled.Settlement = Rejected
	} else if ok {
		result := append([]byte{}, m.bytes(9)...)
		handled.result = &result
	}
	settled := uint64(0)
	for _, lease := range m.all(1) {
		if c.broker.settle(leaseOf(lease), handled) {
			settled++
		}
	}
	if m.number(2) != 0 {
		c.send(opSettled, request, number(nil, 1, settled))
	}
}

// onCall forwards a call to a responder.
func (c *connection) onCall(request uint32, m fields) {
	b := c.broker
	responder := b.find(m.text(1), "", true)
	if responder == nil {
		c.refuse(request, codeNoResponders, "no-responders", "nobody serves calls of queue "+m.text(1)+" in this test")
		return
	}
	b.lastCall++
	b.calls[b.lastCall] = call{c, request}
	forward := bytes(bytes(nil, 1, []byte(m.text(1))), 2, m.bytes(2))
	for _, header := range m.all(3) {
		forward = bytes(forward, 3, header)
	}
	forward = number(forward, 4, m.number(4))
	forward = number(bytes(forward, 6, messageID(b.lastCall)), 7, responder.subscription)
	responder.connection.send(opCall, 0, forward)
}

func (c *connection) onCallResponse(m fields) {
	b := c.broker
	if len(m.bytes(1)) != 16 {
		return
	}
	id := binary.BigEndian.Uint64(m.bytes(1)[8:])
	waiting, ok := b.calls[id]
	if !ok {
		return
	}
	delete(b.calls, id)
	if refused := m.all(4); len(refused) > 0 {
		waiting.caller.send(opError, waiting.request, refused[0])
		return
	}
	reply := bytes(nil, 2, m.bytes(2))
	for _, header := range m.all(3) {
		reply = bytes(reply, 3, header)
	}
	waiting.caller.send(opCallResponse, waiting.request, reply)
}
