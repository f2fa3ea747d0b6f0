// Package qwerq is the Go client of QWER-Q: it publishes, consumes, calls and serves over one connection that comes back by itself.
//
// Generated code puts types on top of it (Queue, Service). A call here leaves work for the client's goroutine, which runs one session
// after another (session.go); everything that the two share is guarded by one lock, which nobody holds while waiting.
package qwerq

import (
	"context"
	"slices"
	"sync"
	"time"
)

// Client is a connection to a broker. It may be used by any number of goroutines. Close it.
type Client struct {
	settings settings
	window   *window
	work     *work
	log      *logger
	dump     dump
	// Rings when there is work for the session.
	wakeUp chan struct{}
	// Ends dialling when a closing client needs no further connection, and everything when Close has no more time.
	closingContext context.Context
	startClosing   context.CancelFunc
	abortContext   context.Context
	abort          context.CancelFunc
	// Closed when the client's goroutine has ended.
	ended chan struct{}
	// Hooks that are told results of publishes, and lines for the log that Close waits for.
	telling sync.WaitGroup

	mu               sync.Mutex
	session          *session // nil while there is no connection
	out              []*request
	cancelled        int // requests in out that nobody waits for, at most
	publishQueues    map[destination]*publishQueue
	listed           []*publishQueue
	subscriptions    map[uint32]*Subscription
	lastRequest      uint32
	lastSubscription uint32
	lastLease        uint64
	lastFetch        uint64
	answers          uint64 // how many requests the broker has answered
	answeredAt       time.Time
	publishWatch     *time.Timer // nil while no publish waits
	frameRoom        int         // what one frame carries beside its overhead, in bytes, as last negotiated
	cluster          bool        // the broker, when last heard, was a node of a cluster
	retryKeys        *retryKeys
	closing          bool
	unconfirmed      error // what a closing client could not confirm
	untold           error // the client gave up with submitted messages, and no Close has said so yet
	warnedOfSnooze   bool
	err              error // why there is no connection any more
}

// Dial connects to the broker at host:port, or to the leader of a cluster by some of its nodes, a:9876,b:9876,c:9876, and says HELLO. It
// tries each address once, in random order, and goes to the leader that a node names; while a cluster has no leader it keeps trying for ten
// seconds. ctx bounds the dialling only.
func Dial(ctx context.Context, address string, options ...DialOption) (*Client, error) {
	c := &Client{
		settings: newSettings(address, options), wakeUp: make(chan struct{}, 1), ended: make(chan struct{}),
		publishQueues: map[destination]*publishQueue{}, subscriptions: map[uint32]*Subscription{}, retryKeys: newRetryKeys(),
	}
	if c.settings.dial == nil {
		// The errors of dialling quote the address. A dialer of the program may give these signs a meaning.
		if slices.ContainsFunc(c.settings.addresses, hasCredentials) {
			return nil, &ConnectError{Tried: []string{"[hidden]: " + errCredentials.Error()}, last: errCredentials}
		}
		c.settings.dial = dialTCP
	}
	c.work = newWork(context.Background())
	c.log = newLogger(c.settings.log)
	c.window = newWindow(c.settings.windowMessages, c.settings.windowBytes)
	link, err := c.connectPatiently(ctx)
	if err != nil {
		c.log.flush()
		return nil, err
	}
	c.abortContext, c.abort = context.WithCancel(context.WithoutCancel(ctx))
	c.closingContext, c.startClosing = context.WithCancel(c.abortContext)
	s := c.newSession(link)
	go c.run(s)
	return c, nil
}

// State is what a client's connection is doing.
type State string

const (
	// StateConnected: there is a connection.
	StateConnected State = "connected"
	// StateReconnecting: the connection was lost, and the client is coming back. Work waits for the next one.
	StateReconnecting State = "reconnecting"
	// StateClosed: the client is closed, or has given up. Err says why.
	StateClosed State = "closed"
)

// State tells what the connection is doing right now.
func (c *Client) State() State {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.err != nil:
		return StateClosed
	case c.session == nil:
		return StateReconnecting
	default:
		return StateConnected
	}
}

// Connected reports whether there is a connection right now. Without one, work waits for the next.
func (c *Client) Connected() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.session != nil
}

// Done is closed when the client has ended: closed, or out of patience.
func (c *Client) Done() <-chan struct{} { return c.ended }

// Err says why the client has ended; nil while it has not.
func (c *Client) Err() error {
	select {
	case <-c.ended:
		return c.err
	default:
		return nil
	}
}

func (c *Client) ring() { ring(c.wakeUp) }

// ring wakes one goroutine that waits for the bell, now or later.
func ring(bell chan struct{}) {
	select {
	case bell <- struct{}{}:
	default:
	}
}

// run lives as long as the client: session after session, and the waits between them.
func (c *Client) run(s *session) {
	defer close(c.ended)
	defer c.log.flush()
	defer c.abort()
	patience := &backoff{policy: c.settings.reconnect}
	for {
		leader, closed := s.run()
		if leader == "" {
			// Whoever led last is the likeliest to lead again.
			leader = s.address
		}
		c.mu.Lock()
		c.session = nil
		if closed {
			s.closed()
			c.fail(ErrClosed)
			c.mu.Unlock()
			return
		}
		s.lost()
		c.stopReconnecting()
		c.mu.Unlock()
		patience.connectedFor(s.lasted())
		if s.successor != nil {
			s = c.newSession(s.successor)
			continue
		}
		link, err := c.reconnect(patience, leader)
		if err != nil {
			if err != ErrClosed {
				c.log.say(line{event: "the client gives up connecting, and closes", why: err.Error(), isError: true})
			}
			c.mu.Lock()
			c.fail(err)
			c.mu.Unlock()
			return
		}
		s = c.newSession(link)
	}
}

// fail: there will be no further connection; everybody is told why. Under the lock.
func (c *Client) fail(err error) {
	c.err = err
	if c.publishWatch != nil {
		c.publishWatch.Stop()
	}
	asked := c.closing
	c.beginClosing()
	unsent, submitted, maybeStored := false, false, false
	for _, l := range c.listed {
		for _, b := range l.batches {
			if b.sweep(); len(b.entries) == 0 {
				continue
			}
			unsent = true
			submitted = submitted || slices.ContainsFunc(b.entries, func(e entry) bool { return e.receipt.submittedTo != "" })
			// What had been sent on an earlier connection may be stored, whatever became of the later ones.
			if b.lostAt.IsZero() {
				c.resolveAll(b, err)
			} else {
				maybeStored = true
				c.resolveAll(b, &DisconnectedError{MaybeStored: true})
			}
		}
		l.batches = nil
	}
	c.listed = nil
	for _, s := range c.subscriptions {
		s.disconnected()
		if err == ErrClosed {
			s.end(nil)
		} else {
			s.end(err)
		}
	}
	clear(c.subscriptions)
	for _, r := range c.out {
		if r.kind == kindRequest && r.done != nil {
			unsent = true
			maybeStored = maybeStored || r.end > 0
		}
		if r.kind == kindUnsubscribe {
			r.answer(answer{})
		} else {
			r.answer(answer{err: err})
		}
	}
	c.out = nil
	if asked && unsent && c.unconfirmed == nil {
		c.unconfirmed = &DisconnectedError{MaybeStored: maybeStored}
	}
	if !asked && submitted {
		c.untold = &DisconnectedError{MaybeStored: maybeStored}
	}
}

// sayBeforeClose logs a line that must not get lost when the program ends after Close. Under the lock.
func (c *Client) sayBeforeClose(l line) {
	c.telling.Add(1)
	go func() {
		defer c.telling.Done()
		c.log.say(l)
	}()
}

// ask sends a request and waits for its reply. What repeats may be sent again after a lost connection, because twice is like once.
func (c *Client) ask(ctx context.Context, op opcode, message any, repeats bool) (answer, error) {
	return c.await(ctx, &request{op: op, repeats: repeats}, message)
}

// await sends r with that message, and waits for its reply.
func (c *Client) await(ctx context.Context, r *request, message any) (answer, error) {
	if err := ctx.Err(); err != nil {
		return answer{}, err
	}
	if err := checkTexts(message); err != nil {
		return answer{}, err
	}
	payload := marshal(message)
	if err := c.checkFrame(len(payload)); err != nil {
		return answer{}, err
	}
	answered := make(chan answer, 1)
	r.kind, r.payload, r.done = kindRequest, payload, func(a answer) { answered <- a }
	c.mu.Lock()
	if c.closing || r.op == opFetch && c.work.stopping.Load() {
		c.mu.Unlock()
		return answer{}, ErrClosed
	}
	r.id = c.nextRequest()
	c.out = append(c.out, r)
	c.ring()
	c.mu.Unlock()
	select {
	case a := <-answered:
		return a, a.err
	case <-ctx.Done():
	}
	c.cancel(r)
	select {
	case a := <-answered: // it was faster
		return a, a.err
	default:
		return answer{}, ctx.Err()
	}
}

// request asks and decodes the reply into `into`.
func (c *Client) request(ctx context.Context, op opcode, message any, expected opcode, into any, repeats bool) error {
	return c.exchange(ctx, &request{op: op, repeats: repeats}, message, expected, into)
}

// exchange is request for an r that the caller has made.
func (c *Client) exchange(ctx context.Context, r *request, message any, expected opcode, into any) error {
	a, err := c.await(ctx, r, message)
	if err != nil {
		return err
	}
	return a.frame.decode(expected, into)
}

// cancel: nobody waits for the request any more, so it is not sent, or forgotten if it has been. What does not wait is answered by the time a
// cancellation could arrive.
func (c *Client) cancel(r *request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	// Its place stays in line until half of the line is like it; what it holds is free at once.
	r.done, r.payload = nil, nil
	if c.cancelled++; 2*c.cancelled >= len(c.out) {
		c.out = slices.DeleteFunc(c.out, func(r *request) bool { return r.kind == kindRequest && r.done == nil })
		c.cancelled = 0
	}
	if s := c.session; s != nil && s.sent[r.id] == r {
		delete(s.sent, r.id)
		if r.mayWait() {
			c.postLocked(opCancel, marshal(&wireCancel{RequestID: r.id}))
		}
		c.ring()
	}
}

// postLocked sends a frame that has no reply; it is lost with its connection. Under the lock.
func (c *Client) postLocked(op opcode, payload []byte) {
	if c.session != nil {
		c.out = append(c.out, &request{op: op, kind: kindPost, payload: payload})
		c.ring()
	}
}

func (c *Client) nextRequest() uint32 {
	c.lastRequest++
	if c.lastRequest == 0 {
		c.lastRequest = 1
	}
	return c.lastRequest
}

// checkFrame refuses what no frame of this connection can carry; the queue's own limit is the broker's to judge.
func (c *Client) checkFrame(bytes int) error {
	c.mu.Lock()
	room := c.frameRoom
	c.mu.Unlock()
	if bytes <= room {
		return nil
	}
	return tooLarge(bytes, room)
}
