package qwerq

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
)

// notes is what hooks have seen, in order.
type notes struct {
	mu    sync.Mutex
	lines []string
}

func (n *notes) add(line string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.lines = append(n.lines, line)
}

func (n *notes) hooks(name string) Hooks {
	return Hooks{
		Publish: func(_ context.Context, p *Publishing) func(Result) {
			n.add(name + " begins " + p.Queue)
			p.SetHeader("by", name)
			p.SetHeader(name, "yes")
			return func(result Result) {
				outcome := "stored"
				if result.Err != nil {
					outcome = "refused"
				}
				n.add(name + " ends " + outcome)
			}
		},
		Handle: func(ctx context.Context, attempt *Attempt, next func(context.Context) error) error {
			n.add(name + " handles " + attempt.Queue + " of " + attempt.Group)
			err := next(ctx)
			n.add(name + " has handled")
			return err
		},
	}
}

func TestHooksRunAroundEveryPublishTheFirstOneOutermost(t *testing.T) {
	seen := &notes{}
	c, p := newScripted(t).dial(WithHooks(seen.hooks("a"), seen.hooks("b")), WithHooks(Hooks{}))
	publishes := map[string]func() error{
		"publish": func() error { _, err := c.Publish(ctx, "orders", []byte("x"), AddHeader("a", "mine")); return err },
		"submit": func() error {
			receipt, err := c.Submit(ctx, "orders", []byte("x"), AddHeader("a", "mine"))
			if err == nil {
				_, err = receipt.Wait(ctx)
			}
			return err
		},
		"batch": func() error {
			_, err := c.PublishAll(ctx, "orders", []Outgoing{{Payload: []byte("x"), Options: []PublishOption{AddHeader("a", "mine")}}})
			return err
		},
		"atomic": func() error {
			_, err := c.PublishAtomic(ctx, "orders", []Outgoing{{Payload: []byte("x"), Options: []PublishOption{AddHeader("a", "mine")}}})
			return err
		},
	}
	for name, publish := range publishes {
		seen.lines = nil
		publishing := in(publish)
		var frame wirePublish
		p.acceptPublish(p.expect(opPublish, &frame), &frame, 0)
		if err := <-publishing; err != nil {
			t.Fatal(name, err)
		}
		if want := []string{"a begins orders", "b begins orders", "b ends stored", "a ends stored"}; !slices.Equal(seen.lines, want) {
			t.Error(name, seen.lines)
		}
		var headers []string
		for _, header := range frame.Items[0].Headers {
			headers = append(headers, header.Name+"="+header.Value)
		}
		if !slices.Equal(headers, []string{"a=mine", "by=b", "b=yes"}) {
			t.Error(name, headers)
		}
	}
}

func TestHooksAreToldOfPublishesThatFail(t *testing.T) {
	seen := &notes{}
	c, p := newScripted(t).dial(WithHooks(seen.hooks("a")))
	publishing := in(func() error { _, err := c.Publish(ctx, "orders", nil); return err })
	p.send(opError, p.expect(opPublish, &wirePublish{}), ErrQueueFull.toWire("full"))
	if err := <-publishing; !errors.Is(err, ErrQueueFull) {
		t.Error(err)
	}
	if _, err := c.Publish(ctx, "orders", make([]byte, 17<<20)); !errors.Is(err, ErrMessageTooLarge) {
		t.Error(err)
	}
	if _, err := c.PublishAtomic(ctx, "orders", []Outgoing{{Payload: make([]byte, 17<<20)}}); !errors.Is(err, ErrMessageTooLarge) {
		t.Error(err)
	}
	given, cancel := context.WithCancel(ctx)
	publishing = in(func() error { _, err := c.Publish(given, "orders", nil); return err })
	id := p.expect(opPublish, &wirePublish{})
	cancel()
	if err := <-publishing; !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	p.send(opPublishAck, id, &wirePublishAck{Results: []*wirePublishResult{{ID: make([]byte, 16)}}})
	closing := in(func() error { return c.Close(ctx) })
	p.conn.Close()
	<-closing
	want := []string{"a begins orders", "a ends refused", "a begins orders", "a ends refused", "a begins orders", "a ends refused", "a begins orders"}
	if last := len(want); len(seen.lines) != last+1 || !slices.Equal(seen.lines[:last], want) || !strings.HasPrefix(seen.lines[last], "a ends") {
		t.Error(seen.lines)
	}
}

func TestHooksRunAroundHandlersAndDecideWhatFollows(t *testing.T) {
	seen := &notes{}
	type key struct{}
	deciding := Hooks{Handle: func(ctx context.Context, attempt *Attempt, next func(context.Context) error) error {
		switch attempt.Messages[0].Payload[0] {
		case 1:
			return next(context.WithValue(ctx, key{}, "passed on"))
		case 2:
			return nil // seen before
		case 3:
			return Reject(next(ctx))
		default:
			panic("a hook")
		}
	}}
	c, p := newScripted(t).dial(WithHooks(seen.hooks("a"), deciding))
	stop := runs(t, &Worker{Handlers: []Handler{c.Handler("orders", func(ctx context.Context, d *Delivery) error {
		seen.add("the handler")
		if d.Payload[0] == 1 && ctx.Value(key{}) == "passed on" {
			return nil
		}
		return errors.New("bad")
	})}})
	number := p.opens("billing").Subscription
	for message, op := range []opcode{1: opAck, 2: opAck, 3: opReject, 4: opNack} {
		if message > 0 {
			p.deliver(number, 60_000, byte(message))
			p.expect(op, &wireSettle{})
		}
	}
	if err := stop(); err != nil {
		t.Error(err)
	}
	begins, ends := "a handles orders of billing", "a has handled"
	if want := []string{begins, "the handler", ends, begins, ends, begins, "the handler", ends, begins}; !slices.Equal(seen.lines, want) {
		t.Error(seen.lines)
	}
}

func TestLogHooksSayWhatWentWellAndWhatFailed(t *testing.T) {
	var text bytes.Buffer
	log := slog.New(slog.NewTextHandler(&text, &slog.HandlerOptions{Level: slog.LevelDebug}))
	c, p := newScripted(t).dial(WithHooks(LogHooks(log)))
	publishing := in(func() error { _, err := c.Publish(ctx, "orders", nil); return err })
	var publish wirePublish
	p.acceptPublish(p.expect(opPublish, &publish), &publish, 0)
	if err := <-publishing; err != nil {
		t.Fatal(err)
	}
	stop := runs(t, &Worker{Handlers: []Handler{c.Handler("orders", func(context.Context, *Delivery) error { return errors.New("bad") })}})
	p.deliver(p.opens("billing").Subscription, 60_000, 7)
	p.expect(opNack, &wireSettle{})
	if err := stop(); err != nil {
		t.Error(err)
	}
	for _, want := range []string{
		"level=DEBUG msg=published queue=orders id=00000000000000000000000000 duration_ms=",
		`level=WARN msg="not handled" queue=orders group=billing count=1 id=00000000000000000000000000 seq=7 attempt=1 error=bad duration_ms=`,
	} {
		if !strings.Contains(text.String(), want) {
			t.Errorf("%s is not in\n%s", want, &text)
		}
	}
}
