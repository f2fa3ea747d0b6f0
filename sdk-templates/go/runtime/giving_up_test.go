package qwerq

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"

	"google.golang.org/protobuf/types/known/emptypb"
)

// Each consumer has one subscription, and runs until the client ends.
var consumers = map[string]func(*Client) error{
	"worker":        func(c *Client) error { return runWorker(0, c.Handler("orders", ignoreMessage)) },
	"shared limit":  func(c *Client) error { return runWorker(2, c.Handler("orders", ignoreMessage)) },
	"batch worker":  func(c *Client) error { return runWorker(0, c.BatchHandler("orders", ignoreBatch)) },
	"batch limit":   func(c *Client) error { return runWorker(2, c.BatchHandler("orders", ignoreBatch)) },
	"call worker":   func(c *Client) error { return runWorker(0, c.CallHandler("prices", ignoreCall)) },
	"handle":        func(c *Client) error { return c.Handle(ctx, "orders", ignoreMessage, Concurrency(4)) },
	"serve":         func(c *Client) error { return c.Serve(ctx, "prices", ignoreCall) },
	"consume":       consumeAll,
	"typed consume": consumeAllTyped,
}

func ignoreMessage(context.Context, *Delivery) error      { return nil }
func ignoreBatch(context.Context, []*Delivery) error      { return nil }
func ignoreCall(context.Context, *Request) (Reply, error) { return Reply{}, nil }

func runWorker(concurrency int, handler Handler) error {
	return (&Worker{Handlers: []Handler{handler}, Concurrency: concurrency}).Run(ctx)
}

func consumeAll(c *Client) error {
	for _, err := range c.Consume(ctx, "orders") {
		return err
	}
	return nil
}

func consumeAllTyped(c *Client) error {
	for _, err := range NewQueue[*emptypb.Empty](c, &Contract{Queue: "orders"}).Consume(ctx) {
		return err
	}
	return nil
}

func TestConsumersReturnTheRefusalThatEndedTheirClient(t *testing.T) {
	for name, consume := range consumers {
		t.Run(name, func(t *testing.T) {
			b := newScripted(t)
			c, p := b.dial()
			ended := in(func() error { return consume(c) })
			p.opens("billing")

			p.conn.Close()
			p = b.acceptBare()
			p.expect(opHello, &wireHello{})
			p.send(opError, 0, ErrUnauthorized.toWire("the token has expired"))
			if err := <-ended; !errors.Is(err, ErrUnauthorized) {
				t.Errorf("it returned %v", err)
			}

			late := runWorker(0, c.Handler("orders", ignoreMessage))
			if !errors.Is(late, ErrClosed) || !strings.Contains(late.Error(), "the token has expired") {
				t.Errorf("a later worker returned %v", late)
			}
		})
	}
}

// hangUpOnAll closes each connection at once, until the listener is closed.
func hangUpOnAll(listener net.Listener) {
	for {
		conn, err := listener.Accept()
		if err != nil {
			return
		}
		conn.Close()
	}
}

func TestConsumersReturnTheLastErrorWhenTheReconnectAttemptsRunOut(t *testing.T) {
	for name, consume := range consumers {
		t.Run(name, func(t *testing.T) {
			b := newScripted(t)
			c, p := b.dial(WithReconnect(Reconnect{Max: 1, Attempts: 1}))
			ended := in(func() error { return consume(c) })
			p.opens("billing")

			p.conn.Close()
			go hangUpOnAll(b.listener)
			if err := <-ended; !errors.Is(err, ErrConnect) {
				t.Errorf("it returned %v", err)
			}
		})
	}
}

func TestAWorkerReturnsNilWhenItsClientIsClosedDuringAnOutage(t *testing.T) {
	b := newScripted(t)
	c, p := b.dial()
	ready := make(chan struct{})
	worker := &Worker{
		Handlers: []Handler{c.Handler("orders", ignoreMessage), c.CallHandler("prices", ignoreCall)},
		OnReady:  func() { close(ready) },
	}
	ended := in(func() error { return worker.Run(ctx) })
	p.opens("billing")
	p.opens("")
	<-ready

	p.conn.Close()
	b.acceptBare().expect(opHello, &wireHello{})
	if err := errors.Join(c.Close(ctx), <-ended); err != nil {
		t.Error(err)
	}
}
