package qwerq

import (
	"testing"
	"time"
)

// sentItem publishes a message with the options and returns it as the broker receives it.
func sentItem(t *testing.T, options ...PublishOption) *wirePublishItem {
	t.Helper()
	_, c, p := dialNewBroker(t)
	publishing := in(func() error { _, err := c.Publish(ctx, "orders", nil, options...); return err })

	var frame wirePublish
	p.acceptPublish(p.expect(opPublish, &frame), &frame, 0)
	if err := <-publishing; err != nil {
		t.Fatal(err)
	}
	return frame.Items[0]
}

func TestAPastTimeIsDueOrExpiredAtOnce(t *testing.T) {
	item := sentItem(t, Delay(-time.Second), TTL(-time.Second))
	if *item.DelayMS != 0 || *item.TtlMS != 1 {
		t.Errorf("delay %d ms, TTL %d ms", *item.DelayMS, *item.TtlMS)
	}
}

func TestBinaryKeysAreHexEncoded(t *testing.T) {
	const key, encoded = "\x9f\xe0\x01\xff", "9fe001ff"
	item := sentItem(t, OrderingKey(key), Lane(key), DelayKey(key), PartOf(Part{DelayKey: key}))
	if item.OrderingKey != encoded || item.Lane != encoded || item.DelayKey != encoded || item.Part.DelayKey != encoded {
		t.Errorf("%+v", item)
	}

	_, c, p := dialNewBroker(t)
	cancelling := in(func() error { _, err := c.Cancel(ctx, "orders", key); return err })
	var cancel wireCancelDelayed
	p.send(opDelayedCancelled, p.expect(opCancelDelayed, &cancel), &wireDelayedCancelled{})
	if err := <-cancelling; err != nil || cancel.DelayKey != encoded {
		t.Error(cancel, err)
	}
}
