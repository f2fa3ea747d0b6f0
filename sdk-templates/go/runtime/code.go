// The broker's error codes. Each is an error value of its own, so that `errors.Is(err,
// qwerq.ErrQueueFull)` works.

package qwerq

import "strconv"

// Code is a stable error code, documented in docs/errors/<name>.md. Its first digit is its class: 1
// for a rejected request, 2 for temporary unavailability, 3 for a protocol error, and 4 for a
// fault.
type Code uint32

// Error returns the code's name. It allows a Code to be the target of errors.Is.
func (c Code) Error() string { return c.String() }

// String returns the code's stable name, such as "queue-full", or its number if this client does
// not know the code.
func (c Code) String() string {
	if name, ok := codeNames[c]; ok {
		return name
	}
	return "code " + strconv.FormatUint(uint64(c), 10)
}

func (c Code) rejection() bool   { return c/1000 == 1 }
func (c Code) unavailable() bool { return c/1000 == 2 }
func (c Code) protocol() bool    { return c/1000 == 3 }
