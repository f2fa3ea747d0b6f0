package qwerq

import (
	"encoding/json"
	"errors"
	"math"
	"reflect"
	"testing"

	"google.golang.org/protobuf/types/known/structpb"
)

func TestJSONKeepsIntegers(t *testing.T) {
	type line struct {
		Count int     `json:"count"`
		Share float64 `json:"share"`
	}
	object, err := NewJSON[structpb.Struct](map[string]any{
		"order": 1_000_000, "lines": []line{{-3, 0.5}}, "tags": []string{"7"}, "note": nil,
		"limits": []any{int64(1 << 53), 1e20},
	})
	if err != nil {
		t.Fatal(err)
	}

	want := map[string]any{
		"order": int64(1_000_000), "lines": []any{map[string]any{"count": int64(-3), "share": 0.5}},
		"tags": []any{"7"}, "note": nil, "limits": []any{int64(1 << 53), 1e20},
	}
	if got := JSONObject(object); !reflect.DeepEqual(got, want) {
		t.Errorf("JSONObject = %#v", got)
	}
	if got := JSONArray(object.Fields["lines"].GetListValue()); !reflect.DeepEqual(got, want["lines"]) {
		t.Errorf("JSONArray = %#v", got)
	}
	if got := JSONValue(object.Fields["order"]); got != want["order"] {
		t.Errorf("JSONValue = %#v", got)
	}
}

func TestUnsetJSONIsEmpty(t *testing.T) {
	if got := JSONObject((*structpb.Struct)(nil)); len(got) != 0 {
		t.Errorf("JSONObject = %#v", got)
	}
	if got := JSONValue((*structpb.Value)(nil)); got != nil {
		t.Errorf("JSONValue = %#v", got)
	}
}

func TestNewJSONRefusesValuesThatWouldChange(t *testing.T) {
	for _, value := range []any{
		map[string]any{"id": []int64{1<<53 + 1}}, map[string]any{"ratio": math.NaN()}, []int{1},
		map[string]any{"id": json.Number("9007199254740993.0")},
	} {
		if _, err := NewJSON[structpb.Struct](value); !errors.Is(err, ErrInvalidArgument) {
			t.Errorf("%v: %v", value, err)
		}
	}
}
