package qwerq

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/emptypb"
)

func (p *peer) sendCall(subscription uint32) {
	p.send(opCall, 0, &wireCall{CallID: []byte{1}, Subscription: subscription, TimeoutMS: 60_000})
}

func (p *peer) callResponse() (response wireCallResponse) {
	p.expect(opCallResponse, &response)
	return response
}

func TestAHandlersErrorReachesItsCallerWithItsCode(t *testing.T) {
	c, p := newScripted(t).dial()
	endings := make(chan func() error, 1)
	service := NewService[*emptypb.Empty, *emptypb.Empty](c, &Contract{Queue: "wallet.close"})
	go service.Serve(ctx, func(context.Context, *emptypb.Empty) (*emptypb.Empty, error) {
		return nil, (<-endings)()
	}, Concurrency(1))
	number := p.opens("").Subscription

	for want, ending := range map[error]func() error{
		nil:                 func() error { return nil },
		ErrUnauthenticated:  func() error { return ErrUnauthenticated },
		ErrNotFound:         func() error { return fmt.Errorf("wallet 7: %w", ErrNotFound) },
		AppCode("frozen"):   func() error { return FailWith("frozen", "call us", nil) },
		ErrOverloaded:       func() error { return FailWith("overloaded", "later", nil) },
		AppCode("internal"): func() error { panic("oops") },
		ErrInternal:         func() error { runtime.Goexit(); return nil },
	} {
		// The second call shows that the first has freed its place.
		for range 2 {
			endings <- ending
			p.sendCall(number)
			err := p.callResponse().Error.fromWire()
			if !errors.Is(err, want) || errors.Is(err, ErrAlreadyExists) || FromHandler(err) != (want != nil) {
				t.Errorf("%v instead of %v", err, want)
			}
		}
	}
}

func TestOfTheBrokersCodesOnlyInvalidArgumentMayBeWrapped(t *testing.T) {
	c, _ := newScripted(t).dial()
	for returned, want := range map[error]Code{
		ErrInvalidArgument:                                   ErrInvalidArgument,
		fmt.Errorf("no id: %w", ErrInvalidArgument):          ErrInvalidArgument,
		errors.Join(errors.New("no id"), ErrInvalidArgument): ErrInvalidArgument,
		fmt.Errorf("busy: %w", ErrOverloaded):                ErrInternal,
	} {
		if sent := c.handlerError("prices", returned); Code(sent.Code) != want || sent.Message != returned.Error() {
			t.Errorf("%v arrives as %v", returned, sent.fromWire())
		}
	}
}

func TestAPlainErrorArrivesWithTheHandlersMark(t *testing.T) {
	c, p := newScripted(t).dial()
	returned := Fail(ErrInvalidArgument, "no such article")
	received := make(chan error)
	go func() {
		_, err := c.Call(ctx, "prices", nil)
		received <- err
	}()

	p.send(opCallResponse, p.expect(opCall, &wireCall{}), &wireCallResponse{Error: c.handlerError("prices", returned)})
	want := &Error{
		Code: ErrInvalidArgument, Name: "invalid-argument", Message: "no such article",
		Details: map[string]string{"handler": "prices"},
	}
	if err := <-received; !reflect.DeepEqual(err, want) {
		t.Errorf("%#v", err)
	}
}

func TestEachCallHasItsOwnGoroutine(t *testing.T) {
	c, p := newScripted(t).dial()
	go c.Serve(ctx, "prices", func(context.Context, *Request) (Reply, error) {
		goroutine, _, _ := strings.Cut(string(debug.Stack()), "[")
		return Reply{Payload: []byte(goroutine)}, nil
	}, Concurrency(1))
	number := p.opens("").Subscription

	p.sendCall(number)
	first := string(p.callResponse().Payload)
	p.sendCall(number)
	if string(p.callResponse().Payload) == first {
		t.Error("both calls ran on", first)
	}
}

func TestAHookOfServeRecoversItsHandlersPanic(t *testing.T) {
	hide := func(ctx context.Context, _ *Request, next func(context.Context) (Reply, error)) (_ Reply, err error) {
		defer func() {
			if recover() != nil {
				err = Fail(ErrInternal, "hidden")
			}
		}()
		return next(ctx)
	}
	c, p := newScripted(t).dial(WithHooks(Hooks{AroundServe: hide}))
	go c.Serve(ctx, "prices", func(context.Context, *Request) (Reply, error) { panic("secret") })

	p.sendCall(p.opens("").Subscription)
	if failed := p.callResponse().Error; failed.Message != "hidden" {
		t.Errorf("%+v", failed)
	}
}

func TestHandlersThatBlockAllRunAtOnce(t *testing.T) {
	const concurrency = 50
	c, p := newScripted(t).dial()
	var arrived, returned sync.WaitGroup
	go c.Serve(ctx, "prices", func(context.Context, *Request) (Reply, error) {
		defer returned.Done()
		arrived.Done()
		arrived.Wait()
		return Reply{}, nil
	}, Concurrency(concurrency))
	number := p.opens("").Subscription

	// The second round shows that the first has freed its places.
	for range 2 {
		arrived.Add(concurrency)
		returned.Add(concurrency)
		for range concurrency {
			p.sendCall(number)
		}
		for range concurrency {
			if failed := p.callResponse().Error; failed != nil {
				t.Error(failed)
			}
		}
		returned.Wait()
	}
}

func TestAWorkerThatStopsWhileItStartsGivesItsCallsBack(t *testing.T) {
	c, p := newScripted(t).dial()
	answer := func(context.Context, *Request) (Reply, error) { return Reply{}, nil }
	worker := &Worker{Handlers: []Handler{c.CallHandler("prices", answer), c.CallHandler("stock", answer)}}
	go worker.Run(ctx)
	p.sendCall(p.opens("").Subscription)
	p.send(opError, p.expect(opConsume, &wireConsume{}), ErrForbidden.toWire("no"))

	p.expect(opUnsubscribe, &wireUnsubscribe{})
	if response := p.callResponse(); !response.NotStarted {
		t.Errorf("%+v", response)
	}
}

func TestACallsContextEndsWhetherOrNotItIsWatched(t *testing.T) {
	for _, isWatched := range []bool{false, true} {
		parent, cancel := context.WithCancel(ctx)
		expired := &callContext{parent: ctx, deadline: time.Now()}
		answered := &callContext{parent: ctx, deadline: time.Now().Add(time.Hour)}
		interrupted := &callContext{parent: parent, deadline: answered.deadline}
		if isWatched {
			_, _, _ = expired.Done(), answered.Done(), interrupted.Done()
		}
		if err := answered.Err(); err != nil {
			t.Error(err)
		}
		answered.end()
		cancel()

		for ended, want := range map[*callContext]error{expired: context.DeadlineExceeded, answered: context.Canceled, interrupted: context.Canceled} {
			if context.Cause(ended) != want || ended.Err() != want {
				t.Errorf("%v instead of %v", ended.Err(), want)
			}
			<-ended.Done()
		}
	}
}

func TestCallFramesMatchTheGeneralCodec(t *testing.T) {
	for _, headers := range [][]*wireHeader{nil, {{"user", "ada"}}} {
		payload := make([]byte, 300)
		sent := &wireCall{Queue: "prices", Payload: payload, Headers: headers, TimeoutMS: 1000, Contract: []byte{0xff}}
		if got := encodeCall(destination{"prices", "\xff"}, payload, fromWireHeaders(headers), time.Second); string(got) != string(marshal(sent)) {
			t.Errorf("%x", got)
		}

		forwarded := wireCall{Payload: payload, Headers: headers, TimeoutMS: 1000, CallID: []byte{1}, Subscription: 2, SchemaVersion: 3}
		var call wireCall
		if err := call.decode(frame{op: opCall, payload: marshal(&forwarded)}); err != nil || !reflect.DeepEqual(call, forwarded) {
			t.Errorf("%+v %v", call, err)
		}

		replied := wireCallResponse{Payload: payload, Headers: headers}
		var response wireCallResponse
		if err := response.decode(frame{op: opCallResponse, payload: replied.appendTo(nil)}); err != nil || !reflect.DeepEqual(response, replied) {
			t.Errorf("%+v %v", response, err)
		}
		if err := response.decode(frame{op: opCallResponse, payload: replied.appendTo(nil)[:100]}); !errors.Is(err, ErrProtocol) {
			t.Error(err)
		}
	}
}

func TestACallThatWaitedForAConnectionCarriesTheTimeLeft(t *testing.T) {
	b := newScripted(t)
	c, p := b.dial()
	p.conn.Close()
	for c.Connected() {
		runtime.Gosched()
	}
	// The call began with an hour, of which a minute is left.
	payload := encodeCall(destination{queue: "prices"}, nil, nil, time.Hour)
	c.mu.Lock()
	c.out = append(c.out, &request{id: c.nextRequest(), op: opCall, payload: payload, deadline: time.Now().Add(time.Minute), done: func(answer) {}})
	c.mu.Unlock()

	var call wireCall
	b.accept().expect(opCall, &call)
	if call.Queue != "prices" || call.TimeoutMS == 0 || call.TimeoutMS > 60_000 {
		t.Errorf("%+v", call)
	}
}
