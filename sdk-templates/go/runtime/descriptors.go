// Describes a contract's types to the broker. A broker that does not know the contract's
// fingerprint needs them to notice that this program would misread a message, or that its own
// messages would be misread.

package qwerq

import (
	"fmt"
	"strings"
	"sync"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// A broker ignores larger descriptors.
const descriptorsBytesMax = 64 << 10

// declaredContract is what a request tells the broker about the contract that decodes its payloads.
type declaredContract struct {
	fingerprint []byte
	descriptors []byte
}

// describedKey identifies the descriptors of a contract. reply is nil if it has none.
type describedKey struct {
	message, reply protoreflect.MessageDescriptor
	hasSecrets     bool
}

// The encoded descriptors, by describedKey.
var describedTypes sync.Map

// A nil pointer of each contract's message type, by fingerprint.
var declaredMessages sync.Map

// The fingerprints of the contracts that have secret fields.
var secretContracts sync.Map

// publishedDescriptors returns the descriptors of the messages that are published to a destination,
// or nil if it has no typed handle.
func publishedDescriptors(to destination) []byte {
	declared, _ := declaredMessages.Load(to.contract)
	message, _ := declared.(proto.Message)
	return declareContract(to, message, nil).descriptors
}

// declareContract returns the declaration of a contract. reply is nil if it has no reply or result
// type.
func declareContract(to destination, message, reply proto.Message) declaredContract {
	if to.contract == "" || message == nil {
		return declaredContract{fingerprint: []byte(to.contract)}
	}
	key := describedKey{message: message.ProtoReflect().Descriptor()}
	if reply != nil {
		key.reply = reply.ProtoReflect().Descriptor()
	}
	_, key.hasSecrets = secretContracts.Load(to.contract)
	encoded, ok := describedTypes.Load(key)
	if !ok {
		encoded, _ = describedTypes.LoadOrStore(key, describe(key.message, key.reply, key.hasSecrets))
	}
	return declaredContract{[]byte(to.contract), encoded.([]byte)}
}

// describe encodes the types that message and reply can contain. It returns nil if they are too
// large.
func describe(message, reply protoreflect.MessageDescriptor, hasSecrets bool) []byte {
	described := wireDescriptors{HasSecrets: hasSecrets}
	reached := []protoreflect.Descriptor{message}
	if reply != nil {
		described.ReplyType = string(reply.FullName())
		reached = append(reached, reply)
	}

	seen := map[protoreflect.FullName]bool{}
	for ; len(reached) > 0; reached = reached[1:] {
		name := reached[0].FullName()
		if seen[name] {
			continue
		}
		seen[name] = true

		result := &wireTypeDescriptor{Name: string(name)}
		switch next := reached[0].(type) {
		case protoreflect.MessageDescriptor:
			result.MapEntry = next.IsMapEntry()
			for i := range next.Fields().Len() {
				field, target := describeField(next.Fields().Get(i))
				result.Fields = append(result.Fields, field)
				if target != nil {
					reached = append(reached, target)
				}
			}
			described.Messages = append(described.Messages, result)
		case protoreflect.EnumDescriptor:
			for i := range next.Values().Len() {
				value := next.Values().Get(i)
				result.Fields = append(result.Fields, &wireFieldDescriptor{Name: string(value.Name()), Number: uint32(value.Number())})
			}
			described.Enums = append(described.Enums, result)
		}
	}

	if encoded := marshal(&described); len(encoded) <= descriptorsBytesMax {
		return encoded
	}
	return nil
}

// describeField also returns the field's message or enum type, if it has one.
func describeField(field protoreflect.FieldDescriptor) (described *wireFieldDescriptor, target protoreflect.Descriptor) {
	described = &wireFieldDescriptor{
		Name: string(field.Name()), Number: uint32(field.Number()), Kind: uint32(field.Kind()), Label: uint32(field.Cardinality()),
	}
	if oneof := field.ContainingOneof(); oneof != nil && !oneof.IsSynthetic() {
		described.OneofName = string(oneof.Name())
	}
	if field.HasDefault() {
		text := defaultText(field)
		described.DefaultValue = &text
	}

	switch {
	case field.Message() != nil:
		target = field.Message()
	case field.Enum() != nil:
		target = field.Enum()
	default:
		return described, nil
	}
	described.TypeName = string(target.FullName())
	return described, target
}

// defaultText formats a default value as a descriptor has it.
func defaultText(field protoreflect.FieldDescriptor) string {
	if value := field.DefaultEnumValue(); value != nil {
		return string(value.Name())
	}
	if field.Kind() != protoreflect.BytesKind {
		return fmt.Sprint(field.Default().Interface())
	}
	var text strings.Builder
	for _, b := range field.Default().Bytes() {
		fmt.Fprintf(&text, `\%03o`, b)
	}
	return text.String()
}
