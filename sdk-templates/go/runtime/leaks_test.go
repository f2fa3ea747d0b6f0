package qwerq

import (
	"context"
	"fmt"
	"log/slog"
	"runtime"
	"sync/atomic"
	"testing"
	"time"
)

// How a handler ends. The payload of a job or a call is its outcome.
const (
	succeeds byte = iota + 1
	fails
	panics
	waitsForItsContext
)

// census counts the objects that the garbage collector has not freed.
type census struct{ alive atomic.Int64 }

func count[T any](c *census, object *T) *T {
	c.alive.Add(1)
	runtime.AddCleanup(object, func(c *census) { c.alive.Add(-1) }, c)
	return object
}

// collectGarbage also frees the functions of stopped timers. The runtime keeps those until they make
// up a quarter of a processor's timers, so the caller must run with one processor.
func collectGarbage() {
	timers := make([]*time.Timer, 100)
	for i := range timers {
		timers[i] = time.AfterFunc(time.Hour, func() {})
	}
	for _, timer := range timers {
		timer.Stop()
	}
	runtime.Gosched()
	runtime.GC()
}

// heavyError stands for the data of a failed job.
type heavyError struct{ _ [1024]byte }

func (*heavyError) Error() string { return "the storage is down" }

// leakScene is a client with every kind of handler, and the broker's end of its connection.
type leakScene struct {
	census
	broker *scripted
	client *Client
	peer   *peer
	// The subscriptions of the handlers.
	plain, timed, batch, responder uint32
	// Receives a value when a handler begins to wait for its context.
	waiting chan struct{}
}

func (s *leakScene) act(ctx context.Context, outcome byte) error {
	failure := count(&s.census, new(heavyError))
	// A derived context must not tie the handler's data to the worker.
	derived, cancel := context.WithCancel(context.WithValue(ctx, s, failure))
	defer cancel()
	switch outcome {
	case succeeds:
		return nil
	case panics:
		panic(failure)
	case waitsForItsContext:
		s.waiting <- struct{}{}
		<-derived.Done()
	}
	return failure
}

func (s *leakScene) worker() *Worker {
	job := func(ctx context.Context, d *Delivery) error { return s.act(ctx, count(&s.census, d).Payload[0]) }
	batch := func(ctx context.Context, all []*Delivery) error { return job(ctx, all[0]) }
	call := func(ctx context.Context, r *Request) (Reply, error) {
		return Reply{}, s.act(ctx, count(&s.census, r).Payload[0])
	}
	return &Worker{Handlers: []Handler{
		s.client.Handler("plain", job),
		s.client.Handler("timed", job, Timeout(50*time.Millisecond)),
		s.client.BatchHandler("batch", batch, Batch(1, 0)),
		s.client.CallHandler("calls", call),
	}}
}

func (s *leakScene) openSubscriptions() {
	for _, number := range []*uint32{&s.plain, &s.timed, &s.batch, &s.responder} {
		*number = s.peer.opens("billing").Subscription
	}
}

func (s *leakScene) runJobs() {
	for _, number := range []uint32{s.plain, s.batch} {
		for outcome, settlement := range map[byte]opcode{succeeds: opAck, fails: opNack, panics: opNack} {
			s.peer.deliver(number, 600_000, outcome)
			s.peer.expect(settlement, &wireSettle{})
		}
		s.peer.deliver(number, 600_000, waitsForItsContext)
		<-s.waiting
		s.peer.takesBack(s.client, waitsForItsContext)
	}

	s.peer.deliver(s.timed, 600_000, waitsForItsContext)
	<-s.waiting
	s.peer.expect(opNack, &wireSettle{})
}

func (s *leakScene) answerCalls() {
	for _, outcome := range []byte{succeeds, fails, panics} {
		s.peer.send(opCall, 0, &wireCall{CallID: []byte{1}, Subscription: s.responder, Payload: []byte{outcome}, TimeoutMS: 60_000})
		s.peer.callResponse()
	}
}

// request publishes to a new queue and makes a call. It returns a function that waits for both.
func (s *leakScene) request(ctx context.Context, queue string) (publishID, callID uint32, wait func()) {
	published := in(func() error { _, err := s.client.Publish(ctx, queue, make([]byte, 1024)); return err })
	publishID = s.peer.expect(opPublish, &wirePublish{})
	called := in(func() error { _, err := s.client.Call(ctx, queue, make([]byte, 1024)); return err })
	callID = s.peer.expect(opCall, &wireCall{})

	s.client.mu.Lock()
	defer s.client.mu.Unlock()
	count(&s.census, s.client.session.sent[publishID].batch)
	count(&s.census, s.client.session.sent[callID])
	return publishID, callID, func() { <-published; <-called }
}

func (s *leakScene) makeRequests(round int) {
	one := &wirePublish{Items: make([]*wirePublishItem, 1)}
	publishID, callID, wait := s.request(ctx, fmt.Sprint("stored-", round))
	s.peer.acceptPublish(publishID, one, 0)
	s.peer.send(opCallResponse, callID, &wireCallResponse{})
	wait()

	publishID, callID, wait = s.request(ctx, fmt.Sprint("refused-", round))
	s.peer.send(opError, publishID, ErrQueueFull.toWire("as scripted"))
	s.peer.send(opError, callID, ErrTimeout.toWire("as scripted"))
	wait()

	cancellable, cancel := context.WithCancel(ctx)
	publishID, _, wait = s.request(cancellable, fmt.Sprint("cancelled-", round))
	cancel()
	wait()
	s.peer.expect(opCancel, &wireCancel{})
	s.peer.acceptPublish(publishID, one, 0)
}

// reconnect drops the connection in the middle of a job, a call and a publish.
func (s *leakScene) reconnect() {
	_, _, wait := s.request(ctx, "lost")
	s.peer.deliver(s.timed, 600_000, waitsForItsContext)
	<-s.waiting
	s.peer.conn.Close()
	wait()
	s.peer = s.broker.accept()
	s.openSubscriptions()
}

func TestNoOutcomeOfAJobACallOrAPublishLeavesAnythingBehind(t *testing.T) {
	const rounds = 5
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	s := &leakScene{broker: newScripted(t), waiting: make(chan struct{})}
	s.client, s.peer = s.broker.dial(WithLogger(slog.New(slog.DiscardHandler)))
	runs(t, s.worker())
	s.openSubscriptions()
	s.runJobs()
	goroutines := runtime.NumGoroutine()

	for round := range rounds {
		s.reconnect()
		s.runJobs()
		s.answerCalls()
		s.makeRequests(round)
	}

	// Handlers return, and cleanups run, some time after their results are sent.
	for deadline := time.Now().Add(waitTimeout); s.alive.Load() > 0 || runtime.NumGoroutine() > goroutines; collectGarbage() {
		if time.Now().After(deadline) {
			t.Fatalf("%d objects and %d more goroutines are alive", s.alive.Load(), runtime.NumGoroutine()-goroutines)
		}
	}
	c := s.client
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.publishQueues) >= rounds || len(c.session.sent)+len(c.session.leases)+len(c.excluded) > 0 {
		t.Errorf("%d destinations, %d requests, %d leases and %d exclusions", len(c.publishQueues), len(c.session.sent), len(c.session.leases), len(c.excluded))
	}
}
