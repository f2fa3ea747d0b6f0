// How to connect: identity, windows, waits. The connection itself lives in client.go and session.go.

package qwerq

import (
	"cmp"
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"time"
)

// Version is that of this package.
const Version = "0.1.2"

// DialOption changes how Dial connects.
type DialOption func(*settings)

type settings struct {
	addresses      []string
	token          *string // a pointer, so that fmt does not print it with a Client
	name           string
	version        string
	windowMessages int
	windowBytes    int
	heartbeat      time.Duration
	connectTimeout time.Duration
	wait           time.Duration
	grace          time.Duration
	maxLease       time.Duration
	reconnect      Reconnect
	dial           func(ctx context.Context, address string) (net.Conn, error)
	tls            *tls.Config  // nil: everybody on the way can read along
	log            *slog.Logger // nil: the default logger
	hooks          []Hooks      // the outermost first
}

func newSettings(address string, options []DialOption) settings {
	token := tokenOfEnvironment()
	s := settings{
		token:          &token,
		windowMessages: 1024,
		windowBytes:    16 << 20,
		connectTimeout: 5 * time.Second,
		grace:          graceDefault,
		maxLease:       12 * time.Hour,
		reconnect:      Reconnect{First: 100 * time.Millisecond, Max: 10 * time.Second},
	}
	s.addAddresses(address)
	for _, option := range options {
		option(&s)
	}
	name, version := identity()
	s.name, s.version = presentable(cmp.Or(s.name, name)), presentable(cmp.Or(s.version, version))
	return s
}

func dialTCP(ctx context.Context, address string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", address)
}

// Reconnect says what to do when the connection is lost: exponential waits with full jitter, so that many clients do not come back at
// once.
type Reconnect struct {
	// First: the first wait is between 0 and this.
	First time.Duration
	// Max: later waits are between 0 and at most this.
	Max time.Duration
	// Attempts is how many may fail in a row before the client closes; 0: never, -1: a lost connection closes the client.
	Attempts int
}

// WithToken gives the broker's auth token. Default: what QWERQ_AUTH_TOKEN says.
func WithToken(token string) DialOption { return func(s *settings) { s.token = &token } }

// WithName sets the name that the broker shows for this client. Default: OTEL_SERVICE_NAME, else the name of the main package, else that of
// the program's file.
func WithName(name string) DialOption { return func(s *settings) { s.name = name } }

// WithVersion sets the version that the broker shows for this client. Default: that of the main module, when Go has written it into the program.
func WithVersion(version string) DialOption { return func(s *settings) { s.version = version } }

// WithWait goes on trying for so long when no broker answers the first attempt to connect, so that the services of one compose file may start
// in any order. A refusal, such as a wrong token, ends it at once. Default: every address is tried once.
func WithWait(limit time.Duration) DialOption { return func(s *settings) { s.wait = limit } }

// WithGrace says how long handlers may go on when their context or the client has ended. Default: 25 s.
func WithGrace(period time.Duration) DialOption { return func(s *settings) { s.grace = period } }

// WithAddress adds nodes of the cluster, one or several with commas in between: any one that answers leads to the one that serves.
func WithAddress(address string) DialOption {
	return func(s *settings) { s.addAddresses(address) }
}

// WithPublishWindow bounds what may be published and not yet acknowledged; beyond it publishers wait. Default: 1,024 messages, 16 MiB
// of payloads.
func WithPublishWindow(messages, bytes int) DialOption {
	return func(s *settings) { s.windowMessages, s.windowBytes = max(messages, 1), max(bytes, 1) }
}

// WithHeartbeat says how often this side says something at least. Default, and at most: what the broker says.
func WithHeartbeat(interval time.Duration) DialOption {
	return func(s *settings) { s.heartbeat = interval }
}

// WithConnectTimeout bounds one attempt to connect, HELLO included. Default: 5 s.
func WithConnectTimeout(timeout time.Duration) DialOption {
	return func(s *settings) { s.connectTimeout = timeout }
}

// WithMaxLease bounds how long a lease is renewed, from its delivery; when it has run out, the handler's context ends and the attempt
// fails. Default: 12 h.
func WithMaxLease(limit time.Duration) DialOption { return func(s *settings) { s.maxLease = limit } }

// WithReconnect says what to do when the connection is lost. Default: come back for ever, first within 100 ms, later within 10 s.
func WithReconnect(policy Reconnect) DialOption { return func(s *settings) { s.reconnect = policy } }

// WithDialer opens connections otherwise than by TCP: through a proxy, or to a broker in the same process. TLS comes on top.
func WithDialer(dial func(ctx context.Context, address string) (net.Conn, error)) DialOption {
	return func(s *settings) { s.dial = dial }
}

// WithLogger gets a line for each thing that goes wrong, such as a handler's error or a lost connection. Default: slog.Default().
func WithLogger(log *slog.Logger) DialOption { return func(s *settings) { s.log = log } }
