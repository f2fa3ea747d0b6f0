// Plays the client's part of the cases that all languages pass. sdk-templates/suite/README.md has the steps; a program of the repository
// plays the broker's.

package qwerq_test

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/wrapperspb"

	qwerq "github.com/jonas/qwer-q/sdk-templates/go/runtime"
)

const (
	repository = "../../.."
	// How long a step waits for what does not come.
	stepTimeout = time.Minute
)

func TestSuite(t *testing.T) {
	program := suiteProgram(t)
	cases, err := filepath.Glob(repository + "/sdk-templates/suite/cases/*.json")
	if err != nil || len(cases) == 0 {
		t.Fatalf("no cases: %v", err)
	}
	for _, path := range cases {
		t.Run(strings.TrimSuffix(filepath.Base(path), ".json"), func(t *testing.T) {
			t.Parallel()
			play(t, program, path)
		})
	}
}

// suiteProgram is the one that QWERQ_SUITE names, or a fresh one.
func suiteProgram(t *testing.T) string {
	if program := os.Getenv("QWERQ_SUITE"); program != "" {
		return program
	}
	cargo, err := exec.LookPath("cargo")
	if err != nil {
		t.Skip("QWERQ_SUITE names no program, and cargo is not installed")
	}
	build := exec.Command(cargo, "build", "--quiet", "--package", "qwerq-suite", "--message-format", "json")
	build.Dir, build.Stderr = repository, os.Stderr
	output, err := build.Output()
	if err != nil {
		t.Fatalf("building qwerq-suite: %v", err)
	}
	for line := range strings.Lines(string(output)) {
		var built struct{ Executable string }
		if json.Unmarshal([]byte(line), &built) == nil && built.Executable != "" {
			return built.Executable
		}
	}
	t.Fatal("cargo names no program")
	return ""
}

// step is one of the client's steps: its verb with what belongs to it, and what should become of it.
type step struct {
	verb  string
	rest  json.RawMessage
	As    string
	Start string
	Fails string
	Gives any
	Ms    int
}

func (s *step) UnmarshalJSON(text []byte) error {
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(text, &fields); err != nil {
		return err
	}
	for name, into := range map[string]any{"as": &s.As, "start": &s.Start, "fails": &s.Fails, "gives": &s.Gives, "ms": &s.Ms} {
		if value, ok := fields[name]; ok {
			if err := json.Unmarshal(value, into); err != nil {
				return err
			}
			delete(fields, name)
		}
	}
	if len(fields) != 1 {
		return fmt.Errorf("a step has one verb: %s", text)
	}
	for s.verb, s.rest = range fields {
	}
	return nil
}

// options are what stands behind a verb that takes an object.
type options struct {
	Queue          string
	Payload        string
	Key            string
	Name           string
	Concurrency    uint32
	Prefetch       uint32
	Weight         int
	Tail           bool
	IgnoreReceipt  bool   `json:"ignore_receipt"`
	SilentAddress  bool   `json:"silent_address"`
	NoReconnect    bool   `json:"no_reconnect"`
	CheckWhen      string `json:"check_when"`
	DeadLetters    bool   `json:"dead_letters"`
	Lane, ID, Rate string
	Shared, Group  string
	Cron, TZ       string
	ForMs          int `json:"for_ms"`
	EveryMs        int `json:"every_ms"`
	Priority       *int
	Messages       []options
	DelayKey       string `json:"delay_key"`
	DelayMs        int    `json:"delay_ms"`
	MaxDelayMs     int    `json:"max_delay_ms"`
	UniqueKey      string `json:"unique_key"`
	Parts          int
	AcceptFailures bool   `json:"accept_failures"`
	PartOf         string `json:"part_of"`
	TimeoutMs      int    `json:"timeout_ms"`
	WaitMs         int    `json:"wait_ms"`
	AfterMs        int    `json:"after_ms"`
	GraceMs        int    `json:"grace_ms"`
	MaxLeaseMs     int    `json:"max_lease_ms"`
	KeyRuns        bool   `json:"key_runs"`
	Broadcast      bool   `json:"broadcast"`
	FromBeginning  bool   `json:"from_beginning"`
	Batches        bool
}

// player is the client's side of one case.
type player struct {
	t        *testing.T
	address  string
	pid      int // of the broker's side
	told     chan string
	tell     io.WriteCloser
	client   *qwerq.Client
	closed   bool
	streams  map[string]*qwerq.Subscription
	messages map[string]*qwerq.Delivery
	started  map[string]chan outcome
	stops    map[string]func() error
	limits   map[string]*qwerq.SharedLimit
	ends     map[string]chan error
	mu       sync.Mutex
	log      strings.Builder
	begun    map[string]chan struct{}
	finish   map[string]chan struct{}
}

type outcome struct {
	value any
	err   error
}

func play(t *testing.T, program, path string) {
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	var script struct{ Client []step }
	if err := json.Unmarshal(text, &script); err != nil {
		t.Fatal(err)
	}
	var complaint strings.Builder
	broker := exec.Command(program, path)
	broker.Stderr = &complaint
	tell, _ := broker.StdinPipe()
	stdout, _ := broker.StdoutPipe()
	if err := broker.Start(); err != nil {
		t.Fatal(err)
	}
	p := &player{
		t: t, pid: broker.Process.Pid, told: make(chan string, 64), tell: tell, streams: map[string]*qwerq.Subscription{}, messages: map[string]*qwerq.Delivery{},
		started: map[string]chan outcome{}, stops: map[string]func() error{}, begun: map[string]chan struct{}{}, finish: map[string]chan struct{}{},
		limits: map[string]*qwerq.SharedLimit{}, ends: map[string]chan error{},
	}
	heard := make(chan struct{})
	go func() {
		defer close(heard)
		defer close(p.told)
		for lines := bufio.NewScanner(stdout); lines.Scan(); {
			p.told <- lines.Text()
		}
	}()
	p.address = <-p.told
	failure := p.steps(script.Client)
	if p.client != nil && !p.closed {
		// The broker of the case may be gone.
		ending, cancel := context.WithTimeout(context.Background(), time.Second)
		p.client.Close(ending)
		cancel()
	}
	tell.Close()
	if failure != nil {
		// It may wait for what never comes.
		time.AfterFunc(time.Second, func() { broker.Process.Kill() })
	}
	<-heard
	if err := broker.Wait(); err != nil {
		t.Errorf("the broker's side: %v: %s", err, complaint.String())
	}
	if failure != nil {
		t.Error(failure)
	}
}

func (p *player) steps(steps []step) error {
	for i, s := range steps {
		place := fmt.Sprintf("step %d of the client, %s %s", i+1, s.verb, s.rest)
		if s.Start != "" {
			done := make(chan outcome, 1)
			p.started[s.Start] = done
			go func() {
				value, err := p.run(&s)
				done <- outcome{value, err}
			}()
			continue
		}
		value, err := p.run(&s)
		if err := judge(&s, value, err); err != nil {
			return fmt.Errorf("%s: %w", place, err)
		}
	}
	return nil
}

func judge(s *step, value any, err error) error {
	switch {
	case s.Fails != "" && err == nil:
		return errors.New("succeeded")
	case s.Fails != "" && nameOf(err) != s.Fails:
		return fmt.Errorf("failed otherwise, as %s: %w", nameOf(err), err)
	case s.Fails == "" && err != nil:
		return err
	case s.Gives != nil && !reflect.DeepEqual(value, s.Gives):
		return fmt.Errorf("gave %v", value)
	}
	return nil
}

// nameOf is what cases call an error.
func nameOf(err error) string {
	var said *qwerq.Error
	var lost *qwerq.DisconnectedError
	var unconfirmed *qwerq.UnconfirmedError
	var batch *qwerq.BatchError
	switch {
	case errors.As(err, &batch):
		return "refused"
	case errors.As(err, &lost) && lost.MaybeStored, errors.As(err, &unconfirmed) && unconfirmed.MaybeStored:
		return "maybe-stored"
	case lost != nil, unconfirmed != nil:
		return "not-sent"
	case errors.As(err, &said):
		return said.Name
	case errors.Is(err, qwerq.ErrConnect):
		return "unreachable"
	case errors.Is(err, qwerq.ErrClosed), errors.Is(err, qwerq.ErrEnded):
		return "closed"
	}
	return fmt.Sprint(err)
}

func (p *player) run(s *step) (any, error) {
	if s.verb == "limit" {
		var slots int
		err := json.Unmarshal(s.rest, &slots)
		p.limits[s.As] = qwerq.NewSharedLimit(slots)
		return nil, err
	}
	var word string
	var o options
	if s.rest[0] == '"' {
		json.Unmarshal(s.rest, &word)
	} else if err := json.Unmarshal(s.rest, &o); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), stepTimeout)
	defer cancel()
	if o.TimeoutMs != 0 && s.verb != "handle" {
		ctx, cancel = context.WithTimeout(ctx, milliseconds(o.TimeoutMs))
		defer cancel()
	}
	switch s.verb {
	case "connect":
		return nil, p.connect(ctx, &o)
	case "publish":
		published, err := p.client.Publish(ctx, o.Queue, []byte(o.Payload), publishing(&o)...)
		return map[bool]string{false: "published", true: "replaced"}[published.Replaced], err
	case "submit":
		receipt, err := p.client.Submit(ctx, o.Queue, []byte(o.Payload))
		for o.CheckWhen != "" && string(p.client.State()) != o.CheckWhen && ctx.Err() == nil {
			time.Sleep(time.Millisecond)
		}
		if err != nil || o.IgnoreReceipt {
			return nil, err
		}
		published, err := receipt.Wait(ctx)
		return map[bool]string{false: "published", true: "duplicate"}[published.Duplicate], err
	case "seek":
		return nil, p.client.Seek(ctx, o.Queue, o.Group, qwerq.Beginning())
	case "cancel":
		removed, err := p.cancel(ctx, &o)
		return map[bool]string{false: "absent", true: "removed"}[removed], err
	case "create_queue":
		return nil, p.createQueue(ctx, &o)
	case "pause", "resume", "counts", "upsert_schedule", "edit_schedules", "schedules", "delete_schedule":
		return p.manage(ctx, s.verb, &o)
	case "create_named":
		queue := qwerq.NewQueue[*wrapperspb.StringValue](p.client, &qwerq.Contract{Queue: o.Queue})
		if err := queue.CreateNamed(ctx, o.Name); err != nil {
			return nil, err
		}
		return queue.Named(o.Name).Publish(ctx, wrapperspb.String(""))
	case "fetch":
		messages, err := p.client.Fetch(ctx, o.Queue, 1)
		if err == nil {
			p.messages[s.As] = messages[0]
		}
		return nil, err
	case "logged":
		for p.logged(word) == 0 && ctx.Err() == nil {
			time.Sleep(time.Millisecond)
		}
		return float64(p.logged(word)), ctx.Err()
	case "look":
		m := p.messages[word]
		return fmt.Sprintf("lane=%s priority=%d delay_key=%s", m.Lane, m.Priority, m.DelayKey), nil
	case "publish_all":
		return p.publishAll(ctx, &o)
	case "consume":
		stream, err := p.client.Subscribe(ctx, o.Queue, reading(&o)...)
		p.streams[s.As] = stream
		return nil, err
	case "take":
		message, err := p.streams[word].Next(ctx)
		if err != nil {
			return nil, err
		}
		p.messages[s.As] = message
		return string(message.Payload), nil
	case "ack", "nack", "reject", "release", "ack_confirmed", "extend", "snooze":
		return nil, p.settle(ctx, s.verb, p.messages[word], milliseconds(s.Ms))
	case "abandon_fetch":
		patience, cancel := context.WithTimeout(ctx, milliseconds(o.AfterMs))
		defer cancel()
		if messages, err := p.client.Fetch(patience, o.Queue, 1, qwerq.Wait(time.Minute)); !errors.Is(err, context.DeadlineExceeded) {
			return nil, fmt.Errorf("the fetch ended with %d messages and the error %v", len(messages), err)
		}
		return nil, nil
	case "broken_rules":
		return p.brokenRules(ctx, &o)
	case "leave":
		return nil, p.streams[word].Drain(ctx)
	case "handle", "serve":
		return nil, p.work(s, &o)
	case "begun":
		return nil, p.wait(ctx, p.gate(p.begun, word))
	case "finish":
		close(p.gate(p.finish, word))
		return nil, nil
	case "ended":
		return nil, <-p.ends[word]
	case "stop":
		return nil, p.stops[word]()
	case "call":
		reply, err := p.client.Call(ctx, o.Queue, []byte(o.Payload))
		return string(reply.Payload), err
	case "lost_call":
		_, err := p.client.Call(ctx, o.Queue, []byte(o.Payload))
		if text := fmt.Sprint(err); !strings.Contains(text, "may have run") || strings.Contains(text, "key") {
			return nil, fmt.Errorf("the error misleads: %v", err)
		}
		return nil, err
	case "call_error":
		_, err := p.client.Call(ctx, o.Queue, []byte(o.Payload))
		failed, ok := err.(*qwerq.Error)
		if !ok || strings.HasSuffix(err.Error(), "(calling "+o.Queue+")") != (failed.Code == 1200) {
			return nil, fmt.Errorf("only an application error must name its method: %v", err)
		}
		return fmt.Sprintf("%s retryable=%t handler=%s: %s", failed.Name, qwerq.IsRetryable(err), failed.Details["handler"], failed.Message), nil
	case "state":
		for string(p.client.State()) != word {
			if ctx.Err() != nil {
				return nil, fmt.Errorf("it is %s", p.client.State())
			}
			time.Sleep(time.Millisecond)
		}
		return nil, nil
	case "close":
		p.closed = true
		return nil, p.client.Close(ctx)
	case "tell":
		_, err := fmt.Fprintln(p.tell, word)
		return nil, err
	case "told":
		if said := <-p.told; said != word {
			return nil, fmt.Errorf("the broker's side told %q", said)
		}
		return nil, nil
	case "await":
		done := <-p.started[word]
		return done.value, done.err
	default:
		return nil, errors.New("this runner does not know the step")
	}
}

// Write collects the client's log.
func (p *player) Write(line []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.log.Write(line)
}

func (p *player) logged(text string) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return strings.Count(p.log.String(), text)
}

func milliseconds(ms int) time.Duration { return time.Duration(ms) * time.Millisecond }

func publishing(o *options) (all []qwerq.PublishOption) {
	if o.Key != "" {
		all = append(all, qwerq.IdempotencyKey(o.Key))
	}
	if o.Lane != "" {
		all = append(all, qwerq.Lane(o.Lane))
	}
	if o.Priority != nil {
		all = append(all, qwerq.Priority(*o.Priority))
	}
	if o.DelayKey != "" {
		all = append(all, qwerq.DelayKey(o.DelayKey))
	}
	if o.DelayMs != 0 {
		all = append(all, qwerq.Delay(milliseconds(o.DelayMs)))
	}
	if o.MaxDelayMs != 0 {
		all = append(all, qwerq.MaxDelay(milliseconds(o.MaxDelayMs)))
	}
	if o.UniqueKey != "" {
		all = append(all, qwerq.UniqueKey(o.UniqueKey))
	}
	if o.ID != "" {
		all = append(all, qwerq.ID(qwerq.MessageID([]byte(o.ID))))
	}
	if o.Parts != 0 {
		all = append(all, qwerq.Parts(o.Parts))
	}
	if o.AcceptFailures {
		all = append(all, qwerq.AcceptFailures())
	}
	if o.PartOf != "" {
		all = append(all, qwerq.PartOf(qwerq.Part{DelayKey: o.PartOf}))
	}
	return all
}

func (p *player) createQueue(ctx context.Context, o *options) error {
	_, err := p.client.CreateQueueWithFlow(ctx, o.Queue, qwerq.QueueOptions{}, qwerq.FlowOptions{Rate: o.Rate})
	return err
}

func (p *player) cancel(ctx context.Context, o *options) (bool, error) {
	queue := qwerq.NewQueue[*wrapperspb.StringValue](p.client, &qwerq.Contract{Queue: o.Queue})
	if o.ID != "" {
		return queue.CancelByID(ctx, qwerq.MessageID([]byte(o.ID)))
	}
	return queue.Cancel(ctx, o.DelayKey)
}

func (p *player) manage(ctx context.Context, verb string, o *options) (any, error) {
	queue := qwerq.NewQueue[*wrapperspb.StringValue](p.client, &qwerq.Contract{Queue: o.Queue})
	scope := []qwerq.PauseOption{qwerq.OnlyGroup(o.Group)}
	if o.ForMs != 0 {
		scope = append(scope, qwerq.PauseFor(milliseconds(o.ForMs)))
	}
	switch verb {
	case "pause":
		return nil, queue.Pause(ctx, scope...)
	case "resume":
		return nil, queue.Resume(ctx, scope...)
	case "counts":
		c, err := queue.Counts(ctx)
		const format = "ready=%d delayed=%d in_flight=%d backing_off=%d dead=%d paused=%t"
		return fmt.Sprintf(format, c.Ready, c.Delayed, c.InFlight, c.BackingOff, c.Dead, c.Paused), err
	case "upsert_schedule":
		times := qwerq.ScheduleOptions{Cron: o.Cron, Every: milliseconds(o.EveryMs), TZ: o.TZ}
		return queue.UpsertSchedule(ctx, o.Name, wrapperspb.String(o.Payload), times)
	case "edit_schedules":
		schedules, err := queue.Schedules(ctx)
		for _, schedule := range schedules {
			for range 2 {
				options := schedule.Options()
				options.TZ = o.TZ
				if schedule, err = queue.UpsertSchedule(ctx, schedule.Name, schedule.Body, options); err != nil {
					return nil, err
				}
			}
		}
		return nil, err
	case "schedules":
		schedules, err := queue.Schedules(ctx)
		names := []any{}
		for _, schedule := range schedules {
			names = append(names, schedule.Name)
		}
		return names, err
	default:
		removed, err := queue.DeleteSchedule(ctx, o.Name)
		return map[bool]string{false: "absent", true: "removed"}[removed], err
	}
}

func reading(o *options) []qwerq.ConsumeOption {
	reading := []qwerq.ConsumeOption{qwerq.Timeout(milliseconds(o.TimeoutMs))}
	if o.Concurrency != 0 {
		reading = append(reading, qwerq.Concurrency(o.Concurrency))
	}
	if o.Tail {
		reading = append(reading, qwerq.Tail())
	}
	if o.Prefetch != 0 {
		reading = append(reading, qwerq.Prefetch(o.Prefetch))
	}
	return reading
}

func (p *player) connect(ctx context.Context, o *options) (err error) {
	dialling := []qwerq.DialOption{
		qwerq.WithWait(milliseconds(o.WaitMs)), qwerq.WithLogger(slog.New(slog.NewTextHandler(p, nil))),
	}
	if o.SilentAddress {
		silent, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return err
		}
		p.t.Cleanup(func() { silent.Close() })
		dialling = append(dialling, qwerq.WithAddress(silent.Addr().String()), qwerq.WithConnectTimeout(time.Hour))
	} else if o.NoReconnect {
		dialling = append(dialling, qwerq.WithReconnect(qwerq.Reconnect{Attempts: -1}))
	} else {
		dialling = append(dialling, qwerq.WithReconnect(qwerq.Reconnect{First: time.Millisecond, Max: 20 * time.Millisecond}))
	}
	if o.GraceMs != 0 {
		dialling = append(dialling, qwerq.WithGrace(milliseconds(o.GraceMs)))
	}
	if o.MaxLeaseMs != 0 {
		dialling = append(dialling, qwerq.WithMaxLease(milliseconds(o.MaxLeaseMs)))
	}
	if o.Name != "" {
		dialling = append(dialling, qwerq.WithName(o.Name))
	}
	p.client, err = qwerq.Dial(ctx, p.address, dialling...)
	return err
}

func (p *player) publishAll(ctx context.Context, o *options) (any, error) {
	queue := qwerq.NewQueue[*wrapperspb.StringValue](p.client, &qwerq.Contract{Queue: o.Queue})
	messages := make([]*wrapperspb.StringValue, len(o.Messages))
	for i, message := range o.Messages {
		messages[i] = wrapperspb.String(message.Payload)
	}
	options := append(publishing(o), qwerq.Each(func(i int) []qwerq.PublishOption { return publishing(&o.Messages[i]) }))
	_, err := queue.PublishAll(ctx, messages, options...)
	results := slices.Repeat([]any{"published"}, len(messages))
	var failed *qwerq.BatchError
	if !errors.As(err, &failed) {
		return results, err
	}
	for i, result := range failed.Results {
		if result.Err != nil {
			results[i] = nameOf(result.Err)
		}
	}
	return results, nil
}

func (p *player) brokenRules(ctx context.Context, o *options) (any, error) {
	var refused *qwerq.Error
	if _, err := p.client.Publish(ctx, o.Queue, []byte(o.Payload)); !errors.As(err, &refused) {
		return nil, fmt.Errorf("the publish is not refused: %v", err)
	}
	rules := []any{}
	for _, rule := range refused.BrokenRules() {
		rules = append(rules, rule.Field+" "+rule.Rule+" "+rule.Message)
	}
	return rules, nil
}

func (p *player) settle(ctx context.Context, verb string, m *qwerq.Delivery, length time.Duration) error {
	switch verb {
	case "ack":
		return m.Ack()
	case "nack":
		return m.Nack("no")
	case "reject":
		return m.Reject("never")
	case "release":
		return m.Release()
	case "snooze":
		return m.Snooze(length)
	case "extend":
		return m.Extend(ctx, length)
	default:
		return m.AckConfirmed(ctx)
	}
}

// work runs a worker or a responder until a step stops it.
func (p *player) work(s *step, o *options) error {
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	limited := append(reading(o), qwerq.Limit(p.limits[o.Shared]), qwerq.Group(o.Group))
	if o.KeyRuns {
		limited = append(limited, qwerq.KeyRuns())
	}
	if o.Broadcast {
		limited = append(limited, qwerq.Broadcast())
	}
	if o.FromBeginning {
		limited = append(limited, qwerq.From(qwerq.Beginning()))
	}
	if o.Weight != 0 {
		limited = append(limited, qwerq.Weight(o.Weight))
	}
	go func() {
		if s.verb == "handle" {
			handler := func(ctx context.Context, d *qwerq.Delivery) error {
				if strings.HasPrefix(string(d.Payload), "final") && !d.IsLastAttempt() {
					return errors.New("not the last attempt")
				}
				return p.handle(ctx, string(d.Payload))
			}
			worker := &qwerq.Worker{Handlers: []qwerq.Handler{p.client.Handler(o.Queue, handler, limited...)}}
			if o.Batches {
				worker.Handlers[0] = p.client.BatchHandler(o.Queue, p.handleBatch, append(limited, qwerq.Batch(3, time.Hour))...)
			}
			if o.DeadLetters {
				worker.Handlers = append(worker.Handlers, p.client.DeadLetterHandler(o.Queue, p.handleDeadLetter))
			}
			ended <- worker.Run(ctx)
			return
		}
		ended <- p.client.Serve(ctx, o.Queue, func(ctx context.Context, request *qwerq.Request) (qwerq.Reply, error) {
			return qwerq.Reply{Payload: request.Payload}, p.handle(ctx, string(request.Payload))
		}, reading(o)...)
	}()
	p.ends[s.As] = ended
	p.stops[s.As] = func() error {
		stop()
		if err := <-ended; !errors.Is(err, context.Canceled) {
			return err
		}
		return nil
	}
	return nil
}

func (p *player) handleBatch(ctx context.Context, batch []*qwerq.Delivery) error {
	var payloads []string
	for _, d := range batch {
		payloads = append(payloads, string(d.Payload))
	}
	return p.handle(ctx, strings.Join(payloads, " "))
}

func (p *player) handleDeadLetter(ctx context.Context, letter *qwerq.DeadLetter) error {
	return p.handle(ctx, fmt.Sprintf("%s %s %d %s", letter.Payload, letter.Reason, letter.Attempts, letter.Error))
}

// handle does as a payload says.
func (p *player) handle(ctx context.Context, payload string) error {
	if strings.HasPrefix(payload, "twice") {
		select {
		case <-p.gate(p.begun, payload):
			payload = "hold " + payload
		default:
			close(p.gate(p.begun, payload))
			return qwerq.Snooze(100 * time.Millisecond)
		}
	}
	close(p.gate(p.begun, payload))
	switch {
	case strings.HasPrefix(payload, "hold"):
		return p.wait(ctx, p.gate(p.finish, payload))
	case strings.HasPrefix(payload, "stubborn"):
		uncancelled, cancel := context.WithTimeout(context.Background(), stepTimeout)
		defer cancel()
		return p.wait(uncancelled, p.gate(p.finish, payload))
	case strings.HasPrefix(payload, "fail"):
		return fmt.Errorf("no invoice: %w", errors.New("no customer"))
	case strings.HasPrefix(payload, "panic"):
		panic(payload)
	case strings.HasPrefix(payload, "missing"):
		return qwerq.FailWith(qwerq.ErrNotFound, "no such wallet", map[string]string{"wallet": "w-7"})
	case strings.HasPrefix(payload, "declined"):
		return qwerq.FailWith("card-declined", "the card has expired", nil)
	case strings.HasPrefix(payload, "relay"):
		_, err := p.client.Call(ctx, "stock", nil)
		return err
	case strings.HasPrefix(payload, "submit"):
		receipt, err := p.client.Submit(ctx, "invoices", []byte(payload))
		if err == nil && strings.HasSuffix(payload, "checked") {
			_, _ = receipt.Wait(ctx)
		}
		return err
	case strings.HasPrefix(payload, "snooze"):
		return qwerq.Snooze(1500 * time.Millisecond)
	case strings.HasPrefix(payload, "wrapped"):
		return fmt.Errorf("no invoice: %w", qwerq.Reject(errors.New("no such customer")))
	case strings.HasPrefix(payload, "busy"):
		time.Sleep(20 * time.Millisecond)
	case strings.HasPrefix(payload, "block"):
		file := filepath.Join(os.TempDir(), fmt.Sprintf("qwerq-suite-%d-%s", p.pid, payload))
		for began := time.Now(); os.Remove(file) != nil; time.Sleep(time.Millisecond) {
			if time.Since(began) > stepTimeout {
				return errors.New("the broker's side does not unblock the handler")
			}
		}
	}
	return nil
}

func (p *player) gate(gates map[string]chan struct{}, name string) chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	if gates[name] == nil {
		gates[name] = make(chan struct{})
	}
	return gates[name]
}

func (p *player) wait(ctx context.Context, gate chan struct{}) error {
	select {
	case <-gate:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
