// Tracks the messages from which a subset has stripped fields, so that encode can refuse them.
//
// The table is kept outside the messages. Keeping the stripped data as unknown fields would change
// the results of proto.Equal, and would override a field that the program sets afterwards.

package qwerq

import (
	"fmt"
	"reflect"
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"
	"weak"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// strippedField carries the numbers of stripped fields through proto.Unmarshal, to the nested
// message that lost them. Protobuf reserves this number, so no contract uses it.
const strippedField = protowire.LastReservedNumber

var (
	// Maps a message's address to its *partial, until the message is garbage collected.
	partials sync.Map
	// Lets programs without subsets skip the lookups.
	hasPartials atomic.Bool
)

type partial struct {
	address uintptr
	// Nil once the message is collected, when another message may have its address.
	message  weak.Pointer[byte]
	stripped []protowire.Number
}

// track moves the strippedField entries of a decoded message and its nested messages to the table.
func (p parts) track(m protoreflect.Message) {
	trackStripped(m)
	for number, below := range p {
		if below == nil {
			continue
		}
		field := m.Descriptor().Fields().ByNumber(number)
		if !m.Has(field) {
			continue
		}
		if field.IsMap() {
			below = below[2]
		}
		eachElement(field, m.Get(field), func(_, element protoreflect.Value) bool {
			below.track(element.Message())
			return true
		})
	}
}

func trackStripped(m protoreflect.Message) {
	var stripped []protowire.Number
	var others protoreflect.RawFields
	// proto.Unmarshal has validated these bytes.
	for unknown := m.GetUnknown(); len(unknown) > 0; {
		number, _, length := protowire.ConsumeField(unknown)
		if number == strippedField {
			value, _ := protowire.ConsumeVarint(unknown[protowire.SizeTag(number):])
			stripped = append(stripped, protowire.Number(value))
		} else {
			others = append(others, unknown[:length]...)
		}
		unknown = unknown[length:]
	}
	if stripped == nil {
		return
	}
	m.SetUnknown(others)

	pointer := reflect.ValueOf(m.Interface())
	message := (*byte)(pointer.UnsafePointer())
	entry := &partial{pointer.Pointer(), weak.Make(message), stripped}
	hasPartials.Store(true)
	partials.Store(entry.address, entry)
	runtime.AddCleanup(message, func(p *partial) { partials.CompareAndDelete(p.address, p) }, entry)
}

// checkWhole refuses a message if it, or a message nested in it, still lacks a stripped field.
func checkWhole(message proto.Message) error {
	if !hasPartials.Load() || message == nil {
		return nil
	}
	path := findField(message.ProtoReflect(), missingField)
	if path == "" {
		return nil
	}
	const text = "the %s would be sent without field %s, because it was consumed as a subset; " +
		"decode the whole message with proto.Unmarshal(m.Payload, ...), or build a new one"
	return &Error{
		Code: ErrInvalidArgument, Name: ErrInvalidArgument.String(),
		Message: fmt.Sprintf(text, proto.MessageName(message), path),
		Details: map[string]string{"path": path},
	}
}

// missingField returns the name of a stripped field that the program has not set since, or "".
func missingField(m protoreflect.Message) string {
	pointer := reflect.ValueOf(m.Interface())
	if pointer.Kind() != reflect.Pointer {
		return ""
	}
	found, _ := partials.Load(pointer.Pointer())
	entry, ok := found.(*partial)
	if !ok || entry.message.Value() == nil {
		return ""
	}

	for _, number := range entry.stripped {
		switch field := m.Descriptor().Fields().ByNumber(number); {
		case field == nil:
			// The field belongs to a newer version of the contract.
			if len(m.GetUnknown()) == 0 {
				return strconv.Itoa(int(number))
			}
		case field.ContainingOneof() != nil && m.WhichOneof(field.ContainingOneof()) != nil:
		case !m.Has(field):
			return string(field.Name())
		}
	}
	return ""
}
