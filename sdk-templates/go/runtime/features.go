// An older broker would ignore the fields that it does not know. Only the connection that writes a
// frame knows its broker, so the session checks a request's need each time that it sends.

package qwerq

import (
	"slices"
	"strconv"

	"google.golang.org/protobuf/encoding/protowire"
)

// need is a feature of HELLO that a request requires. A nil *need requires none.
type need struct {
	feature string
	what    string // completes the error "the broker is too old for ..."
}

// fieldPath holds the field numbers from a message down to one of its nested fields.
type fieldPath []protowire.Number

// optionFeature is a row of the tables in option_features.go.
type optionFeature struct {
	path    fieldPath
	need    need
	neutral []string // the values that need no feature
}

// neededBy returns the newest feature that an encoded message needs.
func neededBy(table []optionFeature, message []byte) *need {
	if row := firstRow(table, nil, message); row < len(table) {
		return &table[row].need
	}
	return nil
}

// firstRow returns the index of the first row that applies to the message at parent, or len(table).
func firstRow(table []optionFeature, parent fieldPath, message []byte) int {
	first := len(table)
	for len(message) > 0 {
		number, kind, tagSize := protowire.ConsumeTag(message)
		value := message[tagSize:]
		message = value[protowire.ConsumeFieldValue(number, kind, value):]

		for i := range first {
			path := table[i].path
			depth := len(parent)
			if len(path) <= depth || path[depth] != number || !slices.Equal(path[:depth], parent) {
				continue
			}
			if len(path) > depth+1 {
				nested, _ := protowire.ConsumeBytes(value)
				first = min(first, firstRow(table, path[:depth+1], nested))
			} else if !slices.Contains(table[i].neutral, fieldText(kind, value)) {
				first = min(first, i)
			}
		}
	}
	return first
}

// fieldText decodes a field's value to the form that the tables use.
func fieldText(kind protowire.Type, value []byte) string {
	if kind == protowire.VarintType {
		number, _ := protowire.ConsumeVarint(value)
		return strconv.FormatUint(number, 10)
	}
	text, _ := protowire.ConsumeString(value)
	return text
}

// lacks reports whether the broker lacks the feature.
func (a *agreed) lacks(n *need) bool { return n != nil && !slices.Contains(a.features, n.feature) }

// supported fails the messages that the broker is too old for, and returns the rest. An atomic
// batch fails as a whole.
func (s *session) supported(b *batch) *batch {
	for b != nil {
		at := slices.IndexFunc(b.entries, func(e entry) bool { return s.agreed.lacks(e.receipt.need) })
		if at < 0 {
			break
		}
		missing := b.entries[at].receipt.need
		err := missing.unsupported(!b.lostAt.IsZero())
		b = s.client.keep(b, func(e *entry) bool { return e.receipt.need != missing }, func() error { return err })
	}
	return b
}

// unsupported returns the error for a broker that lacks the feature. maybeStored means that the
// request was already sent to a newer broker.
func (n *need) unsupported(maybeStored bool) error {
	err := &Error{Code: ErrUnsupported, Name: ErrUnsupported.String(), Message: "the broker is too old for " + n.what + "; update the broker"}
	if maybeStored {
		err.Message += " (the message may have been stored before the connection was lost)"
		err.Details = map[string]string{"sent": "maybe"}
	}
	return err
}
