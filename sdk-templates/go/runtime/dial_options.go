// Client options and their defaults.

package qwerq

import (
	"cmp"
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"time"
)

// Version is the version of this package.
const Version = "0.3.0"

// DialOption configures the client returned by [Dial].
type DialOption func(*settings)

type settings struct {
	addresses      []string
	token          *string // a pointer, so that fmt does not print it with a Client
	name           string
	version        string
	application    string
	windowMessages int
	windowBytes    int
	heartbeat      time.Duration
	connectTimeout time.Duration
	wait           time.Duration
	grace          time.Duration
	maxLease       time.Duration
	reconnect      Reconnect
	hasReconnect   bool // the program has set the policy
	dial           func(ctx context.Context, address string) (net.Conn, error)
	tls            *tls.Config  // nil for an unencrypted connection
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
	name, version, application := identity()
	if s.name == "" {
		s.application = presentable(application)
	}
	s.name, s.version = presentable(cmp.Or(s.name, name)), presentable(cmp.Or(s.version, version))
	return s
}

func dialTCP(ctx context.Context, address string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", address)
}

// Reconnect is the policy for reconnecting after a lost connection. It uses exponential backoff
// with full jitter, so that clients do not all reconnect at once. When a broker restarts or
// hands over, the first attempts are made sooner, and do not count toward Attempts.
type Reconnect struct {
	// First is the upper bound of the first delay. The bound doubles after each attempt.
	First time.Duration
	// Max is the upper bound of all delays.
	Max time.Duration
	// Attempts is the number of consecutive failures after which the client closes. Zero means no
	// limit, and -1 disables reconnecting.
	Attempts int
}

// WithToken sets the authentication token. The default is the QWERQ_AUTH_TOKEN environment
// variable.
func WithToken(token string) DialOption { return func(s *settings) { s.token = &token } }

// WithName sets the name that the broker shows for this client. The default is OTEL_SERVICE_NAME,
// falling back to the name of the main package and then of the executable.
func WithName(name string) DialOption { return func(s *settings) { s.name = name } }

// WithVersion sets the application version that the broker shows for this client. The default is
// the main module's version from the build information, if available.
func WithVersion(version string) DialOption { return func(s *settings) { s.version = version } }

// WithWait makes [Dial] retry for up to limit while no broker is reachable, so that services can
// start in any order. A refusal, such as for an invalid token, is not retried. By default, each
// address is tried once.
func WithWait(limit time.Duration) DialOption { return func(s *settings) { s.wait = limit } }

// WithGrace sets how long running handlers may continue during a graceful shutdown before their
// contexts are cancelled. The default is 25 seconds.
func WithGrace(period time.Duration) DialOption { return func(s *settings) { s.grace = period } }

// WithAddress adds one or more comma-separated cluster addresses. Any reachable node redirects the
// client to the leader.
func WithAddress(address string) DialOption {
	return func(s *settings) { s.addAddresses(address) }
}

// WithPublishWindow limits the number and total payload size of unconfirmed publishes. Publishing
// blocks while the window is full. The defaults are 1,024 messages and 16 MiB.
func WithPublishWindow(messages, bytes int) DialOption {
	return func(s *settings) { s.windowMessages, s.windowBytes = max(messages, 1), max(bytes, 1) }
}

// WithHeartbeat sets the maximum interval between heartbeats. The broker's interval is both the
// default and the upper limit.
func WithHeartbeat(interval time.Duration) DialOption {
	return func(s *settings) { s.heartbeat = interval }
}

// WithConnectTimeout limits each connection attempt, including the handshake. The default is 5
// seconds.
func WithConnectTimeout(timeout time.Duration) DialOption {
	return func(s *settings) { s.connectTimeout = timeout }
}

// WithMaxLease limits how long after delivery the client keeps renewing a lease. When the lease
// then expires, the handler's context is cancelled and the attempt fails. The default is 12 hours.
func WithMaxLease(limit time.Duration) DialOption { return func(s *settings) { s.maxLease = limit } }

// WithReconnect sets the reconnect policy. By default, the client retries forever, at least once a
// second while the broker is down.
func WithReconnect(policy Reconnect) DialOption {
	return func(s *settings) { s.reconnect, s.hasReconnect = policy, true }
}

// WithDialer replaces the default TCP dialer, for example to use a proxy or an in-process broker.
// If TLS is enabled, the client runs it over the returned connection.
func WithDialer(dial func(ctx context.Context, address string) (net.Conn, error)) DialOption {
	return func(s *settings) { s.dial = dial }
}

// WithLogger sets the logger for problems such as handler errors and lost connections. The default
// is [slog.Default].
func WithLogger(log *slog.Logger) DialOption { return func(s *settings) { s.log = log } }
