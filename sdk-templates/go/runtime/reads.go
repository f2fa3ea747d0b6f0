// Strips the fields that a consumer does not read before decoding. A later contract version may
// have changed their types, which would make the whole message fail to decode.

package qwerq

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// parts is a field mask, as a tree of field numbers. Nil selects everything.
type parts map[protowire.Number]parts

// partsOf builds a field mask from paths. If any path is invalid, it selects everything.
func partsOf(message protoreflect.MessageDescriptor, paths []string) parts {
	read := parts{}
	for _, path := range paths {
		if !read.add(message, strings.Split(path, ".")) {
			return nil
		}
	}
	return read
}

// has reports whether the mask selects a field, in whole or in part.
func (p parts) has(number protowire.Number) bool {
	_, selected := p[number]
	return p == nil || selected
}

func (p parts) add(message protoreflect.MessageDescriptor, steps []string) bool {
	found := false
	for i := range message.Fields().Len() {
		field := message.Fields().Get(i)
		oneof := field.ContainingOneof()
		names := []string{string(field.Name()), field.JSONName()}
		if oneof != nil && !oneof.IsSynthetic() {
			names = append(names, string(oneof.Name()))
		}
		if !slices.Contains(names, steps[0]) {
			continue
		}
		found = true
		if !p.addField(field, steps[1:]) {
			return false
		}
	}
	return found
}

func (p parts) addField(field protoreflect.FieldDescriptor, below []string) bool {
	number := field.Number()
	target := field.Message()
	if field.IsMap() {
		target = field.MapValue().Message()
	}
	if len(below) > 0 && target == nil {
		return false
	}
	inside, known := p[number]
	// A group has no length before it, and is kept as it is.
	if len(below) == 0 || field.Kind() == protoreflect.GroupKind || known && inside == nil {
		p[number] = nil
		return true
	}
	if !known {
		inside = parts{}
		if field.IsMap() {
			// An entry has its key as field 1 and its value as field 2.
			inside = parts{1: nil, 2: parts{}}
		}
		p[number] = inside
	}
	if field.IsMap() {
		inside = inside[2]
	}
	return inside.add(target, below)
}

// cut returns the payload with only the selected fields, and a strippedField entry for each other
// field.
func (p parts) cut(payload []byte) ([]byte, error) {
	var kept []byte
	var lastStripped protowire.Number
	for len(payload) > 0 {
		number, kind, tag := protowire.ConsumeTag(payload)
		if tag < 0 {
			return nil, protowire.ParseError(tag)
		}
		value := protowire.ConsumeFieldValue(number, kind, payload[tag:])
		if value < 0 {
			return nil, protowire.ParseError(value)
		}
		below, read := p[number]
		switch {
		case read && below != nil && kind == protowire.BytesType:
			whole, _ := protowire.ConsumeBytes(payload[tag:])
			inside, err := below.cut(whole)
			if err != nil {
				return nil, err
			}
			kept = protowire.AppendBytes(protowire.AppendTag(kept, number, kind), inside)
		case read:
			kept = append(kept, payload[:tag+value]...)
		case number != lastStripped:
			kept = appendVarint(kept, strippedField, uint64(number))
			lastStripped = number
		}
		payload = payload[tag+value:]
	}
	return kept, nil
}

// unmarshal decodes the selected fields of a payload into message.
func (p parts) unmarshal(payload []byte, message proto.Message) error {
	if p == nil {
		return proto.Unmarshal(payload, message)
	}
	payload, err := p.cut(payload)
	if err != nil {
		return err
	}
	// Required fields may have been stripped.
	if err := (proto.UnmarshalOptions{AllowPartial: true}).Unmarshal(payload, message); err != nil {
		return err
	}
	p.track(message.ProtoReflect())
	return nil
}
