// Protocol strings must be UTF-8, but Go strings may hold any bytes. Invalid data, such as a
// header, is refused. In human-readable text, such as a reason, invalid bytes become U+FFFD.

package qwerq

import (
	"fmt"
	"reflect"
	"strings"
	"unicode/utf8"
)

// checkText rejects invalid UTF-8. The error omits the text, which may be secret.
func checkText(what, text string) error {
	if utf8.ValidString(text) {
		return nil
	}
	return Fail(ErrInvalidArgument, fmt.Sprintf("the %s is not UTF-8; encode its bytes, for example with hex.EncodeToString", what))
}

func (h Headers) check() error {
	for _, header := range h {
		if err := checkText("name of a header", header.Name); err != nil {
			return err
		}
		if !utf8.ValidString(header.Value) {
			return checkText(fmt.Sprintf("value of the header %.100q", header.Name), header.Value)
		}
	}
	return nil
}

// checkTexts rejects a protocol message that contains invalid UTF-8.
func checkTexts(message any) error { return checkField("request", reflect.ValueOf(message)) }

func checkField(name string, v reflect.Value) (err error) {
	switch v.Kind() {
	case reflect.String:
		return checkText(name, v.String())
	case reflect.Pointer:
		return checkField(name, v.Elem())
	case reflect.Struct:
		for _, field := range planOf(v.Type()) {
			if err = checkField(field.name, v.Field(field.index)); err != nil {
				break
			}
		}
	case reflect.Slice:
		for i := 0; err == nil && v.Type().Elem().Kind() != reflect.Uint8 && i < v.Len(); i++ {
			err = checkField(name, v.Index(i))
		}
	}
	return err
}

// textOf replaces invalid UTF-8, which would make the broker close the connection.
func textOf(s string) string { return strings.ToValidUTF8(s, "\uFFFD") }

// cutText is like textOf but truncates the result to bytesMax bytes.
func cutText(s string, bytesMax int) string {
	s = textOf(s[:min(len(s), bytesMax+utf8.UTFMax)])
	return strings.ToValidUTF8(s[:min(len(s), bytesMax)], "")
}
