// Text on the wire is UTF-8, and a string of Go may hold any bytes. The client refuses what the program gives as data, such as a header. In what
// only people read, such as a reason, it writes U+FFFD for such bytes.

package qwerq

import (
	"fmt"
	"reflect"
	"strings"
	"unicode/utf8"
)

// checkText refuses a string that is no UTF-8. The error does not quote it, because it may be a secret.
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

// checkTexts refuses a message of wire.go that has a string which is no UTF-8.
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

// textOf is a string as protobuf has it. The broker closes the connection over another one, such as an error with a file name in Latin-1.
func textOf(s string) string { return strings.ToValidUTF8(s, "\uFFFD") }

// cutText is the start of textOf that has at most so many bytes.
func cutText(s string, bytesMax int) string {
	s = textOf(s[:min(len(s), bytesMax+utf8.UTFMax)])
	return strings.ToValidUTF8(s[:min(len(s), bytesMax)], "")
}
