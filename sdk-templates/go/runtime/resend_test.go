// Reconnect delays. The shared suite has the rules that all clients follow.

package qwerq

import (
	"crypto/tls"
	"io"
	"syscall"
	"testing"
	"time"
)

func TestOnlyTheDefaultPolicyShortensItsDelaysAndOnlyInAnOutage(t *testing.T) {
	for _, c := range []struct {
		options          []DialOption
		refused, isShort bool
	}{
		{nil, false, true},
		{nil, true, false},
		{[]DialOption{WithReconnect(Reconnect{First: 100 * time.Millisecond, Max: 10 * time.Second})}, false, false},
	} {
		s := newSettings("test", c.options)
		b := &backoff{policy: s.reconnect, isDefault: !s.hasReconnect}
		var longest time.Duration
		for range 60 {
			pause, _ := b.nextAfter(&ConnectError{refused: c.refused}, false)
			longest = max(longest, pause)
		}
		if (longest <= time.Second) != c.isShort {
			t.Errorf("%+v: the longest delay is %v", c, longest)
		}
	}
}

func TestOnlyABrokerThatIsReadyCanRefuse(t *testing.T) {
	for _, err := range []error{Fail(ErrOverloaded, ""), &tls.CertificateVerificationError{Err: io.EOF}} {
		if !isRefusal(err) {
			t.Errorf("%v is no refusal", err)
		}
	}
	for _, err := range []error{syscall.ECONNREFUSED, io.EOF, Fail(ErrStarting, ""), Fail(ErrDraining, "")} {
		if isRefusal(err) {
			t.Errorf("%v is a refusal", err)
		}
	}
}
