// Dialling, the HELLO handshake, and reconnecting.

package qwerq

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net"
	"slices"
	"time"
)

const (
	heartbeatDefault = 10 * time.Second
	// How long the first connection waits for a cluster that has no leader.
	electionTimeout = 10 * time.Second
	// Default retry delay when a node knows no leader.
	electionPause = 250 * time.Millisecond
	// Maximum retry delay while a reachable cluster has no leader.
	electionPauseMax = 500 * time.Millisecond
	// Granted by brokers that are cluster nodes.
	featureCluster = "cluster"
)

// link is a connection that has completed the handshake.
type link struct {
	address string
	conn    net.Conn
	reader  *bufio.Reader
	agreed  agreed
}

// agreed holds the parameters negotiated in the handshake.
type agreed struct {
	maxFrameBytes  uint32
	windowRequests int
	windowBytes    int
	heartbeat      time.Duration // maximum interval between heartbeats
	silence        time.Duration // read timeout after which the broker is presumed dead
	cluster        bool          // the broker is a cluster node
	isTestBroker   bool          // the broker is that of qwerqtest
}

// refusedHello is a permanent handshake failure.
type refusedHello struct{ error }

func (r refusedHello) Unwrap() error { return r.error }

// connectPatiently makes the initial connection. It retries for the WithWait duration, and for at
// least electionTimeout during an election.
func (c *Client) connectPatiently(ctx context.Context) (*link, error) {
	began := time.Now()
	waits := &backoff{policy: Reconnect{First: 100 * time.Millisecond, Max: time.Second}}
	for {
		link, err := c.connect(ctx, "")
		if err == nil || !errors.Is(err, ErrConnect) {
			c.hasConnected = err == nil
			return link, err
		}
		pause, _ := waits.next()
		limit := c.settings.wait
		if electing, ok := electingFor(err); ok {
			pause = electing + rand.N(electing+1)
			limit = max(limit, electionTimeout)
		}
		if time.Since(began)+pause > limit {
			return nil, err
		}
		c.cannotConnect(err)
		timer := time.NewTimer(pause)
		select {
		case <-timer.C:
		case <-ctx.Done():
			timer.Stop()
			return nil, ctx.Err()
		}
	}
}

func (c *Client) cannotConnect(err error) {
	c.log.report(line{event: "cannot connect; the client tries again", why: err.Error()})
}

// electingFor reports whether err indicates a cluster without a leader, and returns the minimum
// retry delay.
func electingFor(err error) (time.Duration, bool) {
	var failed *ConnectError
	if !errors.As(err, &failed) || failed.electing == 0 {
		return 0, false
	}
	return failed.electing, true
}

// isOutage reports whether err means that no broker was ready.
func isOutage(err error) bool {
	var failed *ConnectError
	return errors.As(err, &failed) && !failed.refused
}

// isRefusal reports whether an attempt reached a broker that is ready, but failed in TLS or in the
// handshake. A connection that is just closed does not count, because proxies do that while a
// broker is down.
func isRefusal(err error) bool {
	var (
		said        *Error
		final       refusedHello
		certificate *tls.CertificateVerificationError
		plain       tls.RecordHeaderError
		alert       *net.OpError
	)
	if errors.As(err, &said) {
		return !errors.Is(err, ErrStarting) && !errors.Is(err, ErrDraining) && !errors.Is(err, ErrNotLeader)
	}
	// crypto/tls has no exported type for an alert from the peer.
	isAlert := errors.As(err, &alert) && alert.Op == "remote error"
	return isAlert || errors.As(err, &final) || errors.As(err, &certificate) || errors.As(err, &plain)
}

// connect tries all addresses. The first round uses a short timeout, so that a paused node does not
// delay finding the leader.
func (c *Client) connect(ctx context.Context, leader string) (*link, error) {
	longest := c.settings.connectTimeout
	limit := longest
	if len(c.settings.addresses) > 1 {
		limit = min(limit, soon)
	}
	for {
		link, err := c.connectAny(ctx, limit, leader)
		var failed *ConnectError
		if limit == longest || !errors.As(err, &failed) || !failed.slow {
			return link, err
		}
		if failed.electing == 0 || limit > longest/2 {
			limit = longest
		} else {
			limit *= 2
		}
		leader = ""
	}
}

// connectAny tries the known leader and then every address once, following redirects.
func (c *Client) connectAny(ctx context.Context, limit time.Duration, leader string) (*link, error) {
	round := newRoute(leader, c.settings.addresses)
	failed := &ConnectError{}
	for {
		address, more := round.next()
		if !more {
			return nil, failed
		}
		link, err := c.connectTo(ctx, limit, address)
		if err == nil {
			return link, nil
		}
		var refused refusedHello
		if errors.As(err, &refused) {
			return nil, refused.error
		}
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		failed.Tried = append(failed.Tried, fmt.Sprintf("%s: %v", address, err))
		failed.last = err
		failed.slow = failed.slow || errors.Is(err, errNoAnswer)
		failed.refused = failed.refused || isRefusal(err)
		if said := notLeader(err); said != nil {
			failed.electing = max(failed.electing, cmp.Or(said.RetryAfter, electionPause))
			if leader := said.Details["leader"]; leader != "" {
				round.redirect(leader)
			}
		}
	}
}

var errNoAnswer = errors.New("no answer")

func (c *Client) connectTo(ctx context.Context, limit time.Duration, address string) (*link, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	conn, err := c.settings.dial(ctx, address)
	if err != nil {
		if ctx.Err() != nil {
			err = fmt.Errorf("%w within %v", errNoAnswer, limit)
		}
		return nil, err
	}
	// The context ends reads and writes by closing the connection under them.
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	var l *link
	if c.settings.tls != nil {
		var secure net.Conn
		if secure, err = overTLS(ctx, conn, address, c.settings.tls); err == nil {
			conn = secure
		}
	}
	if err == nil {
		l, err = c.hello(address, conn)
	}
	if !stop() && err == nil {
		err = ctx.Err()
	}
	if err != nil {
		conn.Close()
		if ctx.Err() != nil {
			err = fmt.Errorf("%w within %v", errNoAnswer, limit)
		}
		return nil, err
	}
	return l, nil
}

func (c *Client) hello(address string, conn net.Conn) (*link, error) {
	hello := wireHello{
		MinProtocol: protocolVersionFirst, MaxProtocol: protocolVersion, Token: *c.settings.token,
		ClientName: c.settings.name, ClientVersion: c.settings.version, ClientLanguage: "go",
		Application: c.settings.application,
		Features:    []string{featureCluster},
	}
	if _, err := conn.Write(appendFrame(nil, opHello, 0, marshal(&hello))); err != nil {
		return nil, err
	}
	reader := bufio.NewReaderSize(conn, 64<<10)
	f, err := readFrame(reader, maxFrameBytesBeforeHello)
	if err != nil {
		var broken *frameError
		if errors.As(err, &broken) {
			if start, _ := reader.Peek(len("HTTP/")); string(start) == "HTTP/" {
				err = fmt.Errorf("%s is an HTTP port; use the broker port (9876 by default)", address)
			}
			return nil, notABroker(err)
		}
		if errors.Is(err, io.EOF) {
			err = errors.New("closed before HELLO_ACK")
		}
		return nil, err
	}
	switch f.op {
	case opHelloAck:
		var ack wireHelloAck
		if err := unmarshal(f.payload, &ack); err != nil {
			return nil, notABroker(err)
		}
		if ack.Protocol < protocolVersion {
			return nil, c.olderBroker(ack.BrokerVersion)
		}
		if ack.Protocol != protocolVersion {
			return nil, refusedHello{protocolError("the broker chose protocol %d, this client speaks %d", ack.Protocol, protocolVersion)}
		}
		return &link{address, conn, reader, agree(&ack, c.settings.heartbeat)}, nil
	case opError:
		var said wireError
		if err := unmarshal(f.payload, &said); err != nil {
			return nil, notABroker(err)
		}
		code := Code(said.Code)
		if code.rejection() || code.protocol() {
			return nil, refusedHello{said.fromWire()}
		}
		// Treat a broker that is shutting down as unreachable.
		return nil, said.fromWire()
	default:
		return nil, notABroker(fmt.Errorf("%s instead of HELLO_ACK", f.op))
	}
}

// olderBroker returns the error for a broker that speaks an older protocol. It is permanent only on
// the first connect, because a cluster in a rolling upgrade may change its leader again.
func (c *Client) olderBroker(version string) error {
	const text = "the broker is version %s, but this client is version %s; upgrade the broker first"
	code := ErrVersionUnsupported
	err := (&wireError{Code: uint32(code), Name: code.String(), Message: fmt.Sprintf(text, version, Version)}).fromWire()
	if c.hasConnected {
		return err
	}
	return refusedHello{err}
}

func notABroker(what error) error {
	return refusedHello{protocolError("the server is not a QWER-Q broker: %v", what)}
}

func agree(ack *wireHelloAck, wanted time.Duration) agreed {
	orMax := func(limit uint32) int {
		if limit == 0 {
			return math.MaxInt
		}
		return int(limit)
	}
	heartbeat := heartbeatDefault
	if ack.HeartbeatMS > 0 {
		heartbeat = duration(uint64(ack.HeartbeatMS))
	}
	a := agreed{
		maxFrameBytes: ack.MaxFrameBytes, windowRequests: orMax(ack.PublishWindowRequests), windowBytes: orMax(ack.PublishWindowBytes),
		heartbeat: heartbeat, silence: 2 * heartbeat, cluster: slices.Contains(ack.Features, featureCluster),
		isTestBroker: ack.BrokerVersion == "qwerqtest",
	}
	if a.maxFrameBytes == 0 {
		a.maxFrameBytes = maxFrameBytesDefault
	}
	if wanted > 0 && wanted < heartbeat {
		a.heartbeat = wanted
	}
	return a
}

// reconnect retries until it connects, the client closes, or the attempts run out.
func (c *Client) reconnect(patience *backoff, leader string) (*link, error) {
	var last error = &DisconnectedError{}
	var logAt time.Time
	connect := c.connect
	if patience.isDefault {
		connect = c.connectWithProbes
	}
	for {
		c.mu.Lock()
		c.failOverdueWaiters()
		c.failLatePublishes()
		hasClaims := c.suspended != nil && len(c.suspended.leases) > 0 || c.hasUnsentSettlements()
		c.mu.Unlock()
		pause, ok := patience.nextAfter(last, hasClaims)
		if !ok {
			return nil, last
		}
		timer := time.NewTimer(pause)
		select {
		case <-timer.C:
		case <-c.closingContext.Done():
			timer.Stop()
			return nil, ErrClosed
		}
		link, err := connect(c.closingContext, leader)
		switch {
		case err == nil && c.closingContext.Err() != nil:
			link.conn.Close()
			return nil, ErrClosed
		case err == nil:
			patience.connected()
			return link, nil
		case c.closingContext.Err() != nil:
			return nil, ErrClosed
		}
		if !errors.Is(err, ErrConnect) {
			// The refusal is permanent.
			return nil, err
		}
		// The addresses are in random order, so the log would not aggregate these lines.
		if !patience.isFailingOver() && time.Now().After(logAt) {
			c.cannotConnect(err)
			logAt = time.Now().Add(foldFor)
		}
		last = err
	}
}
