package qwerq

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"net"
	"os"
	"runtime/debug"
	"slices"
	"testing"
	"time"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// waitTimeout is how long a test waits for something that does not come.
const waitTimeout = time.Minute

// watch ends a test that waits for anything but a frame, which [peer.next] says. What it is stands in the stack of the test's goroutine.
func watch(t *testing.T) {
	name := t.Name()
	timer := time.AfterFunc(2*waitTimeout, func() {
		debug.SetTraceback("all")
		panic(name + " waits in vain: see where its goroutine stands")
	})
	t.Cleanup(func() { timer.Stop() })
}

// scripted is a broker that says what a test tells it to say.
type scripted struct {
	t        *testing.T
	listener net.Listener
	ack      wireHelloAck
}

func newScripted(t *testing.T) *scripted {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	watch(t)
	return &scripted{t: t, listener: listener, ack: wireHelloAck{
		Protocol: 3, MaxFrameBytes: 16 << 20, MaxMessageBytes: 1 << 20, PublishWindowRequests: 64, PublishWindowBytes: 16 << 20, HeartbeatMS: 60_000,
	}}
}

func (b *scripted) address() string { return b.listener.Addr().String() }

// peer is one connection as the broker sees it.
type peer struct {
	t      *testing.T
	conn   net.Conn
	reader *bufio.Reader
}

func (b *scripted) acceptBare() *peer {
	b.t.Helper()
	conn, err := b.listener.Accept()
	if err != nil {
		b.t.Fatal(err)
	}
	b.t.Cleanup(func() { conn.Close() })
	return &peer{b.t, conn, bufio.NewReader(conn)}
}

// accept takes a connection and says HELLO_ACK.
func (b *scripted) accept() *peer {
	b.t.Helper()
	p := b.acceptBare()
	p.expect(opHello, &wireHello{})
	p.send(opHelloAck, 0, &b.ack)
	return p
}

// dial connects a client, with waits that a test has time for. The test closes it, or the end of the test cuts it.
func (b *scripted) dial(options ...DialOption) (*Client, *peer) {
	b.t.Helper()
	accepted := make(chan *peer, 1)
	go func() { accepted <- b.accept() }()
	options = append([]DialOption{WithReconnect(Reconnect{Max: 1})}, options...)
	client, err := Dial(context.Background(), b.address(), options...)
	if err != nil {
		b.t.Fatal(err)
	}
	b.t.Cleanup(client.kill)
	return client, <-accepted
}

func (c *Client) kill() {
	c.cut()
	<-c.ended
}

// next reads the next frame that is no heartbeat, nor the question who is in the cluster.
func (p *peer) next() frame {
	p.t.Helper()
	return p.nextUntil("the client sends a frame")
}

func (p *peer) nextUntil(what string) frame {
	p.t.Helper()
	p.conn.SetReadDeadline(time.Now().Add(waitTimeout))
	for {
		f, err := readFrame(p.reader, maxFrameBytesDefault)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			p.t.Fatalf("waited in vain until %s", what)
		}
		if err != nil {
			p.t.Fatalf("the client is gone: %v", err)
		}
		if f.op != opHeartbeat && f.op != opClusterStatus {
			return f
		}
	}
}

// expect reads a frame of that opcode and gives its request id, 0 if it has none. It skips the
// claims that precede a CONSUME or PUBLISH on a new connection.
func (p *peer) expect(op opcode, into any) uint32 {
	p.t.Helper()
	f := p.nextUntil("the client sends " + op.String())
	for (op == opConsume || op == opPublish) && isClaim(f) {
		f = p.nextUntil("the client sends " + op.String())
	}
	if err := f.decode(op, into); err != nil {
		p.t.Fatal(err)
	}
	return f.id
}

func isClaim(f frame) bool {
	var settle wireSettle
	namesLeases := slices.Contains([]opcode{opAck, opNack, opReject, opRelease, opExtendVisibility}, f.op)
	return namesLeases && unmarshal(f.payload, &settle) == nil && settle.Claim != nil
}

func (p *peer) send(op opcode, id uint32, message any) {
	p.t.Helper()
	if _, err := p.conn.Write(appendFrame(nil, op, id, marshal(message))); err != nil {
		p.t.Fatal(err)
	}
}

func (p *peer) expectGone() {
	p.t.Helper()
	p.conn.SetReadDeadline(time.Now().Add(waitTimeout))
	f, err := readFrame(p.reader, maxFrameBytesDefault)
	for err == nil && f.op == opClusterStatus {
		f, err = readFrame(p.reader, maxFrameBytesDefault)
	}
	if err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		p.t.Fatalf("%s instead of the end (%v)", f.op, err)
	}
}

// acceptAll acknowledges a PUBLISH, giving its messages the positions from seq on.
func (p *peer) acceptPublish(id uint32, publish *wirePublish, seq uint64) {
	ack := wirePublishAck{Durability: 1}
	for range publish.Items {
		ack.Results = append(ack.Results, &wirePublishResult{ID: make([]byte, 16), Seq: &seq})
	}
	p.send(opPublishAck, id, &ack)
}

// opens answers a CONSUME and gives its number.
func (p *peer) opens(group string) wireConsume {
	p.t.Helper()
	var consume wireConsume
	id := p.expect(opConsume, &consume)
	p.send(opConsumeAck, id, &wireConsumeAck{Subscription: consume.Subscription, Group: group})
	return consume
}

func leaseID(n byte) []byte { return bytes.Repeat([]byte{n}, 24) }

// deliver sends messages whose lease id, seq and payload are the given numbers.
func (p *peer) deliver(subscription uint32, leaseMS uint64, numbers ...byte) {
	deliver := wireDeliver{Subscription: subscription}
	for _, n := range numbers {
		deliver.Messages = append(deliver.Messages, &wireDelivered{
			LeaseID: leaseID(n), Seq: uint64(n), Attempt: 1, LeaseMS: leaseMS, ID: make([]byte, 16), Payload: []byte{n},
		})
	}
	p.send(opMessage, 0, &deliver)
}

func (c Code) toWire(message string) *wireError {
	return &wireError{Code: uint32(c), Name: c.String(), Message: message}
}

// in runs f beside the test and gives its error.
func in(f func() error) <-chan error {
	done := make(chan error, 1)
	go func() { done <- f() }()
	return done
}
