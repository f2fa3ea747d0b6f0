// Running all pending jobs.

package qwerqtest

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"

	qwerq "github.com/jonas/qwer-q/sdk-templates/go/runtime"
)

const defaultDrainLimit = 1000

// A client writes its settlements before its publishes, so only the answer to a second probe proves
// that the messages submitted before the first have arrived.
const probeRounds = 2

// FailedJob is a message that was rejected or ran out of attempts.
type FailedJob struct {
	// Queue is the name of its queue.
	Queue string
	// ID is the message's ID.
	ID qwerq.MessageID
	// Error is the error of its last attempt.
	Error string
}

// DrainError is the error of a [Broker.Drain] in which jobs failed permanently, or whose work did
// not end.
type DrainError struct {
	// Failures lists the jobs that have failed since the previous drain, in publish order.
	Failures []FailedJob

	// endless describes the message that would have exceeded the limit, if any.
	endless string
	causes  []error
}

// Unwrap returns the errors that the handlers of the failed jobs returned, for [errors.Is] and
// [errors.As]. It knows only those of the workers that were passed to [Broker.Drain].
func (e *DrainError) Unwrap() []error { return e.causes }

// Error describes the endless work, or else lists the failed jobs.
func (e *DrainError) Error() string {
	if e.endless != "" {
		return "qwerqtest: " + e.endless + "; a job publishes itself or is retried forever, " +
			"or the test needs a higher DrainLimit"
	}
	var text strings.Builder
	text.WriteString("qwerqtest: jobs have failed:")
	for _, job := range e.Failures {
		fmt.Fprintf(&text, "\n  %s %s: %s", job.Queue, job.ID, job.Error)
	}
	return text.String()
}

// failureObserverKey is the context key under which a worker looks for a function to pass the errors
// of its handlers to. Package qwerq declares the same unnamed type.
type failureObserverKey = struct{ QwerqFailureObserver bool }

// attemptKey identifies a failed attempt by its message and the reason that the broker received.
type attemptKey struct {
	id     qwerq.MessageID
	reason string
}

// drain is a drain in progress. Guarded by the broker's lock.
type drain struct {
	deliveriesLeft int
	endless        string
	// The last attempt of the message that would have exceeded the limit.
	refused attemptKey
	// Closed when no message is in flight and none can be delivered.
	idle   chan struct{}
	isIdle bool
	// The latest round of probes, and the number of rounds since a message was in flight.
	probes []*given
	rounds int
}

// admits counts a delivery, and returns false if it would exceed the limit.
func (d *drain) admits(s *stored) bool {
	if d.deliveriesLeft > 0 {
		d.deliveriesLeft--
		return true
	}
	d.refused = attemptKey{qwerq.MessageID(s.id), s.last.Reason}
	d.endless = "the work in queue " + s.Queue + " does not end"
	if s.last.Reason != "" {
		d.endless += " (last error: " + s.last.Reason + ")"
	}
	return false
}

// DrainLimit sets how many deliveries [Broker.Drain] may make beyond the messages that wait when it
// begins, and returns the broker. The default is 1,000. Retries count only with retry-forever.
func (b *Broker) DrainLimit(deliveries int) *Broker {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.drainLimit = deliveries
	return b
}

// Drain runs all pending jobs, including those that handlers publish, until none is left or ctx is
// done. It starts the workers, which must use clients of this broker, and stops them before it
// returns. Consumers that have already subscribed also get messages.
//
// Retries run at once. Delayed, snoozed and paused messages stay, and so do those of queues without
// a consumer. The error is a [*DrainError] if a job has failed permanently, or if the work exceeds
// the [Broker.DrainLimit].
//
// A batch does not wait for its time limit, and has key runs if its handler asks for them.
func (b *Broker) Drain(ctx context.Context, workers ...*qwerq.Worker) error {
	errs := map[attemptKey]error{}
	observe := func(id qwerq.MessageID, reason string, err error) {
		b.mu.Lock()
		defer b.mu.Unlock()
		errs[attemptKey{id, reason}] = err
	}
	running, stop := context.WithCancelCause(context.WithValue(ctx, failureObserverKey{}, observe))
	var stopped sync.WaitGroup
	defer stopped.Wait()
	defer stop(nil)
	for _, worker := range workers {
		select {
		case <-start(running, *worker, stop, &stopped):
		case <-running.Done():
			return context.Cause(running)
		}
	}

	d, err := b.beginDrain()
	if err != nil {
		return err
	}
	select {
	case <-d.idle:
	case <-running.Done():
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	b.drain = nil
	if err := context.Cause(running); err != nil {
		return err
	}
	failures := b.newFailures()
	if len(failures) == 0 && d.endless == "" {
		return nil
	}

	causes := []error{errs[d.refused]}
	for _, job := range failures {
		causes = append(causes, errs[attemptKey{job.ID, job.Error}])
	}
	causes = slices.DeleteFunc(causes, func(err error) bool { return err == nil })
	return &DrainError{Failures: failures, endless: d.endless, causes: causes}
}

// start runs a worker until ctx is done, and returns a channel that is closed when it is ready.
func start(ctx context.Context, worker qwerq.Worker, stop context.CancelCauseFunc, stopped *sync.WaitGroup) <-chan struct{} {
	ready := make(chan struct{})
	onReady := worker.OnReady
	worker.OnReady = func() {
		if onReady != nil {
			onReady()
		}
		close(ready)
	}
	stopped.Add(1)
	go func() {
		defer stopped.Done()
		stop(errors.Join(errors.New("qwerqtest: a worker has stopped"), worker.Run(ctx)))
	}()
	return ready
}

func (b *Broker) beginDrain() (*drain, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.drain != nil {
		return nil, errors.New("qwerqtest: another drain is in progress")
	}
	if len(b.consumers) == 0 {
		return nil, errors.New("qwerqtest: nothing consumes the messages; pass a worker of this broker to Drain")
	}

	d := &drain{deliveriesLeft: b.drainLimit, idle: make(chan struct{})}
	for _, c := range b.consumers {
		if !c.serves && c == b.find(c.queue, c.group, false) {
			d.deliveriesLeft += len(b.unsettled(c.queue, c.group))
		}
	}
	b.drain = d
	b.forward()
	return d, nil
}

// endIfIdle ends the drain if no published message is in flight or on its way from a client. The
// caller must hold the lock.
func (b *Broker) endIfIdle(d *drain) {
	for _, holder := range b.given {
		if holder.stored != nil {
			d.rounds = 0
			return
		}
	}
	if slices.ContainsFunc(d.probes, func(probe *given) bool { return len(probe.settled) == 0 }) {
		return
	}

	if d.rounds < probeRounds {
		d.rounds++
		if d.probes = b.probeClients(); len(d.probes) > 0 {
			return
		}
	}
	d.isIdle = true
	close(d.idle)
}

// probeClients forces a round trip with each client. It sends a message for a subscription that
// does not exist, which a client releases silently. The caller must hold the lock.
func (b *Broker) probeClients() (probes []*given) {
	for c := range b.connections {
		if c.isGreeted {
			nobody := &consumer{connection: c, subscription: math.MaxUint32}
			probes = append(probes, b.hand(nobody, []Message{{}}, [][]byte{nil})...)
		}
	}
	return probes
}

// newFailures returns the failed jobs that no drain has reported. The caller must hold the lock.
func (b *Broker) newFailures() (failures []FailedJob) {
	for s := range b.withCopies() {
		if s.failure != "" && !s.isReported {
			s.isReported = true
			failures = append(failures, FailedJob{s.Queue, qwerq.MessageID(s.id), s.last.Reason})
		}
	}
	return failures
}

// MakeDue makes the queue's delayed and snoozed messages due, and returns their number.
func (b *Broker) MakeDue(queue string) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	held := slices.DeleteFunc(slices.Collect(b.withCopies()), func(s *stored) bool {
		return s.Queue != queue || s.state != delayed && s.state != snoozed
	})
	for _, s := range held {
		s.makeDue()
	}
	b.forward()
	return len(held)
}
