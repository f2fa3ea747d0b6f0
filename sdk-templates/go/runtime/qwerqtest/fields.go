package qwerqtest

import "google.golang.org/protobuf/encoding/protowire"

// fields is a protobuf message by the numbers of its fields, which is all that this package needs
// to know of it.
type fields map[protowire.Number][]value

type value struct {
	number uint64
	bytes  []byte
}

// parse decodes a message, stopping at the first malformed field.
func parse(message []byte) fields {
	m := fields{}
	for len(message) > 0 {
		field, kind, tag := protowire.ConsumeTag(message)
		if tag < 0 {
			return m
		}
		length := protowire.ConsumeFieldValue(field, kind, message[tag:])
		if length < 0 {
			return m
		}
		var v value
		switch kind {
		case protowire.VarintType:
			v.number, _ = protowire.ConsumeVarint(message[tag:])
		case protowire.BytesType:
			v.bytes, _ = protowire.ConsumeBytes(message[tag:])
		}
		m[field] = append(m[field], v)
		message = message[tag+length:]
	}
	return m
}

func (m fields) has(field protowire.Number) bool { return len(m[field]) > 0 }

func (m fields) number(field protowire.Number) uint64 {
	if values := m[field]; len(values) > 0 {
		return values[0].number
	}
	return 0
}

func (m fields) bytes(field protowire.Number) []byte {
	if values := m[field]; len(values) > 0 {
		return values[0].bytes
	}
	return nil
}

func (m fields) text(field protowire.Number) string { return string(m.bytes(field)) }

func (m fields) all(field protowire.Number) [][]byte {
	all := make([][]byte, len(m[field]))
	for i, v := range m[field] {
		all[i] = v.bytes
	}
	return all
}

// number appends a field that is a number; 0 is left out.
func number(message []byte, field protowire.Number, n uint64) []byte {
	if n == 0 {
		return message
	}
	return present(message, field, n)
}

// present appends a field that is a number, also when it is 0.
func present(message []byte, field protowire.Number, n uint64) []byte {
	return protowire.AppendVarint(protowire.AppendTag(message, field, protowire.VarintType), n)
}

// flag appends a field that is true or false.
func flag(message []byte, field protowire.Number, is bool) []byte {
	return number(message, field, protowire.EncodeBool(is))
}

// bytes appends a field that is text, bytes or a message.
func bytes(message []byte, field protowire.Number, content []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(message, field, protowire.BytesType), content)
}

// text appends a field that is text.
func text(message []byte, field protowire.Number, content string) []byte {
	return bytes(message, field, []byte(content))
}
