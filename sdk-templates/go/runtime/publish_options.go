// What a publisher can say about a message beside its payload, and what it gets back.

package qwerq

import (
	"cmp"
	"crypto/rand"
	"encoding/base32"
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
)

// PublishOption says something about a message beside its payload.
type PublishOption func(*publishOptions)

type publishOptions struct {
	headers        Headers
	orderingKey    string
	idempotencyKey string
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
	requireSuccess bool
	part           *Part
	each           func(place int) []PublishOption
}

// check refuses what no broker takes, and what would not arrive as it is.
func (o *publishOptions) check() error {
	if o.priority != nil && (*o.priority < 0 || *o.priority > priorityMax) {
		advice := fmt.Sprintf("use a whole number from 0 to %d, where %[1]d goes first", priorityMax)
		return Fail(ErrInvalidArgument, fmt.Sprintf("the priority is %d; %s", *o.priority, advice))
	}
	return cmp.Or(
		o.headers.check(), checkLength("lane", o.lane, laneBytesMax), checkLength("delay key", o.delayKey, delayKeyBytesMax),
		checkDuration("longest delay", o.maxDelay), checkLength("unique key", o.uniqueKey, keyBytesMax), o.checkParts(),
	)
}

// checkDuration refuses a negative duration; nil is one that is not set.
func checkDuration(what string, d *time.Duration) error {
	if d != nil && *d < 0 {
		return Fail(ErrInvalidArgument, fmt.Sprintf("the %s is %v; give one that is not negative", what, *d))
	}
	return nil
}

// Header is one of a message's headers.
type Header struct {
	// Name is unique within the message; names that start with qwerq- are the broker's.
	Name string
	// Value is any text in UTF-8. A publish with other bytes fails.
	Value string
}

// Headers are a message's headers, in order: at most 64, 32 KiB together.
type Headers []Header

// Get gives the value of the header of that name.
func (h Headers) Get(name string) (string, bool) {
	for _, header := range h {
		if header.Name == name {
			return header.Value, true
		}
	}
	return "", false
}

// AddHeader adds a header.
func AddHeader(name, value string) PublishOption {
	return func(o *publishOptions) {
		o.headers = append(o.headers[:len(o.headers):len(o.headers)], Header{name, value})
	}
}

// OrderingKey: messages of one key are delivered one at a time and in order, within a group. A key that is not UTF-8 is hex-encoded.
func OrderingKey(key string) PublishOption {
	return func(o *publishOptions) { o.orderingKey = keyText(key) }
}

// IdempotencyKey: a second publish with the same key within the queue's dedup window stores nothing. It also makes the publish safe
// to repeat, so that the client does so by itself after a lost connection. For a batch the first message gets the key, the others key#1,
// key#2 and so on. A key that is no UTF-8, such as a hash, is the same key as its hexadecimal digits.
func IdempotencyKey(key string) PublishOption {
	return func(o *publishOptions) { o.idempotencyKey = key }
}

// Each gives every message of a batch options of its own, by its place from 0. They come after the options for the whole batch.
func Each(options func(place int) []PublishOption) PublishOption {
	return func(o *publishOptions) { o.each = options }
}

// optionsOf is what the options for a whole batch are for the message at that place. Its messages would share an idempotency key, and all but
// the first would count as duplicates: so the others add their place to it.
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

// checkBatchKey refuses a key that would be too long for the last message of a batch, before anything is sent.
func checkBatchKey(batch []PublishOption, count int) error {
	var o publishOptions
	for _, option := range batch {
		option(&o)
	}
	longest := len(o.idempotencyKey) + len("#") + len(strconv.Itoa(count-1))
	if o.idempotencyKey == "" || count < 2 || longest <= keyBytesMax {
		return nil
	}
	return Fail(ErrInvalidArgument, fmt.Sprintf(
		"the idempotency key of a batch gets the place of each message behind it: that makes %d bytes, at most %d are allowed", longest, keyBytesMax))
}

// keyBytesMax is how long an idempotency key or a unique key may be.
const keyBytesMax = 1024

// Delay: deliver no sooner than so long from now. With a negative delay, such as time.Until of a past time, the message is due at once.
func Delay(delay time.Duration) PublishOption {
	return func(o *publishOptions) { o.delay = &delay }
}

// DeliverAt: deliver no sooner than then.
func DeliverAt(at time.Time) PublishOption { return func(o *publishOptions) { o.deliverAt = at } }

// TTL: expire so long after falling due; 0: never. With a negative TTL, such as time.Until of a past time, the message expires at once.
func TTL(ttl time.Duration) PublishOption {
	if ttl < 0 {
		ttl = time.Millisecond // The shortest TTL, because the broker treats 0 as no limit.
	}
	return func(o *publishOptions) { o.ttl = &ttl }
}

// ID sets the publisher's own id; without one the broker makes a ULID.
func ID(id MessageID) PublishOption { return func(o *publishOptions) { o.id = &id } }

// MessageID is a message's id: 16 bytes, a ULID when the broker made it.
type MessageID [16]byte

// NewMessageID makes a random id.
func NewMessageID() (id MessageID) {
	rand.Read(id[:])
	return id
}

var crockford = base32.NewEncoding("0123456789ABCDEFGHJKMNPQRSTVWXYZ").WithPadding(base32.NoPadding)

// String is the id as a ULID: 26 letters and digits.
func (id MessageID) String() string {
	// 128 bits in 26 digits of 5 bits leave 2 bits at the front.
	var padded [20]byte
	copy(padded[4:], id[:])
	return crockford.EncodeToString(padded[:])[6:]
}

// ParseMessageID reads what String or Hex has written, such as an id that another process has passed on.
func ParseMessageID(text string) (id MessageID, err error) {
	if raw, err := hex.DecodeString(text); err == nil && len(raw) == len(id) {
		return MessageID(raw), nil
	}
	// The decoder skips line ends, so the id must give the text again.
	if padded, err := crockford.DecodeString("000000" + strings.ToUpper(text)); err == nil && len(padded) == 20 {
		if id := MessageID(padded[4:]); strings.EqualFold(id.String(), text) {
			return id, nil
		}
	}
	return id, Fail(ErrInvalidArgument, "a message id is a ULID of 26 letters and digits, or 32 hexadecimal digits")
}

// Hex is the id in hexadecimal.
func (id MessageID) Hex() string { return hex.EncodeToString(id[:]) }

// Durability says what "accepted" means.
type Durability int32

const (
	// DurabilityFsync: written and synced; survives a power loss.
	DurabilityFsync Durability = 1
	// DurabilityInterval: written, synced within the broker's interval; survives a killed process.
	DurabilityInterval Durability = 2
	// DurabilityNone: written, synced when the kernel likes; survives a killed process.
	DurabilityNone Durability = 3
	// DurabilityQuorum: synced on a majority of the cluster's nodes.
	DurabilityQuorum Durability = 4
)

// Published is the broker's receipt for one message.
type Published struct {
	// ID is the message's id; for a duplicate, the first one's.
	ID MessageID
	// Seq is its position in the queue; meaningless while Delayed.
	Seq uint64
	// Delayed: it gets its position when it falls due.
	Delayed bool
	// SchemaVersion is the contract version that accepted it; 0 on a queue without one.
	SchemaVersion uint32
	// Duplicate: the idempotency key, the unique key, the set or the part was known, and nothing was stored.
	Duplicate bool
	// ContractUnknown: the broker does not know the contract that this publisher was generated from; the active version judged instead.
	ContractUnknown bool
	// Durability is what the acknowledgement promises.
	Durability Durability
	// DeadLettered is set when the message breaks the contract and the queue sends such ones to its dead letter queue: the violation.
	DeadLettered error
	// Replaced: the message has replaced a delayed one with the same DelayKey.
	Replaced bool
	// Late: the message is stored, but it is a part that nothing waits for any more.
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

// keyText returns key unchanged if it is UTF-8, and hex-encoded otherwise, so that distinct binary keys stay distinct.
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
		Delayed: r.Seq == nil, SchemaVersion: r.SchemaVersion, Duplicate: r.Duplicate, Replaced: r.Replaced, Late: r.Late,
		ContractUnknown: ack.ContractUnknown, Durability: Durability(ack.Durability), DeadLettered: r.Error.fromWire(),
	}
	copy(p.ID[:], r.ID)
	if r.Seq != nil {
		p.Seq = *r.Seq
	}
	return p, nil
}
