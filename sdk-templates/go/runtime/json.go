// Converting between plain Go values and protobuf's free-form JSON types. The signatures avoid
// importing structpb, which a program without such fields does not need.

package qwerq

import (
	"bytes"
	"encoding/json"
	"math"
	"strconv"
	"strings"
)

// Every integer up to this magnitude is a float64.
const exactMax = 1 << 53

// JSONObject returns the members of a *structpb.Struct as plain values. Unlike AsMap, it returns
// whole numbers up to 2^53 as int64, so that 1000000 does not print as 1e+06. Other numbers are
// float64. A nil Struct yields an empty map.
func JSONObject(object interface{ AsMap() map[string]any }) map[string]any {
	members := object.AsMap()
	restoreIntegers(members)
	return members
}

// JSONArray is like [JSONObject] for a *structpb.ListValue.
func JSONArray(list interface{ AsSlice() []any }) []any {
	items := list.AsSlice()
	restoreIntegers(items)
	return items
}

// JSONValue is like [JSONObject] for a *structpb.Value. A nil Value yields nil.
func JSONValue(value interface{ AsInterface() any }) any {
	return restoreIntegers(value.AsInterface())
}

// NewJSON converts anything that [json.Marshal] accepts to a structpb.Struct, ListValue or Value:
//
//	metadata, err := qwerq.NewJSON[structpb.Struct](map[string]any{"tags": []string{"gift"}})
//
// It returns [ErrInvalidArgument] if the value does not fit T, or has an integer that protobuf
// would round. Send such an integer as a string.
func NewJSON[T any, P interface {
	*T
	json.Unmarshaler
}](value any) (*T, error) {
	text, err := json.Marshal(value)
	if err != nil {
		return nil, Fail(ErrInvalidArgument, "the value is not JSON: "+err.Error())
	}
	if hasRoundedInteger(text) {
		return nil, Fail(ErrInvalidArgument, "an integer beyond 2^53 loses digits; send it as a string")
	}

	message := new(T)
	if err := P(message).UnmarshalJSON(text); err != nil {
		return nil, Fail(ErrInvalidArgument, "the value does not fit the JSON type: "+err.Error())
	}
	return message, nil
}

// restoreIntegers returns value with whole numbers as int64. It changes maps and slices in place.
func restoreIntegers(value any) any {
	switch value := value.(type) {
	case float64:
		if value == math.Trunc(value) && math.Abs(value) <= exactMax {
			return int64(value)
		}
	case map[string]any:
		for key, member := range value {
			value[key] = restoreIntegers(member)
		}
	case []any:
		for i, item := range value {
			value[i] = restoreIntegers(item)
		}
	}
	return value
}

// hasRoundedInteger reports whether valid JSON has an integer that a float64 prints differently.
func hasRoundedInteger(text []byte) bool {
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	for {
		token, err := decoder.Token()
		if err != nil {
			return false
		}
		number, isNumber := token.(json.Number)
		if !isNumber {
			continue
		}
		double, err := number.Float64()
		if err != nil || (math.Abs(double) >= exactMax && !hasDigitsOf(double, number.String())) {
			return true
		}
	}
}

// hasDigitsOf reports whether text has the digits that double is printed with. C prints 17 of them
// in front of an exponent, which need not be the shortest form.
func hasDigitsOf(double float64, text string) bool {
	digits := significantDigits(text)
	if digits == significantDigits(strconv.FormatFloat(double, 'e', -1, 64)) {
		return true
	}
	return strings.ContainsAny(text, "eE") &&
		digits == significantDigits(strconv.FormatFloat(double, 'e', 16, 64))
}

// significantDigits returns a number without its sign, point, exponent and outer zeros.
func significantDigits(text string) string {
	mantissa, _, _ := strings.Cut(strings.ToLower(text), "e")
	return strings.Trim(strings.Replace(mantissa, ".", "", 1), "-0")
}
