// Encodes outbox rows. The broker sees them only after the commit, so its fixed limits are checked
// here.

package qwerq

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"time"
)

const (
	headersMax            = 64
	headerBytesMax        = 32 << 10
	outboxMessageBytesMax = 16<<20 - 64<<10
)

// outboxRow is one element of the statement's parameter.
type outboxRow struct {
	Queue    string        `json:"queue"`
	Contract string        `json:"contract,omitempty"`
	ID       string        `json:"id"`
	Payload  string        `json:"payload"`
	Options  outboxOptions `json:"options"`
}

type outboxOptions struct {
	Headers        map[string]string `json:"headers,omitempty"`
	OrderingKey    string            `json:"ordering_key,omitempty"`
	IdempotencyKey string            `json:"idempotency_key,omitempty"`
	Lane           string            `json:"lane,omitempty"`
	Priority       *int              `json:"priority,omitempty"`
	DelayKey       string            `json:"delay_key,omitempty"`
	UniqueKey      string            `json:"unique_key,omitempty"`
	DelayMS        *uint64           `json:"delay_ms,omitempty"`
	MaxDelayMS     *uint64           `json:"max_delay_ms,omitempty"`
	DeliverAtMS    *uint64           `json:"deliver_at_ms,omitempty"`
	TTLMS          *uint64           `json:"ttl_ms,omitempty"`
}

func newOutboxRow(contract *Contract, payload []byte, options []PublishOption) (outboxRow, MessageID, error) {
	var o publishOptions
	for _, option := range options {
		option(&o)
	}
	o.idempotencyKey = keyText(o.idempotencyKey)
	headers, wrongHeader := outboxHeaders(o.headers)
	if err := cmp.Or(o.checkForOutbox(len(payload)), o.check(), wrongHeader); err != nil {
		return outboxRow{}, MessageID{}, err
	}
	stored := outboxOptions{
		Headers: headers, OrderingKey: o.orderingKey, IdempotencyKey: o.idempotencyKey, Lane: o.lane, Priority: o.priority, DelayKey: o.delayKey,
		UniqueKey: o.uniqueKey, DelayMS: outboxMilliseconds(o.delay), MaxDelayMS: outboxMilliseconds(o.maxDelay), TTLMS: outboxMilliseconds(o.ttl),
	}
	if !o.deliverAt.IsZero() {
		at := epochMilliseconds(o.deliverAt)
		stored.DeliverAtMS = &at
	}
	id := NewMessageID()
	if o.id != nil {
		id = *o.id
	}
	return outboxRow{contract.Queue, contract.Fingerprint, id.Hex(), base64.StdEncoding.EncodeToString(payload), stored}, id, nil
}

func (o *publishOptions) checkForOutbox(payloadBytes int) error {
	switch {
	case payloadBytes > outboxMessageBytesMax:
		const text = "the message has %d bytes, but the limit is %d; publish a reference to the data"
		return Fail(ErrMessageTooLarge, fmt.Sprintf(text, payloadBytes, outboxMessageBytesMax))
	case o.parts != nil || o.partsGroup != "" || o.acceptFailures != nil || o.part != nil:
		return Fail(ErrInvalidArgument, "an outbox takes no parts; publish this message directly")
	case o.delay != nil && !o.deliverAt.IsZero():
		return Fail(ErrInvalidArgument, "the message has both Delay and DeliverAt; give one of them")
	case o.maxDelay != nil && o.delayKey == "":
		return Fail(ErrInvalidArgument, "MaxDelay applies only to replaceable messages; give a DelayKey too")
	case o.uniqueKey != "" && o.delayKey != "":
		return Fail(ErrInvalidArgument, "the message has both a UniqueKey and a DelayKey; give one of them")
	}
	key := func(what, text string) error {
		return cmp.Or(checkLength(what, text, keyBytesMax), checkNoNUL(what, text))
	}
	return cmp.Or(
		key("ordering key", o.orderingKey), key("idempotency key", o.idempotencyKey), key("lane", o.lane), key("delay key", o.delayKey),
		key("unique key", o.uniqueKey),
	)
}

func isRedriveMark(header Header) bool {
	return header.Name == "qwerq-redrive-group" || header.Name == "qwerq-redrive-offset"
}

func outboxHeaders(headers Headers) (map[string]string, error) {
	// A handler that forwards all headers of its message must also work on a redriven copy.
	headers = slices.DeleteFunc(slices.Clone(headers), isRedriveMark)
	if len(headers) > headersMax {
		return nil, Fail(ErrInvalidHeader, fmt.Sprintf("the message has %d headers; use at most %d", len(headers), headersMax))
	}
	byName := make(map[string]string, len(headers))
	for _, header := range headers {
		if header.Name == "" || strings.HasPrefix(header.Name, "qwerq-") {
			return nil, Fail(ErrInvalidHeader, "the name of a header is empty or has the broker's reserved prefix `qwerq-`; choose another name")
		}
		if _, ok := byName[header.Name]; ok {
			return nil, Fail(ErrInvalidHeader, fmt.Sprintf("the header %.100q is given twice; header names must be unique", header.Name))
		}
		if err := cmp.Or(checkNoNUL("name of a header", header.Name), checkNoNUL("value of a header", header.Value)); err != nil {
			return nil, err
		}
		byName[header.Name] = header.Value
	}
	if size := headers.size(); size > headerBytesMax {
		return nil, Fail(ErrInvalidHeader, fmt.Sprintf("the headers have %d bytes; use at most %d", size, headerBytesMax))
	}
	return byName, nil
}

// size returns the bytes of all names and values, which the broker limits to headerBytesMax.
func (h Headers) size() int {
	size := 0
	for _, header := range h {
		size += len(header.Name) + len(header.Value)
	}
	return size
}

// checkNoNUL rejects NUL characters, which would make PostgreSQL abort the transaction.
func checkNoNUL(what, text string) error {
	if strings.ContainsRune(text, 0) {
		return Fail(ErrInvalidArgument, fmt.Sprintf("the %s has the character U+0000, which PostgreSQL cannot store; remove it", what))
	}
	return nil
}

func outboxMilliseconds(d *time.Duration) *uint64 {
	if d == nil {
		return nil
	}
	ms := milliseconds(*d)
	return &ms
}
