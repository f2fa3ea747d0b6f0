// Warns about oneof members that are newer than the generated code. Protobuf decodes such a oneof
// as unset, so a handler might otherwise acknowledge the message without noticing.

package qwerq

import (
	"fmt"
	"slices"
	"sync"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// Maximum number of warnings per queue.
const oneofWarningsMax = 16

// Caches containsOneof by message descriptor.
var oneofTypes sync.Map

// unknownMember is an unknown field in a message whose oneof is unset.
type unknownMember struct {
	oneof  protoreflect.FullName
	number protowire.Number
}

// oneofWatch logs each unknown member of one queue once.
type oneofWatch struct {
	once    sync.Once
	message protoreflect.MessageDescriptor // nil if the queue's type contains no oneof

	mu     sync.Mutex
	logged []unknownMember
}

// check inspects a delivery that was decoded into body.
func (w *oneofWatch) check(d *Delivery, body protoreflect.ProtoMessage, read parts) {
	w.once.Do(func() {
		if message := body.ProtoReflect().Descriptor(); containsOneof(message) {
			w.message = message
		}
	})
	if w.message == nil {
		return
	}

	for _, member := range unknownMembers(w.message, d.Payload, read) {
		if w.isNew(member) {
			const text = "the message has unknown field %d and no known member of oneof %s; " +
				"it may be a new member: regenerate and deploy this consumer"
			why := fmt.Sprintf(text, member.number, member.oneof)
			d.client.log.report(line{event: "unknown oneof member", queue: d.Queue, id: d.ID, why: why, unique: true})
			return
		}
	}
}

func (w *oneofWatch) isNew(member unknownMember) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.logged) >= oneofWarningsMax || slices.Contains(w.logged, member) {
		return false
	}
	w.logged = append(w.logged, member)
	return true
}

// unknownMembers scans an encoded message and the nested messages that the consumer reads. The
// decoded message would not do, because a subset strips unknown fields.
func unknownMembers(message protoreflect.MessageDescriptor, payload []byte, read parts) (found []unknownMember) {
	var unknown []protowire.Number
	isSet := make([]bool, message.Oneofs().Len())
	for len(payload) > 0 && len(found) < oneofWarningsMax {
		number, kind, length := protowire.ConsumeField(payload)
		if length < 0 {
			return found
		}
		encoded := payload[:length]
		payload = payload[length:]

		field := message.Fields().ByNumber(number)
		if field == nil {
			isDeclared := message.ReservedRanges().Has(number) || message.ExtensionRanges().Has(number)
			if !isDeclared && len(unknown) < oneofWarningsMax && !slices.Contains(unknown, number) {
				unknown = append(unknown, number)
			}
			continue
		}
		if oneof := field.ContainingOneof(); oneof != nil {
			isSet[oneof.Index()] = true
		}
		isNested := kind == protowire.BytesType && field.Kind() == protoreflect.MessageKind
		if isNested && read.has(number) && containsOneof(field.Message()) {
			_, _, tag := protowire.ConsumeTag(encoded)
			nested, _ := protowire.ConsumeBytes(encoded[tag:])
			found = append(found, unknownMembers(field.Message(), nested, read[number])...)
		}
	}
	if unknown == nil || len(payload) > 0 {
		return found
	}

	for i, set := range isSet {
		if oneof := message.Oneofs().Get(i); !set && !oneof.IsSynthetic() && readsOneof(read, oneof) {
			for _, number := range unknown {
				found = append(found, unknownMember{oneof.FullName(), number})
			}
			break
		}
	}
	return found
}

func readsOneof(read parts, oneof protoreflect.OneofDescriptor) bool {
	for i := range oneof.Fields().Len() {
		if read.has(oneof.Fields().Get(i).Number()) {
			return true
		}
	}
	return false
}

// containsOneof reports whether a type has a oneof at any depth. Well-known types never change, so
// they do not count.
func containsOneof(root protoreflect.MessageDescriptor) bool {
	if cached, ok := oneofTypes.Load(root); ok {
		return cached.(bool)
	}

	found := false
	types := []protoreflect.MessageDescriptor{root}
	for next := 0; next < len(types) && !found; next++ {
		if types[next].FullName().Parent() == "google.protobuf" {
			continue
		}
		for i := range types[next].Fields().Len() {
			field := types[next].Fields().Get(i)
			if oneof := field.ContainingOneof(); oneof != nil && !oneof.IsSynthetic() {
				found = true
			}
			if nested := field.Message(); nested != nil && !slices.Contains(types, nested) {
				types = append(types, nested)
			}
		}
	}
	oneofTypes.Store(root, found)
	return found
}
