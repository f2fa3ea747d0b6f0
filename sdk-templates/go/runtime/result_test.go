package qwerq

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"
)

func dialNewBroker(t *testing.T, features ...string) (*scripted, *Client, *peer) {
	b := newScripted(t)
	b.ack.Features = features
	c, p := b.dial()
	return b, c, p
}

// delivered gives the client one message of a subscription.
func delivered(t *testing.T, c *Client, p *peer) (d *Delivery) {
	got := in(func() error {
		s, err := c.Subscribe(t.Context(), "q")
		if err == nil {
			d, err = s.Next(t.Context())
		}
		return err
	})
	p.deliver(p.opens("default").Subscription, 3_600_000, 1)
	if err := <-got; err != nil {
		t.Fatal(err)
	}
	return d
}

func TestProgressIsThrottledAndTheLastReportIsNotLost(t *testing.T) {
	_, c, p := dialNewBroker(t)
	d := delivered(t, c, p)
	began := time.Now()
	_ = d.Progress(-5, "begun")
	var report wireProgress
	if p.expect(opProgress, &report); report.Percent != 0 || report.Text != "begun" {
		t.Fatal(report)
	}
	for percent := range 1000 {
		_ = d.Progress(percent/10, "")
	}
	_ = d.Progress(200, strings.Repeat("ä", 200))
	pauses := time.Duration(0)
	for ; report.Percent != 100; pauses += progressPause {
		p.expect(opProgress, &report)
	}
	if took := time.Since(began); took < pauses || report.Text != strings.Repeat("ä", 128) {
		t.Fatal(took, pauses, report)
	}
	// A late report is not sent.
	_ = d.Ack()
	_ = d.Progress(1, "late")
	p.expect(opAck, &wireSettle{})
	_, _ = c.Submit(t.Context(), "q", nil)
	p.expect(opPublish, &wirePublish{})
}

func TestEachResultHasItsOwnAckAndOneAboveTheLimitIsLeftOutWithAReason(t *testing.T) {
	_, c, p := dialNewBroker(t)
	results := map[byte][]byte{1: {}, 2: {}, 3: nil, 4: make([]byte, resultBytesMax), 5: make([]byte, resultBytesMax+1)}
	go c.Process(t.Context(), "q", func(_ context.Context, d *Delivery) ([]byte, error) { return results[d.Payload[0]], nil })
	p.deliver(p.opens("default").Subscription, 3_600_000, 1, 2, 3, 4, 5)
	for n := byte(1); n <= 4; n++ {
		var ack wireSettle
		p.expect(opAck, &ack)
		if len(ack.LeaseIDs) != 1 || ack.LeaseIDs[0][0] != n || (ack.Result == nil) != (n == 3) || n == 4 && len(*ack.Result) != resultBytesMax {
			t.Fatal(n, ack.LeaseIDs)
		}
	}
	var wrong wireSettle
	if p.expect(opAck, &wrong); len(*wrong.Result) != 0 || !strings.Contains(wrong.Reason, "65537 bytes") {
		t.Fatal(wrong)
	}
}

func TestAWaitOutlastsItsConnectionAndEndsAtItsTimeout(t *testing.T) {
	b, c, p := dialNewBroker(t)
	var result []byte
	waited := in(func() (err error) {
		result, err = c.Wait(t.Context(), "q", MessageID{1}, time.Hour, Group("billing"))
		return err
	})
	var question wireMessageStatus
	p.send(opMessageStatusResponse, p.expect(opMessageStatus, &question), &wireMessageStatusResponse{State: "in-flight"})
	p.expect(opMessageStatus, &question)
	p.conn.Close()
	p = b.accept()
	done := []byte("done")
	p.send(opMessageStatusResponse, p.expect(opMessageStatus, &question), &wireMessageStatusResponse{State: "finished", Result: &done})
	if err := <-waited; err != nil || string(result) != "done" || question.Group != "billing" || !question.Waits {
		t.Fatal(result, question, err)
	}
	if _, err := c.Wait(t.Context(), "q", MessageID{1}, 10*time.Millisecond); !errors.Is(err, ErrTimeout) {
		t.Fatal(err)
	}
}

func TestPartsNameTheMessageThatTheBrokerHasConfirmed(t *testing.T) {
	_, c, p := dialNewBroker(t)
	after := c.AfterParts("reports", nil, "may", time.Hour, IdempotencyKey("K"), PartsGroup("render"))
	for _, wrong := range []PublishOption{Priority(10), UniqueKey("k"), PartsGroup("render")} {
		if _, err := c.PublishParts(t.Context(), "pages", []Outgoing{{}, {nil, []PublishOption{wrong}}}, after); !errors.Is(err, ErrInvalidArgument) {
			t.Fatal(err)
		}
	}
	published := in(func() error {
		_, err := c.PublishParts(t.Context(), "pages", []Outgoing{{}, {nil, []PublishOption{IdempotencyKey("own")}}}, after)
		return err
	})
	var publish wirePublish
	request, id := p.expect(opPublish, &publish), MessageID{7}
	if item := publish.Items[0]; item.Parts.Count != 2 || item.Parts.Group != "render" || item.DelayKey != "may" || *item.DelayMS != 3_600_000 {
		t.Fatal(item)
	}
	p.send(opPublishAck, request, &wirePublishAck{Results: []*wirePublishResult{{ID: id[:], Duplicate: true}}})
	for index := uint32(0); index < 2; {
		var publish wirePublish
		request := p.expect(opPublish, &publish)
		for _, item := range publish.Items {
			part := item.Part
			if part.Queue != "reports" || part.Index != index || MessageID(part.ID) != id || item.IdempotencyKey != []string{"K/0", "own"}[index] {
				t.Fatal(item)
			}
			index++
		}
		p.acceptPublish(request, &publish, 0)
	}
	if err := <-published; err != nil {
		t.Fatal(err)
	}
}

func TestAClusterReportsTheDuplicateOfAUniqueKey(t *testing.T) {
	_, c, p := dialNewBroker(t, "cluster")
	receipt, _ := c.Submit(t.Context(), "q", nil, UniqueKey("k"))
	var publish wirePublish
	p.send(opPublishAck, p.expect(opPublish, &publish), &wirePublishAck{Results: []*wirePublishResult{{Duplicate: true}}})
	if published, err := receipt.Wait(t.Context()); err != nil || !published.Duplicate || publish.Items[0].IdempotencyKey == "" {
		t.Fatal(published, err)
	}
}

func TestAnIDIsReadFromItsText(t *testing.T) {
	id := NewMessageID()
	for _, text := range []string{id.String(), strings.ToLower(id.String()), id.Hex()} {
		if read, err := ParseMessageID(text); err != nil || read != id {
			t.Error(text, err)
		}
	}
	for _, text := range []string{"", id.String() + "\n", id.String()[1:], "8" + id.String()[1:], "U" + id.String()[1:]} {
		if _, err := ParseMessageID(text); !errors.Is(err, ErrInvalidArgument) {
			t.Error(text, err)
		}
	}
}

func TestAcceptFailuresAndRequireSuccessNeedParts(t *testing.T) {
	_, c, _ := dialNewBroker(t)
	for _, option := range []PublishOption{AcceptFailures(), RequireSuccess()} {
		if _, err := c.Publish(t.Context(), "pages", nil, option); !errors.Is(err, ErrInvalidArgument) {
			t.Error(err)
		}
	}
}

func TestRequireSuccessUndoesAcceptFailures(t *testing.T) {
	_, c, p := dialNewBroker(t)
	if _, err := c.Submit(t.Context(), "reports", nil, Parts(1), DelayKey("k"), Delay(time.Hour), AcceptFailures(), RequireSuccess()); err != nil {
		t.Fatal(err)
	}
	var publish wirePublish
	p.acceptPublish(p.expect(opPublish, &publish), &publish, 0)
	if !publish.Items[0].Parts.RequireSuccess {
		t.Error(publish.Items[0].Parts)
	}
}
