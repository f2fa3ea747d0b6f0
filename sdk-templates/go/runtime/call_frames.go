// The frames of calls, encoded and decoded without reflection. Fields that most calls lack are left
// to codec.go.

package qwerq

import (
	"reflect"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
)

// Room for the tags, lengths, numbers and parent of a frame without headers.
const callOverheadBytes = 44

// encodeCall returns the encoding of a caller's wireCall.
func encodeCall(to destination, payload []byte, headers Headers, timeout time.Duration) []byte {
	buf := make([]byte, 0, len(to.queue)+len(payload)+len(to.contract)+callOverheadBytes)
	buf = appendBytesField(buf, 1, to.queue)
	buf = appendBytesField(buf, 2, payload)
	if len(headers) > 0 {
		buf = appendField(buf, 3, reflect.ValueOf(toWireHeaders(headers)))
	}
	// Zero would select the broker's default timeout.
	buf = protowire.AppendTag(buf, 4, protowire.VarintType)
	buf = protowire.AppendVarint(buf, max(milliseconds(timeout), 1))
	return appendBytesField(buf, 5, to.contract)
}

// appendOrigin adds to an encoded call that it can be resent, and the ID of its parent call.
func appendOrigin(buf, parent []byte) []byte {
	buf = protowire.AppendTag(buf, 10, protowire.VarintType)
	buf = protowire.AppendVarint(buf, 1)
	return appendBytesField(buf, 11, parent)
}

// renewTimeout sets the timeout of a call that has waited for a broker to the time left.
func (r *request) renewTimeout() {
	var call wireCall
	if r.op == opCall && r.done != nil && unmarshal(r.payload, &call) == nil {
		call.TimeoutMS = max(milliseconds(time.Until(r.deadline)), 1)
		r.payload = marshal(&call)
	}
}

// appendTo appends the encoding of a responder's response.
func (r *wireCallResponse) appendTo(buf []byte) []byte {
	buf = appendBytesField(buf, 1, r.CallID)
	buf = appendBytesField(buf, 2, r.Payload)
	if len(r.Headers) > 0 || r.Error != nil {
		buf = append(buf, marshal(&wireCallResponse{Headers: r.Headers, Error: r.Error, NotStarted: r.NotStarted})...)
	}
	return buf
}

func appendBytesField[T string | []byte](buf []byte, number protowire.Number, value T) []byte {
	if len(value) == 0 {
		return buf
	}
	buf = protowire.AppendTag(buf, number, protowire.BytesType)
	buf = protowire.AppendVarint(buf, uint64(len(value)))
	return append(buf, value...)
}

// decode reads the fields that a responder needs.
func (c *wireCall) decode(f frame) error {
	for fields := flatFields(f.payload); len(fields) > 0; {
		switch tag, number, bytes := fields.next(); tag {
		case 1<<3 | bytesTag: // The subscription knows its queue.
		case 2<<3 | bytesTag:
			c.Payload = bytes
		case 4<<3 | varintTag:
			c.TimeoutMS = number
		case 6<<3 | bytesTag:
			c.CallID = bytes
		case 7<<3 | varintTag:
			c.Subscription = uint32(number)
		case 8<<3 | varintTag:
			c.SchemaVersion = uint32(number)
		default:
			return f.decode(opCall, c)
		}
	}
	return nil
}

// decode reads the fields that a caller needs.
func (r *wireCallResponse) decode(f frame) error {
	isPlain := f.op == opCallResponse
	for fields := flatFields(f.payload); isPlain && len(fields) > 0; {
		switch tag, _, bytes := fields.next(); tag {
		case 1<<3 | bytesTag, 5<<3 | varintTag: // The call's ID and the contract's version.
		case 2<<3 | bytesTag:
			r.Payload = bytes
		default:
			isPlain = false
		}
	}
	if isPlain {
		return nil
	}

	// A separate value keeps r off the heap.
	var whole wireCallResponse
	err := f.decode(opCallResponse, &whole)
	*r = whole
	return err
}

// The wire types, as the low three bits of a tag.
const (
	varintTag = byte(protowire.VarintType)
	bytesTag  = byte(protowire.BytesType)
)

// flatFields is the unread part of a message.
type flatFields []byte

// next reads a field with a one-byte tag. It returns the tag 0 for any other or a malformed field.
func (f *flatFields) next() (tag byte, number uint64, bytes []byte) {
	tag, rest := (*f)[0], (*f)[1:]
	length := -1
	switch tag & 7 {
	case varintTag:
		number, length = protowire.ConsumeVarint(rest)
	case bytesTag:
		bytes, length = protowire.ConsumeBytes(rest)
	}
	if length < 0 || tag >= 0x80 {
		return 0, 0, nil
	}
	*f = rest[length:]
	// A handler that appends to its payload must not overwrite the next field.
	return tag, number, bytes[:len(bytes):len(bytes)]
}
