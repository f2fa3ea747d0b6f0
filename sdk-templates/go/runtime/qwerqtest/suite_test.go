// Runs the cases of sdk-templates/suite/test-brokers against Broker and the real broker.

package qwerqtest_test

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/wrapperspb"

	qwerq "github.com/jonas/qwer-q/sdk-templates/go/runtime"
	"github.com/jonas/qwer-q/sdk-templates/go/runtime/qwerqtest"
)

const (
	suite      = "../../../suite/test-brokers"
	drainLimit = 20
)

type suiteCase struct {
	Config   string
	Audit    bool
	Batches  string
	TestOnly bool `json:"test_only"`
	Differs  []string
	Steps    []json.RawMessage
}

type suiteStep struct {
	Do, Queue, Payload, Key, Lane, Group, Name, Cron, Fails string

	Gives, Instead  *string
	Priority, Parts *int
	Index, Times    int
	Rollback        bool
	Messages        []suiteStep
	UniqueKey       string `json:"unique_key"`
	DelayKey        string `json:"delay_key"`
	OrderingKey     string `json:"ordering_key"`
	PartOf          string `json:"part_of"`
	DelayMS         *int   `json:"delay_ms"`
	MaxDelayMS      *int   `json:"max_delay_ms"`
	AcceptFailures  bool   `json:"accept_failures"`
}

func TestSuite(t *testing.T) {
	t.Setenv("QWERQ_BINARY", cmp.Or(os.Getenv("QWERQ_BINARY"), suite+"/../../../target/debug/qwer-q"))
	paths, _ := filepath.Glob(suite + "/cases/*.json")
	if len(paths) == 0 {
		t.Fatal("there are no cases")
	}
	for _, path := range paths {
		t.Run(strings.TrimSuffix(filepath.Base(path), ".json"), func(t *testing.T) {
			var c suiteCase
			data, err := os.ReadFile(path)
			if err = cmp.Or(err, json.Unmarshal(data, &c)); err != nil {
				t.Fatal(err)
			}
			config := suite + "/configs/" + cmp.Or(c.Config, "default") + ".toml"
			if !c.TestOnly {
				if err := playCase(t, &c, startBroker(t, config), nil); err != nil {
					t.Error("real broker:", err)
				}
			}

			fake := qwerqtest.NewBroker(t).DrainLimit(drainLimit)
			if c.Config != "" {
				fake.Config(config)
			}
			if err := playCase(t, &c, fake.Address(), fake); err != nil {
				t.Error("test broker:", err)
			}
		})
	}
}

// player plays one case on one broker.
type player struct {
	client *qwerq.Client
	fake   *qwerqtest.Broker // nil on the real broker
	worker qwerq.Worker
	ids    map[string]qwerq.MessageID

	mu               sync.Mutex
	handled, audited []string
}

// playCase returns the first step that does not give what the case expects.
func playCase(t *testing.T, c *suiteCase, address string, fake *qwerqtest.Broker) error {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	client, err := qwerq.Dial(ctx, address, qwerq.WithLogger(slog.New(slog.DiscardHandler)))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close(ctx)
	p := &player{client: client, fake: fake, ids: map[string]qwerq.MessageID{}}
	p.worker.Handlers = []qwerq.Handler{p.queue("jobs").ProcessHandler(p.handle)}
	if c.Audit {
		p.worker.Handlers = append(p.worker.Handlers, p.queue("jobs").Handler(p.audit, qwerq.Group("audit")))
	}
	if c.Batches != "" {
		options := []qwerq.ConsumeOption{qwerq.Batch(3, time.Hour)}
		if c.Batches == "key_runs" {
			options = append(options, qwerq.KeyRuns())
		}
		p.worker.Handlers = append(p.worker.Handlers, p.queue("rows").BatchHandler(p.insert, options...))
	}

	for _, raw := range c.Steps {
		var step suiteStep
		if err := json.Unmarshal(raw, &step); err != nil {
			t.Fatal(err)
		}
		expected := cmp.Or(step.Gives, new(string))
		if fake != nil && slices.Contains(c.Differs, "go") {
			expected = cmp.Or(step.Instead, expected)
		}
		for range max(step.Times, 1) {
			actual, err := p.play(ctx, &step)
			if refused := (*qwerq.Error)(nil); errors.As(err, &refused) {
				actual = refused.Name
			} else if err != nil {
				actual = err.Error()
			}
			if actual != *expected {
				return fmt.Errorf("%s gives %q", raw, actual)
			}
		}
	}
	return nil
}

func (p *player) queue(name string) *qwerq.ResultQueue[*text, *text] {
	return qwerq.NewResultQueue[*text, *text](p.client, &qwerq.Contract{Queue: name})
}

func (p *player) handle(ctx context.Context, m *qwerq.Message[*text]) (result *text, err error) {
	value := m.Body.Value
	entry := fmt.Sprintf("%s#%d", value, m.Attempt)
	if parts, ok := m.Parts(); ok {
		entry += fmt.Sprintf("(%d/%d/%d)", parts.Acknowledged, parts.Failed, parts.Missing)
	}
	p.record(&p.handled, entry)

	switch {
	case value == "fail", value == "final" && !m.IsLastAttempt(), value == "seventh" && m.Attempt < 7:
		err = errors.New("no invoice")
	case value == "reject":
		err = qwerq.Reject(errors.New("no customer"))
	case value == "snooze":
		err = qwerq.Snooze(time.Hour)
	case value == "loop", strings.HasPrefix(value, "then-"):
		_, err = p.queue("jobs").Publish(ctx, wrapperspb.String(strings.TrimPrefix(value, "then-")))
	case value == "tomorrow":
		_, err = p.queue("jobs").Publish(ctx, m.Body, qwerq.Delay(time.Hour), qwerq.DelayKey(value))
	case value == "import":
		for _, row := range []string{"a", "b"} {
			if _, err := p.queue("rows").Publish(ctx, wrapperspb.String(row), qwerq.OrderingKey("import")); err != nil {
				return nil, err
			}
		}
	}
	return wrapperspb.String("did " + value), err
}

func (p *player) insert(_ context.Context, rows []*qwerq.Message[*text]) (err error) {
	var entries []string
	for _, row := range rows {
		entries = append(entries, fmt.Sprintf("%s#%d", row.Body.Value, row.Attempt))
	}
	p.record(&p.handled, "["+strings.Join(entries, " ")+"]")

	for _, row := range rows {
		switch row.Body.Value {
		case "fail":
			err = errors.New("no invoice")
		case "reject":
			err = cmp.Or(err, row.Reject("no customer"))
		case "snooze":
			err = cmp.Or(err, row.Snooze(time.Hour))
		}
	}
	return err
}

func (p *player) audit(_ context.Context, m *qwerq.Message[*text]) error {
	p.record(&p.audited, m.Body.Value)
	if m.Body.Value == "fail" {
		return errors.New("no invoice")
	}
	return nil
}

func (p *player) record(log *[]string, entry string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	*log = append(*log, entry)
}

func (p *player) log() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.audited) == 0 {
		return strings.Join(p.handled, " ")
	}
	return strings.Join(p.handled, " ") + "; audit " + strings.Join(p.audited, " ")
}

func (s *suiteStep) options() []qwerq.PublishOption {
	options := []qwerq.PublishOption{
		qwerq.UniqueKey(s.UniqueKey), qwerq.DelayKey(s.DelayKey),
		qwerq.OrderingKey(s.OrderingKey), qwerq.Lane(s.Lane),
	}
	if s.Key != "" {
		options = append(options, qwerq.IdempotencyKey(s.Key))
	}
	if s.Priority != nil {
		options = append(options, qwerq.Priority(*s.Priority))
	}
	if s.DelayMS != nil {
		options = append(options, qwerq.Delay(time.Duration(*s.DelayMS)*time.Millisecond))
	}
	if s.MaxDelayMS != nil {
		options = append(options, qwerq.MaxDelay(time.Duration(*s.MaxDelayMS)*time.Millisecond))
	}
	if s.Parts != nil {
		options = append(options, qwerq.Parts(*s.Parts))
	}
	if s.AcceptFailures {
		options = append(options, qwerq.AcceptFailures())
	}
	if s.PartOf != "" {
		options = append(options, qwerq.PartOf(qwerq.Part{DelayKey: s.PartOf, Index: s.Index}))
	}
	return options
}

func (p *player) play(ctx context.Context, step *suiteStep) (string, error) {
	queue := p.queue(cmp.Or(step.Queue, "jobs"))
	body := wrapperspb.String(step.Payload)
	removal := map[bool]string{true: "removed", false: "absent"}
	var words []string
	switch step.Do {
	case "publish":
		return p.publish(ctx, queue, step)
	case "publish_atomic":
		var bodies []*text
		for _, message := range step.Messages {
			bodies = append(bodies, wrapperspb.String(message.Payload))
		}
		_, err := queue.PublishAtomic(ctx, bodies, qwerq.Each(func(i int) []qwerq.PublishOption { return step.Messages[i].options() }))
		return "done", err
	case "cancel":
		removed, err := queue.Cancel(ctx, step.DelayKey)
		return removal[removed], err
	case "status":
		status, err := queue.Status(ctx, p.ids[step.Payload])
		if status.Outcome == "" {
			return string(status.State), err
		}
		line := fmt.Sprintf("%s %s %s #%d", status.State, status.Outcome, status.Reason, status.Attempt)
		return strings.Join(strings.Fields(line), " "), err
	case "wait":
		result, err := queue.Wait(ctx, p.ids[step.Payload], 30*time.Second)
		return result.GetValue(), err
	case "drain":
		return p.drain(ctx, step)
	case "pause":
		return "done", queue.Pause(ctx, qwerq.OnlyGroup(step.Group))
	case "resume":
		return "done", queue.Resume(ctx, qwerq.OnlyGroup(step.Group))
	case "counts":
		c, err := queue.Counts(ctx)
		const format = "ready=%d delayed=%d in_flight=%d backing_off=%d dead=%d paused=%t"
		return fmt.Sprintf(format, c.Ready, c.Delayed, c.InFlight, c.BackingOff, c.Dead, c.Paused), err
	case "upsert_schedule":
		_, err := queue.UpsertSchedule(ctx, step.Name, body, qwerq.ScheduleOptions{Cron: step.Cron})
		return "done", err
	case "schedules":
		schedules, err := queue.Schedules(ctx)
		for _, schedule := range schedules {
			words = append(words, schedule.Name+"="+schedule.Body.Value)
		}
		return strings.Join(words, " "), err
	case "delete_schedule":
		removed, err := queue.DeleteSchedule(ctx, step.Name)
		return removal[removed], err
	case "make_due":
		return strconv.Itoa(p.fake.MakeDue("jobs")), nil
	case "recorded":
		for _, published := range p.fake.Published("jobs") {
			if err := published.Decode(body); err != nil {
				return "", err
			}
			words = append(words, body.Value)
		}
		return strings.Join(words, " "), nil
	case "outbox":
		return "done", p.outbox(ctx, step)
	}
	panic("unknown step " + step.Do)
}

func (p *player) publish(ctx context.Context, queue *qwerq.ResultQueue[*text, *text], step *suiteStep) (string, error) {
	published, err := queue.Publish(ctx, wrapperspb.String(step.Payload), step.options()...)
	for name, id := range p.ids {
		if published.Duplicate && id == published.ID {
			return "duplicate of " + name, err
		}
	}
	p.ids[step.Payload] = published.ID
	if published.Replaced {
		return "replaced", err
	}
	return "published", err
}

func (p *player) outbox(ctx context.Context, step *suiteStep) error {
	rollback := errors.New("rollback")
	outbox := qwerq.NewOutbox[*text](&qwerq.Contract{Queue: "jobs"})
	err := p.fake.Transaction(func(tx qwerq.Transaction) (err error) {
		p.ids[step.Payload], err = outbox.Publish(ctx, tx, wrapperspb.String(step.Payload), step.options()...)
		if step.Rollback {
			return rollback
		}
		return err
	})
	if errors.Is(err, rollback) {
		return nil
	}
	return err
}

func (p *player) drain(ctx context.Context, step *suiteStep) (string, error) {
	p.handled, p.audited = nil, nil
	if p.fake == nil {
		err := p.drainRealBroker(ctx, *step.Gives)
		return p.log(), err
	}

	err := p.fake.Drain(ctx, &p.worker)
	if (err != nil) != (step.Fails != "") || !strings.Contains(fmt.Sprint(err), step.Fails) {
		return "", fmt.Errorf("the error %v", err)
	}
	if step.Gives == nil {
		return "", nil
	}
	return p.log(), nil
}

func (p *player) drainRealBroker(ctx context.Context, expected string) error {
	running, stop := context.WithCancel(ctx)
	ready, ended := make(chan struct{}), make(chan error, 1)
	worker := p.worker
	worker.OnReady = func() { close(ready) }
	go func() { ended <- worker.Run(running) }()
	defer stop()
	select {
	case <-ready:
	case err := <-ended:
		return err
	}

	for {
		isComplete := len(p.log()) >= len(expected)
		counts, err := p.queue("jobs").Counts(ctx)
		if err != nil || isComplete && counts.InFlight == 0 {
			stop()
			return errors.Join(err, <-ended)
		}
	}
}
