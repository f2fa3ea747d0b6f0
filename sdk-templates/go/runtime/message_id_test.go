package qwerq

import (
	"encoding/json"
	"errors"
	"fmt"
	"testing"
)

func TestAnIDDecodesFromJSONTextAndFromStoredNumbers(t *testing.T) {
	id := NewMessageID()
	numbers, err := json.Marshal(id)
	if err != nil || numbers[0] != '[' {
		t.Fatal(string(numbers), err)
	}

	for _, value := range []string{`"` + id.String() + `"`, `"` + id.Hex() + `"`, string(numbers)} {
		var request struct{ ID MessageID }
		if err := json.Unmarshal([]byte(`{"ID": `+value+`}`), &request); err != nil || request.ID != id {
			t.Error(value, request, err)
		}
	}

	var byID map[MessageID]int
	if err := json.Unmarshal(fmt.Appendf(nil, `{"%s": 7}`, id), &byID); err != nil || byID[id] != 7 {
		t.Error(byID, err)
	}
}

func TestInvalidOrNullJSONLeavesAnIDUnchanged(t *testing.T) {
	id := NewMessageID()
	decoded := id
	for _, value := range []string{`""`, `"o-1"`, `"sixteen letters!"`} {
		if err := json.Unmarshal([]byte(value), &decoded); !errors.Is(err, ErrInvalidArgument) {
			t.Error(value, err)
		}
	}
	if err := json.Unmarshal([]byte("null"), &decoded); err != nil || decoded != id {
		t.Error(decoded, err)
	}
}

func TestUnmarshalTextAcceptsTheTextAndTheRawBytesOfAnID(t *testing.T) {
	id := NewMessageID()
	for _, text := range [][]byte{[]byte(id.String()), id[:]} {
		var decoded MessageID
		if err := decoded.UnmarshalText(text); err != nil || decoded != id {
			t.Error(text, err)
		}
	}
}

func TestUnmarshalTOMLAcceptsTheTextAndTheNumbersOfAnID(t *testing.T) {
	id := NewMessageID()
	var numbers []any
	for _, number := range id {
		numbers = append(numbers, int64(number))
	}
	for _, value := range []any{id.String(), numbers} {
		var decoded MessageID
		if err := decoded.UnmarshalTOML(value); err != nil || decoded != id {
			t.Error(value, err)
		}
	}

	numbers[15] = int64(256)
	for _, value := range []any{"o-1", int64(1), numbers[:15], numbers} {
		var decoded MessageID
		if err := decoded.UnmarshalTOML(value); !errors.Is(err, ErrInvalidArgument) || decoded != (MessageID{}) {
			t.Error(value, err)
		}
	}
}
