// Value rules, which the Broker checks if the program's code was generated with `with =
// ["validate"]`.

package qwerqtest

import (
	"errors"

	qwerq "github.com/jonas/qwer-q/sdk-templates/go/runtime"
)

// brokenRules returns a failed PublishResult if the payload violates a value rule, or else nil.
func brokenRules(queue string, payload []byte) []byte {
	var broken *qwerq.Error
	if !errors.As(qwerq.CheckPayload(queue, payload), &broken) {
		return nil
	}
	said := refusal(uint64(broken.Code), broken.Name, broken.Message)
	for name, value := range broken.Details {
		said = bytes(said, 4, text(text(nil, 1, name), 2, value))
	}
	return bytes(nil, 5, said)
}

// checkBody fails the test if a message for a handler breaks a value rule of its queue.
func (b *Broker) checkBody(queue string, payload []byte) {
	b.t.Helper()
	if err := qwerq.CheckPayload(queue, payload); err != nil {
		b.t.Fatalf("qwerqtest: %v; to deliver it anyway, pass its bytes as Payload", err)
	}
}
