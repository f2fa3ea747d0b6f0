// Encodes typed messages for publishes, results, calls, schedules and the outbox.

package qwerq

import (
	"fmt"
	"maps"
	"strconv"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// encode checks and marshals a message. Its errors name the offending field.
func encode(message proto.Message) ([]byte, error) {
	if err := checkWhole(message); err != nil {
		return nil, err
	}
	if err := checkRules(message); err != nil {
		return nil, err
	}

	payload, err := proto.Marshal(message)
	if err != nil {
		if path := findField(message.ProtoReflect(), invalidText); path != "" {
			return nil, fmt.Errorf("field %s of %s: %w", path, proto.MessageName(message), err)
		}
	}
	return payload, err
}

// atIndex adds the position of an invalid message to its error, unless it is the only message.
func atIndex(err error, index, count int) error {
	if count == 1 {
		return err
	}
	position := fmt.Sprintf("(message %d of %d)", index+1, count)
	refused, ok := err.(*Error)
	if !ok {
		return fmt.Errorf("%w %s", err, position)
	}

	located := *refused
	located.Message += " " + position
	located.Details = map[string]string{"index": strconv.Itoa(index)}
	maps.Copy(located.Details, refused.Details)
	return &located
}

// findField calls inspect on a message and on all messages nested in it, until inspect returns a
// field name. It returns that field's path, such as "lines[2].article", or "".
func findField(m protoreflect.Message, inspect func(protoreflect.Message) string) (path string) {
	if path = inspect(m); path != "" {
		return path
	}
	m.Range(func(field protoreflect.FieldDescriptor, value protoreflect.Value) bool {
		if field.Message() == nil {
			return true
		}
		return eachElement(field, value, func(key, element protoreflect.Value) bool {
			if nested, ok := element.Interface().(protoreflect.Message); ok {
				if below := findField(nested, inspect); below != "" {
					path = elementName(field, key) + "." + below
				}
			}
			return path == ""
		})
	})
	return path
}

// invalidText returns the name of a field of m that holds invalid UTF-8, or "".
func invalidText(m protoreflect.Message) (name string) {
	isInvalid := func(value protoreflect.Value) bool {
		text, ok := value.Interface().(string)
		return ok && !utf8.ValidString(text)
	}
	m.Range(func(field protoreflect.FieldDescriptor, value protoreflect.Value) bool {
		return eachElement(field, value, func(key, element protoreflect.Value) bool {
			if isInvalid(key) || isInvalid(element) {
				name = elementName(field, key)
			}
			return name == ""
		})
	})
	return name
}

// eachElement visits the elements of a list or map, or the value of a singular field, which has no
// key. It stops and returns false when visit does.
func eachElement(field protoreflect.FieldDescriptor, value protoreflect.Value, visit func(key, element protoreflect.Value) bool) bool {
	more := true
	switch {
	case field.IsList():
		for i := 0; more && i < value.List().Len(); i++ {
			more = visit(protoreflect.ValueOfInt64(int64(i)), value.List().Get(i))
		}
	case field.IsMap():
		value.Map().Range(func(key protoreflect.MapKey, element protoreflect.Value) bool {
			more = visit(key.Value(), element)
			return more
		})
	default:
		more = visit(protoreflect.Value{}, value)
	}
	return more
}

func elementName(field protoreflect.FieldDescriptor, key protoreflect.Value) string {
	switch key := key.Interface().(type) {
	case nil:
		return string(field.Name())
	case string:
		return fmt.Sprintf("%s[%.100q]", field.Name(), key)
	default:
		return fmt.Sprintf("%s[%v]", field.Name(), key)
	}
}
