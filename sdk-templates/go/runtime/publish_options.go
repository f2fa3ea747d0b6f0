// Publish options and receipts.

package qwerq

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"strconv"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
)

// PublishOption sets a message's metadata or delivery options.
type PublishOption func(*publishOptions)

type publishOptions struct {
	headers        Headers
	orderingKey    string
	idempotencyKey string
	hasEmptyKey    bool // IdempotencyKey was called with "".
	delay          *time.Duration
	deliverAt      time.Time
	ttl            *time.Duration
	id             *MessageID
	lane           string
	priority       *int
	delayKey       string
	maxDelay       *time.Duration
	uniqueKey      string
	parts          *int
	partsGroup     string
	acceptFailures *bool
	part           *Part
	each           func(place int) []PublishOption
}

// check rejects options that are invalid on every broker or cannot be encoded losslessly.
func (o *publishOptions) check() error {
	if o.hasEmptyKey {
		return Fail(ErrInvalidArgument, "the idempotency key is empty, so it would not deduplicate; set a key, or leave the option out")
	}
	if o.priority != nil && (*o.priority < 0 || *o.priority > priorityMax) {
		advice := fmt.Sprintf("use a whole number from 0 to %d, where %[1]d goes first", priorityMax)
		return Fail(ErrInvalidArgument, fmt.Sprintf("the priority is %d; %s", *o.priority, advice))
	}
	return cmp.Or(
		o.headers.check(), checkLength("lane", o.lane, laneBytesMax), checkLength("delay key", o.delayKey, delayKeyBytesMax),
		checkDuration("maximum delay", o.maxDelay), checkLength("unique key", o.uniqueKey, keyBytesMax), o.checkParts(),
	)
}

// checkDuration refuses a negative duration; nil is one that is not set.
func checkDuration(what string, d *time.Duration) error {
	if d != nil && *d < 0 {
		return Fail(ErrInvalidArgument, fmt.Sprintf("the %s is %v; use a duration that is not negative", what, *d))
	}
	return nil
}

// Header is one of a message's headers.
type Header struct {
	// Name must be unique within the message. The prefix "qwerq-" is reserved for the broker.
	Name string
	// Value must be valid UTF-8, or the publish fails.
	Value string
}

// Headers is an ordered list of message headers, limited to 64 entries and 32 KiB in total.
type Headers []Header

// Get returns the value of the named header and reports whether it is present.
func (h Headers) Get(name string) (string, bool) {
	for _, header := range h {
		if header.Name == name {
			return header.Value, true
		}
	}
	return "", false
}

// AddHeader adds a header to the message. See [Header] and [Headers] for the limits.
func AddHeader(name, value string) PublishOption {
	return func(o *publishOptions) {
		o.headers = append(o.headers[:len(o.headers):len(o.headers)], Header{name, value})
	}
}

// OrderingKey sets the message's ordering key. Within a consumer group, messages with the same key
// are delivered one at a time, in order. A key that is not valid UTF-8 is hex-encoded.
func OrderingKey(key string) PublishOption {
	return func(o *publishOptions) { o.orderingKey = keyText(key) }
}

// IdempotencyKey deduplicates publishes: a second publish with the same key within the queue's
// deduplication window stores nothing. It also lets the client retry the publish automatically
// after a disconnect.
//
// In a batch, the first message uses key, and the others use key#1, key#2 and so on. A key that is
// not valid UTF-8, such as a hash, is hex-encoded. An empty key is refused.
func IdempotencyKey(key string) PublishOption {
	return func(o *publishOptions) { o.idempotencyKey, o.hasEmptyKey = key, key == "" }
}

// Each sets per-message options in a batch. The function receives each message's zero-based index.
// Its options are applied after those for the whole batch.
func Each(options func(place int) []PublishOption) PublishOption {
	return func(o *publishOptions) { o.each = options }
}

// optionsOf returns the options for one message of a batch. It appends the index to the idempotency
// key, so that the messages are not duplicates of the first.
func optionsOf(batch []PublishOption, place int) []PublishOption {
	if len(batch) == 0 {
		return nil
	}
	return append(batch[:len(batch):len(batch)], func(o *publishOptions) {
		if o.idempotencyKey != "" && place > 0 {
			o.idempotencyKey += "#" + strconv.Itoa(place)
		}
		if o.each != nil {
			for _, option := range o.each(place) {
				option(o)
			}
		}
	})
}

// checkBatchKeys refuses options that the messages of a batch cannot share, before anything is sent.
func checkBatchKeys(batch []PublishOption, count int) error {
	var o publishOptions
	for _, option := range batch {
		option(&o)
	}
	if count > 1 && (o.delayKey != "" || o.uniqueKey != "" || o.id != nil) {
		return Fail(ErrInvalidArgument, "DelayKey, UniqueKey and ID identify one message, so a batch cannot share them; "+
			"set them for each message with qwerq.Each")
	}
	longest := len(o.idempotencyKey) + len("#") + len(strconv.Itoa(count-1))
	if o.idempotencyKey == "" || count < 2 || longest <= keyBytesMax {
		return nil
	}
	return Fail(ErrInvalidArgument, fmt.Sprintf(
		"with the message index appended, the idempotency key has %d bytes; at most %d are allowed", longest, keyBytesMax))
}

// keyBytesMax is how long an idempotency key or a unique key may be.
const keyBytesMax = 1024

// Delay postpones delivery by at least the given duration. With a negative delay, such as
// time.Until of a past time, the message is due immediately.
func Delay(delay time.Duration) PublishOption {
	return func(o *publishOptions) { o.delay = &delay }
}

// DeliverAt postpones delivery until at least the given time.
func DeliverAt(at time.Time) PublishOption { return func(o *publishOptions) { o.deliverAt = at } }

// TTL sets the message's time to live, measured from when it becomes due. Zero means that it never
// expires. With a negative TTL, such as time.Until of a past time, it expires immediately.
func TTL(ttl time.Duration) PublishOption {
	if ttl < 0 {
		ttl = time.Millisecond // The shortest TTL, because the broker treats 0 as no limit.
	}
	return func(o *publishOptions) { o.ttl = &ttl }
}

// ID sets the message's ID. By default, the broker generates a ULID.
func ID(id MessageID) PublishOption { return func(o *publishOptions) { o.id = &id } }

// Durability describes how safely a message was stored when the broker confirmed it.
type Durability int32

const (
	// DurabilityFsync means that the message is synced to disk and survives a power loss.
	DurabilityFsync Durability = 1
	// DurabilityInterval means that the message survives a broker crash, and will be synced to disk
	// within the broker's sync interval.
	DurabilityInterval Durability = 2
	// DurabilityNone means that the message survives a broker crash, but syncing it to disk is left
	// to the operating system.
	DurabilityNone Durability = 3
	// DurabilityQuorum means that the message is synced to disk on a majority of the cluster's
	// nodes.
	DurabilityQuorum Durability = 4
)

// Published is the broker's receipt for one message.
type Published struct {
	// ID is the message's ID. For a duplicate, it is the ID of the original.
	ID MessageID
	// Seq is the message's sequence number. It is not valid if Delayed is true.
	Seq uint64
	// Delayed is true if the message is not due yet, and so has no sequence number.
	Delayed bool
	// SchemaVersion is the contract version under which the message was accepted, or 0 if there was
	// no contract.
	SchemaVersion uint32
	// Duplicate is true if nothing was stored, because the broker already had the idempotency key,
	// unique key, fan-in set or part.
	Duplicate bool
	// ContractUnknown is true if the broker does not know the contract that this code was generated
	// from, and validated against the active version instead, if the queue has one.
	ContractUnknown bool
	// Durability describes how safely the message is stored.
	Durability Durability
	// DeadLettered holds the contract violation if the message was invalid and the queue
	// dead-lettered it instead of refusing it. Otherwise it is nil.
	DeadLettered error
	// Replaced is true if the message replaced a delayed message with the same [DelayKey].
	Replaced bool
	// Late is true if the message is a part that was stored after its follow-up message stopped
	// waiting.
	Late bool
}

// Fields of PublishItem.
const (
	itemPayload protowire.Number = iota + 1
	itemHeaders
	itemOrderingKey
	itemIdempotencyKey
	itemDelay
	itemDeliverAt
	itemTTL
	itemID
	itemLane
	itemPriority
	itemDelayKey
	_ // the attachment
	itemMaxDelay
	itemUniqueKey
	itemParts
	itemPart
)

// appendItem appends a PublishItem. Publishing is the hot path, so it does not go through codec.go.
func appendItem(buf, payload []byte, o *publishOptions) []byte {
	if len(payload) > 0 {
		buf = appendBytes(buf, itemPayload, payload)
	}
	for _, header := range o.headers {
		entry := appendString(nil, 1, header.Name)
		buf = appendBytes(buf, itemHeaders, appendString(entry, 2, header.Value))
	}
	buf = appendString(buf, itemOrderingKey, o.orderingKey)
	buf = appendString(buf, itemIdempotencyKey, keyText(o.idempotencyKey))
	if o.delay != nil {
		buf = appendVarint(buf, itemDelay, milliseconds(*o.delay))
	}
	if !o.deliverAt.IsZero() {
		buf = appendVarint(buf, itemDeliverAt, epochMilliseconds(o.deliverAt))
	}
	if o.ttl != nil {
		buf = appendVarint(buf, itemTTL, milliseconds(*o.ttl))
	}
	if o.id != nil {
		buf = appendBytes(buf, itemID, o.id[:])
	}
	buf = appendString(buf, itemLane, o.lane)
	if o.priority != nil {
		buf = appendVarint(buf, itemPriority, uint64(*o.priority))
	}
	buf = appendString(buf, itemDelayKey, o.delayKey)
	if o.maxDelay != nil {
		buf = appendVarint(buf, itemMaxDelay, milliseconds(*o.maxDelay))
	}
	return appendParts(appendString(buf, itemUniqueKey, o.uniqueKey), o)
}

// keyText returns key unchanged if it is UTF-8, and hex-encoded otherwise, so that distinct binary
// keys stay distinct.
func keyText(key string) string {
	if utf8.ValidString(key) {
		return key
	}
	return hex.EncodeToString([]byte(key))
}

func appendString(buf []byte, number protowire.Number, value string) []byte {
	if value == "" {
		return buf
	}
	return protowire.AppendString(protowire.AppendTag(buf, number, protowire.BytesType), value)
}

func appendBytes(buf []byte, number protowire.Number, value []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(buf, number, protowire.BytesType), value)
}

func appendVarint(buf []byte, number protowire.Number, value uint64) []byte {
	return protowire.AppendVarint(protowire.AppendTag(buf, number, protowire.VarintType), value)
}

func epochMilliseconds(t time.Time) uint64 { return uint64(max(t.UnixMilli(), 0)) }

func (r *wirePublishResult) published(ack *wirePublishAck) (Published, error) {
	if r.Error != nil && !r.DeadLettered {
		return Published{}, r.Error.fromWire()
	}
	p := Published{
		Delayed: r.Seq == nil, SchemaVersion: r.SchemaVersion, Duplicate: r.Duplicate && !r.Resent, Replaced: r.Replaced, Late: r.Late,
		ContractUnknown: ack.ContractUnknown, Durability: Durability(ack.Durability), DeadLettered: r.Error.fromWire(),
	}
	copy(p.ID[:], r.ID)
	if r.Seq != nil {
		p.Seq = *r.Seq
	}
	return p, nil
}
