// Reconnect delays and the handles with retry keys. The shared suite has the rules that all clients
// follow.

package qwerq

import (
	"crypto/tls"
	"io"
	"syscall"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/wrapperspb"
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

func TestRetryKeysFollowEveryKindOfHandleAndLeaveTheOriginalAlone(t *testing.T) {
	type text = *wrapperspb.StringValue
	contract := &Contract{Queue: "q"}
	plain, result := NewQueue[text](nil, contract), NewResultQueue[text, text](nil, contract)
	subset := NewSubsetQueue[text, text](nil, contract)
	both := NewSubsetResultQueue[text, text, text](nil, contract)
	for original, keyed := range map[*Queue[text]]*Queue[text]{
		plain:        plain.WithRetryKeys().Named("other"),
		result.Queue: result.WithRetryKeys().Named("other").Queue,
		subset.Queue: subset.WithRetryKeys().Named("other").Queue,
		both.Queue:   both.WithRetryKeys().Named("other").Queue,
	} {
		if original.retryKeys || !keyed.retryKeys || keyed.Name() != "other" {
			t.Errorf("%+v became %+v", original, keyed)
		}
	}
}
