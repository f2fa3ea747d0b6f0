package qwerq

import (
	"context"
	"errors"
	"strings"
	"testing"
)

func TestWhatWouldNotArriveAsItIsIsRefused(t *testing.T) {
	const bytes = "\x9f\xe0\x01\xff"
	c, p := newScripted(t).dial()
	refused := func(what string) func(any, error) {
		return func(_ any, err error) {
			t.Helper()
			if !errors.Is(err, ErrInvalidArgument) || !strings.Contains(err.Error(), "the "+what+" is") {
				t.Errorf("%s: %v", what, err)
			}
		}
	}
	for what, option := range map[string]PublishOption{
		`value of the header "signature"`: AddHeader("signature", bytes), "name of a header": AddHeader(bytes, ""),
	} {
		refused(what)(c.Publish(ctx, "orders", nil, option))
		refused(what)(c.PublishAtomic(ctx, "orders", []Outgoing{{}, {Options: []PublishOption{option}}}))
	}
	refused("queue")(c.Submit(ctx, bytes, nil))
	refused(`value of the header "signature"`)(c.Call(ctx, "prices", nil, AddHeader("signature", bytes)))
	refused("group")(c.Subscribe(ctx, "orders", Group(bytes)))
	refused("group")(c.Fetch(ctx, "orders", 1, Group(bytes)))

	// Nothing of that has left.
	publishing := in(func() error { _, err := c.Publish(ctx, "orders", nil, IdempotencyKey(bytes)); return err })
	var frame wirePublish
	p.acceptPublish(p.expect(opPublish, &frame), &frame, 0)
	if err := <-publishing; err != nil || len(frame.Items) != 1 || frame.Items[0].IdempotencyKey != "9fe001ff" {
		t.Error(frame, err)
	}

	runs(t, &Worker{Handlers: []Handler{c.CallHandler("prices", func(context.Context, *Request) (Reply, error) {
		return Reply{Headers: Headers{{"signature", bytes}}}, nil
	})}})
	p.send(opCall, 0, &wireCall{CallID: []byte{1}, Subscription: p.opens("").Subscription, TimeoutMS: 60_000})
	var response wireCallResponse
	if p.expect(opCallResponse, &response); response.Error == nil || Code(response.Error.Code) != ErrInternal {
		t.Errorf("%+v", response)
	}
}
