// A session drives one connection after the handshake. One goroutine writes and runs timers, and
// another reads. Both update state under Client.mu and block without it. State that outlives the
// connection belongs to Client.

package qwerq

import (
	"bufio"
	"context"
	"errors"
	"net"
	"runtime"
	"sync/atomic"
	"time"
)

const (
	// Publishes wait while the write buffer holds this many bytes.
	outBytesMax = 1 << 20
	// The largest list of outgoing requests that is kept for reuse.
	outReusedMax = 1024
	// Maximum retries after `overloaded` before the error is returned.
	overloadedRetriesMax = 10
	// Default retry delay after `overloaded`.
	overloadedPause = 50 * time.Millisecond
	// Default delay before resubscribing after a retryable error.
	resubscribePause = time.Second
	// Time allowed for in-flight work after GOAWAY.
	drainLimit = 4 * time.Second
	// How long a former leader may take to answer the calls that were sent to it.
	lastCallsLimit = time.Second
	// How long after a write messages may be taken without waiting for the next write.
	turnEvery = time.Millisecond
)

var sessionsBegun atomic.Uint64

type session struct {
	client *Client
	// Distinguishes it from the other sessions of this process. It is never 0.
	number uint64
	// Where the broker was reached.
	address string
	conn    net.Conn
	reader  *bufio.Reader
	agreed  agreed
	began   time.Time
	// Why the reader has ended.
	broken chan error

	// The remaining fields are guarded by Client.mu.
	buf             []byte
	scratch         [4096]byte // for encoding one response
	queued, written uint64     // bytes ever put into buf, and ever written
	sent            map[uint32]*request
	publishing      int // PUBLISH frames in sent, and their bytes
	publishingBytes int
	leases          map[*lease]struct{}
	calls           int // incoming calls awaiting a reply
	wokenCallers    int // callers that have a reply, and may be about to call again

	startingHandlers atomic.Int32 // calls whose goroutines have not run yet

	notes           []*note
	recent          recentSettlements
	reports         map[*lease]Progress // unsent progress reports
	reportsDue      time.Time           // earliest time to send them
	noted, notedOut uint64              // lease updates queued and written
	caughtUp        time.Duration       // when writes last caught up, relative to began
	turn            chan struct{}       // if set, closed after the next write
	sweepDue        time.Time           // zero: nothing is to be renewed
	unconfirmed     bool                // some settlements are not confirmed yet
	later           []later
	heardAt, saidAt time.Time
	question        uint32   // request ID of the CLUSTER_STATUS probe
	unanswered      bool     // no frame received since the probe
	others          []string // client addresses of the other nodes
	successor       *link    // connection to the new leader
	draining        bool     // GOAWAY received; send no new requests
	drainUntil      time.Time
	deposed         bool // the broker is no longer the leader
	leader          string
	finished        bool // closing, with everything confirmed
	over            bool
}

// later is a scheduled callback.
type later struct {
	due  time.Time
	work func()
}

func (c *Client) newSession(l *link) *session {
	now := time.Now()
	s := &session{
		client: c, address: l.address, conn: l.conn, reader: l.reader, agreed: l.agreed, began: now, heardAt: now, saidAt: now,
		broken: make(chan error, 1), sent: map[uint32]*request{}, leases: map[*lease]struct{}{}, reports: map[*lease]Progress{},
		number: sessionsBegun.Add(1),
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.frameRoom = max(int(l.agreed.maxFrameBytes)-frameOverheadBytes, 1024)
	c.cluster = l.agreed.cluster
	c.isUnderTest = l.agreed.isTestBroker
	c.session = s
	s.resume(now)
	waiting := c.out
	c.out = nil
	for _, number := range sortedNumbers(c.subscriptions) {
		c.sendConsume(c.subscriptions[number])
	}
	for _, r := range waiting {
		r.renewTimeout()
	}
	c.out = append(c.out, waiting...)
	if l.agreed.cluster {
		s.askWhoIsThere()
	}
	return s
}

// run drives the connection until it ends. It returns the broker's leader hint, if any, and whether
// the client closed it gracefully.
func (s *session) run() (leader string, closed bool) {
	reading := make(chan struct{})
	go func() {
		defer close(reading)
		s.broken <- s.read()
	}()
	ctx, cancel := context.WithCancel(context.Background())
	watching := make(chan struct{})
	go func() {
		defer close(watching)
		if s.agreed.cluster {
			s.watch(ctx)
		}
	}()
	closed, err := s.transmit()
	cancel()
	s.conn.Close()
	<-reading
	<-watching
	switch {
	case s.successor == nil:
	case closed:
		s.successor.conn.Close()
	default:
		err = errors.New("the broker is unresponsive, and another node is now the leader")
	}
	if err != nil && err != ErrClosed {
		s.client.log.report(line{event: "the connection to the broker is lost", why: err.Error()})
	}
	return s.leader, closed
}

func (s *session) lasted() time.Duration { return time.Since(s.began) }

func (s *session) read() error {
	for {
		f, err := readFrame(s.reader, s.agreed.maxFrameBytes)
		if err != nil {
			return err
		}
		s.client.mu.Lock()
		err = s.receive(f, time.Now())
		s.client.mu.Unlock()
		if err != nil {
			return err
		}
	}
}

// transmit picks up work, writes it in few calls, and sleeps when there is none.
func (s *session) transmit() (closed bool, err error) {
	c := s.client
	timer := time.NewTimer(0)
	defer timer.Stop()
	var spare []byte
	for {
		if s.startingHandlers.Load() > 0 {
			runtime.Gosched() // Let their replies share this write, as in yieldToCallers.
		}
		c.mu.Lock()
		s.yieldToCallers()
		now := time.Now()
		err := s.tick(now)
		if err == nil {
			s.pump()
		}
		done := len(s.buf) == 0 && s.done(now)
		closed := c.closing && s.finished
		// Handlers append to s.buf while buf is being written, so the two must not share memory.
		buf := s.buf
		s.buf, spare = spare[:0], buf
		deadline := s.deadline()
		turn, noted := s.turn, s.noted
		s.turn = nil
		c.mu.Unlock()
		if err == nil && len(buf) > 0 {
			err = s.writeAll(buf, noted, now)
		}
		if turn != nil {
			close(turn)
		}
		if err != nil || done {
			return closed && err == nil, err
		}
		if len(buf) > 0 {
			continue
		}
		timer.Reset(time.Until(deadline))
		select {
		case <-c.wakeUp:
		case <-timer.C:
		case err := <-s.broken:
			return false, err
		case <-c.abortContext.Done():
			return false, ErrClosed
		}
	}
}

// yieldToCallers lets callers whose replies arrived together share the next write. The scheduler
// runs the writer right after the goroutine that woke it, which would cost a system call for each
// request. The caller must hold Client.mu, which is released meanwhile.
func (s *session) yieldToCallers() {
	c := s.client
	if queued := len(c.out); queued > 0 && queued < s.wokenCallers {
		c.mu.Unlock()
		runtime.Gosched()
		c.mu.Lock()
		if len(c.out) == queued {
			s.wokenCallers = 0
		}
	}
	s.wokenCallers = max(s.wokenCallers-len(c.out), 0)
}

func (s *session) writeAll(buf []byte, noted uint64, now time.Time) error {
	s.conn.SetWriteDeadline(now.Add(s.agreed.silence))
	n, err := s.conn.Write(buf)
	s.client.mu.Lock()
	defer s.client.mu.Unlock()
	s.written += uint64(n)
	s.notedOut = noted
	s.saidAt = time.Now()
	s.caughtUp = s.saidAt.Sub(s.began)
	return err
}

// nextTurn returns a channel that is closed once earlier settlements are written, or nil if there
// is no need to wait. Otherwise a message that crashes the process would lose those settlements.
// The caller must hold Client.mu.
func (s *session) nextTurn(suspect bool) chan struct{} {
	now := time.Since(s.began)
	if s.noted == s.notedOut {
		// Do not count idle time.
		s.caughtUp = now
		return nil
	}
	if !suspect && now-s.caughtUp < turnEvery {
		return nil
	}
	return s.nextWrite()
}

// nextWrite is closed after the next write, or at the end of the connection. The caller must hold
// Client.mu.
func (s *session) nextWrite() chan struct{} {
	if s.turn == nil {
		s.turn = make(chan struct{})
		s.client.ring()
	}
	return s.turn
}

// done reports whether the session has finished closing or draining.
func (s *session) done(now time.Time) bool {
	switch {
	case s.finished:
		return true
	case s.draining && s.deposed:
		return !s.awaitsCall() || !now.Before(s.drainUntil)
	case s.draining:
		settled := s.client.closing || !s.hasDetachedLeases() && s.calls == 0
		return len(s.sent) == 0 && settled || !now.Before(s.drainUntil)
	default:
		return false
	}
}

// hasDetachedLeases reports whether there are deliveries that only this session can settle. Later
// sessions settle their leases by ID.
func (s *session) hasDetachedLeases() bool {
	for l := range s.leases {
		if l.detached {
			return true
		}
	}
	return false
}

// deadline is when tick must be called next.
func (s *session) deadline() time.Time {
	deadline := earlier(s.saidAt.Add(s.agreed.heartbeat), s.heardAt.Add(s.agreed.silence))
	if !s.sweepDue.IsZero() {
		deadline = earlier(deadline, s.sweepDue)
	}
	if len(s.reports) > 0 {
		deadline = earlier(deadline, s.reportsDue)
	}
	if s.draining {
		deadline = earlier(deadline, s.drainUntil)
	}
	for _, l := range s.later {
		deadline = earlier(deadline, l.due)
	}
	return deadline
}

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

// tick handles timeouts, lease renewals, scheduled callbacks and heartbeats.
func (s *session) tick(now time.Time) error {
	if !now.Before(s.heardAt.Add(s.agreed.silence)) {
		return protocolError("the broker was silent for %v", s.agreed.silence)
	}
	s.sweep(now)
	s.sendReports(now)
	waiting := s.later
	s.later = nil
	for _, l := range waiting {
		if now.Before(l.due) {
			s.later = append(s.later, l)
		} else {
			l.work()
		}
	}
	if !now.Before(s.saidAt.Add(s.agreed.heartbeat)) {
		s.put(opHeartbeat, 0, nil)
		s.saidAt = now
	}
	return nil
}

// takesRequests reports whether new requests may be sent on this connection. The writer can run once
// more after the reader has seen not-leader, and a request that it sent would get no answer.
func (s *session) takesRequests() bool { return !s.draining && !s.deposed }

// pump encodes pending work into the write buffer, subject to flow control.
func (s *session) pump() {
	c := s.client
	s.sendNotes()
	waiting := c.out
	c.out = nil
	for _, r := range waiting {
		if !s.takesRequests() && (r.kind == kindRequest || r.kind == kindConsume) {
			c.out = append(c.out, r)
		} else {
			s.send(r)
			s.writeEach(r.after)
		}
	}
	if c.out == nil && cap(waiting) <= outReusedMax {
		clear(waiting)
		c.out = waiting[:0]
	}
	s.sendNotes()
	s.sendPublishes()
	if c.closing {
		s.finishClosing()
	}
}

func (s *session) sendNotes() {
	notes := s.notes
	s.notes = nil
	for _, n := range notes {
		s.sendNote(n)
	}
}

func (s *session) sendNote(n *note) {
	r := &request{op: n.op, kind: kindNote, payload: n.payload(), note: n}
	s.recent.add(*n, r.payload)
	if n.waiters != nil {
		r.id = s.client.nextRequest()
		s.unconfirmed = false
	} else if n.op != opExtendVisibility {
		s.unconfirmed = true
	}
	s.send(r)
}

func (s *session) send(r *request) {
	if r.kind == kindRequest && r.done == nil {
		return
	}
	if len(r.payload)+4 > int(s.agreed.maxFrameBytes) {
		r.answer(answer{err: tooLarge(len(r.payload), int(s.agreed.maxFrameBytes)-4)})
		if r.batch != nil {
			s.client.resolveAll(r.batch, tooLarge(len(r.payload), int(s.agreed.maxFrameBytes)-4))
		}
		return
	}
	s.put(r.op, r.id, r.payload)
	if r.id == 0 {
		return
	}
	r.end = s.queued
	s.sent[r.id] = r
	if r.kind == kindPublish {
		s.publishing++
		s.publishingBytes += len(r.batch.items)
	}
}

func (s *session) put(op opcode, id uint32, payload []byte) {
	before := len(s.buf)
	s.buf = appendFrame(s.buf, op, id, payload)
	s.queued += uint64(len(s.buf) - before)
}

// sendPublishes turns waiting batches into PUBLISH frames, one queue after the other, as far as
// window and buffer allow.
func (s *session) sendPublishes() {
	c := s.client
	for s.takesRequests() && len(c.listed) > 0 && s.mayPublish() {
		l := c.listed[0]
		c.listed = c.listed[1:]
		if len(l.batches) == 0 {
			l.listed = false
			continue
		}
		b := l.batches[0]
		l.batches[0] = nil // The array would keep the batch until the queue's next publish.
		l.batches = l.batches[1:]
		b.open = false
		c.listed = append(c.listed, l)
		if b.sweep(); len(b.entries) == 0 {
			continue
		}
		if b = c.inTime(b); b == nil {
			continue
		}
		b.sent = true
		payload := l.payload(b)
		if l.describedIn != s.number {
			payload = appendString(payload, 5, string(publishedDescriptors(l.destination)))
		}
		s.send(&request{id: c.nextRequest(), op: opPublish, kind: kindPublish, payload: payload, publishQueue: l, batch: b})
	}
}

func (s *session) mayPublish() bool {
	room := s.publishing < s.agreed.windowRequests && s.publishingBytes+batchBytesMax < s.agreed.windowBytes
	return len(s.buf) < outBytesMax && (s.publishing == 0 || room)
}

// finishClosing marks the session finished once everything is sent and confirmed. After GOAWAY,
// unsent work waits for the next connection, but settlements are confirmed on this one.
func (s *session) finishClosing() {
	c := s.client
	waiting := len(s.later) > 0 || len(c.listed) > 0 || len(c.out) > 0
	if s.finished || len(s.sent) > 0 || waiting && !s.draining {
		return
	}
	if s.unconfirmed {
		// An empty confirmed ACK confirms all earlier settlements.
		s.sendNote(&note{leaseAction: leaseAction{op: opAck}, waiters: []chan error{}})
		return
	}
	s.finished = !waiting
}
