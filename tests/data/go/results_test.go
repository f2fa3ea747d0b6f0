// Status, progress, results, unique keys and parts of the generated Go client with a real broker. The queue `reports` keeps records.

package conversation

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"example.com/shop/queues"
	"example.com/shop/queues/qwerq"
	shopv1 "example.com/shop/queues/shop/v1"
)

// The test runner gives up long before it.
const hour = time.Hour

// work runs the workers of both queues on a connection of their own. A report goes on when goOn is closed.
func work(t *testing.T, goOn <-chan struct{}) {
	c := dial(t)
	worker := qwerq.Worker{Handlers: []qwerq.Handler{
		c.Reports.ProcessHandler(func(_ context.Context, m *qwerq.Message[*shopv1.QuoteRequest]) (*shopv1.Quote, error) {
			if parts, ok := m.Parts(); ok {
				return &shopv1.Quote{Cents: uint64(parts.Acknowledged*100 + parts.Failed*10 + parts.Missing)}, nil
			}
			switch m.Body.Article {
			case "":
				return nil, qwerq.Reject(errors.New("which article?"))
			case "none":
				return nil, nil
			case "free":
				return &shopv1.Quote{}, nil
			}
			for percent := range 64 {
				if err := m.Progress(percent, "counting"); err != nil {
					return nil, err
				}
			}
			<-goOn
			return &shopv1.Quote{Cents: 7}, nil
		}),
		c.Pages.Handler(func(_ context.Context, m *qwerq.Message[*shopv1.Order]) error {
			if m.Body.Id == "bad" {
				return qwerq.Reject(nil)
			}
			return nil
		}),
	}}
	running, stop := context.WithCancel(ctx)
	ended := make(chan error)
	go func() { ended <- worker.Run(running) }()
	t.Cleanup(func() {
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
}

func request(t *testing.T, c *queues.Queues, article string, options ...qwerq.PublishOption) qwerq.MessageID {
	t.Helper()
	published, err := c.Reports.Publish(ctx, &shopv1.QuoteRequest{Article: article}, options...)
	if err != nil {
		t.Fatal(err)
	}
	return published.ID
}

func TestAWorkerDoesNotStartOnAStrictQueueWithoutItsResultType(t *testing.T) {
	c := dial(t).Client()
	if _, err := c.CreateQueue(ctx, "strict", qwerq.QueueOptions{SchemaMode: "strict"}); err != nil {
		t.Fatal(err)
	}
	err := c.Process(ctx, "strict", func(_ context.Context, d *qwerq.Delivery) ([]byte, error) { return d.Payload, nil })
	if !errors.Is(err, qwerq.ErrContractRequired) {
		t.Fatal(err)
	}
}

func TestAnotherClientSeesTheProgressAndGetsTheResultOrTheError(t *testing.T) {
	goOn := make(chan struct{})
	work(t, goOn)
	id, err := qwerq.ParseMessageID(request(t, dial(t), "tea").String())
	c := dial(t)
	var status qwerq.ResultStatus[*shopv1.Quote]
	for err == nil && (status.Progress == nil || *status.Progress != qwerq.Progress{Percent: 63, Text: "counting"}) {
		time.Sleep(10 * time.Millisecond)
		status, err = c.Reports.Status(ctx, id)
	}
	if _, early := c.Reports.Wait(ctx, id, 30*time.Millisecond); err != nil || !errors.Is(early, qwerq.ErrTimeout) {
		t.Error(err, early)
	}
	close(goOn)
	if quote, err := c.Reports.Wait(ctx, id, hour); err != nil || quote.GetCents() != 7 {
		t.Error(quote, err)
	}
	if status, err = c.Reports.Status(ctx, id); err != nil || status.Outcome != qwerq.OutcomeAcknowledged || status.Result.GetCents() != 7 {
		t.Error(status, err)
	}
	for article, hasResult := range map[string]bool{"none": false, "free": true} {
		if quote, err := c.Reports.Wait(ctx, request(t, c, article), hour); err != nil || (quote != nil) != hasResult {
			t.Error(article, quote, err)
		}
	}
	if _, err = c.Reports.Wait(ctx, request(t, c, ""), hour); !errors.Is(err, qwerq.ErrMessageFailed) || !strings.Contains(err.Error(), "which article?") {
		t.Error(err)
	}
	if _, err = c.Reports.Wait(ctx, qwerq.NewMessageID(), hour); !errors.Is(err, qwerq.ErrMessageNotFound) {
		t.Error(err)
	}
}

func TestAResultThatBreaksTheContractMakesADeadLetter(t *testing.T) {
	c := dial(t)
	id := request(t, c, "tea")
	for m, err := range c.Reports.Consume(ctx) {
		if err != nil || m.AckWith([]byte{0xff}) != nil {
			t.Fatal(err)
		}
		break
	}
	if _, err := c.Reports.Wait(ctx, id, hour); !errors.Is(err, qwerq.ErrMessageFailed) {
		t.Error(err)
	}
}

func TestUniqueKeysLongestDelaysAndPartsReachTheBroker(t *testing.T) {
	c := dial(t)
	for _, isDuplicate := range []bool{false, true} {
		if published, err := c.Pages.Publish(ctx, &shopv1.Order{}, qwerq.UniqueKey("9")); err != nil || published.Duplicate != isDuplicate {
			t.Error(published, err)
		}
	}
	pages := []*shopv1.Order{{Id: "a"}, {Id: "bad"}, {Id: "c"}}
	after := c.Reports.AfterParts(&shopv1.QuoteRequest{}, "may", hour, qwerq.IdempotencyKey("may"), qwerq.AcceptFailures())
	set, err := c.Pages.PublishParts(ctx, pages, after)
	again, repeated := c.Pages.PublishParts(ctx, pages, after)
	if err != nil || repeated != nil || again.After.ID != set.After.ID || !again.Parts[2].Duplicate {
		t.Fatal(again, err, repeated)
	}
	work(t, nil)
	if quote, err := c.Reports.Wait(ctx, set.After.ID, hour); err != nil || quote.GetCents() != 210 {
		t.Error(quote, err)
	}
	strict, err := c.Pages.PublishParts(ctx, pages, c.Reports.AfterParts(&shopv1.QuoteRequest{}, "strict", hour))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Reports.Wait(ctx, strict.After.ID, hour); !errors.Is(err, qwerq.ErrMessageFailed) {
		t.Error(err)
	}
	soon := request(t, c, "free", qwerq.Delay(hour), qwerq.DelayKey("june"), qwerq.MaxDelay(10*time.Millisecond))
	if _, err := c.Reports.Wait(ctx, soon, hour); err != nil {
		t.Error(err)
	}
}
