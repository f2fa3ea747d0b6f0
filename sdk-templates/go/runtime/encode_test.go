package qwerq

import (
	"errors"
	"math/rand/v2"
	"reflect"
	"runtime"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/apipb"
	"google.golang.org/protobuf/types/known/structpb"
)

// consumed returns the message as a consumer of the given fields receives it.
func consumed[M proto.Message](t *testing.T, whole M, fields ...string) *Message[M] {
	t.Helper()
	payload, err := proto.Marshal(whole)
	if err != nil {
		t.Fatal(err)
	}
	q := NewQueue[M](nil, &Contract{Reads: fields})
	_, read := q.declare(nil)
	m, err := q.typed(&Delivery{Payload: payload}, read)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func TestAForwardedSubsetIsRefusedExactlyIfItLostAField(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	text := func() string { return []string{"", "x"}[random.IntN(2)] }
	for range 2000 {
		whole := &apipb.Api{Name: text(), Version: text()}
		for range random.IntN(3) {
			whole.Mixins = append(whole.Mixins, &apipb.Mixin{Name: text(), Root: text()})
		}
		fields := []string{"name", "version", "mixins", "mixins.name", "mixins.root"}
		random.Shuffle(len(fields), reflect.Swapper(fields))
		fields = fields[:random.IntN(len(fields))]

		body := consumed(t, whole, fields...).Body
		if _, err := encode(body); (err == nil) != proto.Equal(body, whole) {
			t.Fatalf("%v of %v: %v", fields, whole, err)
		}
	}
}

func TestARefusalNamesTheFieldsPath(t *testing.T) {
	api := &apipb.Api{Mixins: []*apipb.Mixin{{Name: "a"}, {Name: "b", Root: "r"}}}
	object := &structpb.Struct{Fields: map[string]*structpb.Value{"k": structpb.NewBoolValue(true)}}
	newer := &apipb.Api{}
	newer.ProtoReflect().SetUnknown(appendVarint(nil, 99, 1))

	for path, message := range map[string]proto.Message{
		"mixins":                 consumed(t, api, "name").Body,
		"mixins[1].root":         &apipb.Api{Mixins: consumed(t, api, "mixins.name").Body.Mixins},
		`fields["k"].bool_value`: consumed(t, object, "fields.string_value").Body,
		"99":                     consumed(t, newer, "name").Body,
	} {
		runtime.GC()
		var refusal *Error
		if _, err := encode(message); !errors.As(err, &refusal) || refusal.Path() != path {
			t.Errorf("%s: %v", path, err)
		}
	}

	_, err := encode(&apipb.Api{Mixins: []*apipb.Mixin{{}, {Root: "\xff"}}})
	if err == nil || !strings.Contains(err.Error(), "field mixins[1].root of google.protobuf.Api") {
		t.Error(err)
	}
}

func TestASubsetHasOnlyItsFieldsAndCanBeCompleted(t *testing.T) {
	m := consumed(t, &apipb.Api{Name: "a", Version: "1"}, "name")
	if !proto.Equal(m.Body, &apipb.Api{Name: "a"}) {
		t.Errorf("%v", m.Body)
	}
	if err := proto.Unmarshal(m.Payload, m.Body); err != nil {
		t.Fatal(err)
	}
	if payload, err := encode(m.Body); err != nil || string(payload) != string(m.Payload) {
		t.Errorf("%q: %v", payload, err)
	}
}

func TestACollectedSubsetIsForgotten(t *testing.T) {
	watch(t)
	address := reflect.ValueOf(consumed(t, &apipb.Api{Version: "1"}, "name").Body).Pointer()
	for tracked := true; tracked; _, tracked = partials.Load(address) {
		runtime.GC()
	}
}
