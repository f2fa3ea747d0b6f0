// Typed queues and services for generated code. They encode and decode payloads, and delegate to
// Client.

package qwerq

import (
	"context"
	"encoding/hex"
	"errors"
	"iter"

	"google.golang.org/protobuf/proto"
)

// Contract describes a queue's contract at the time of code generation.
type Contract struct {
	// Queue is the queue's name.
	Queue string
	// MessageType is the full protobuf name of the message type.
	MessageType string
	// ReplyType is the full protobuf name of the reply type, or empty if the queue serves no calls.
	ReplyType string
	// Version is the contract's version, or 0 if no broker had assigned one.
	Version uint32
	// Fingerprint is the contract's content hash in hexadecimal. If it is empty, the broker
	// validates against the active version.
	Fingerprint string
	// Reads lists the fields that consumers use. Nil means all fields. See the [Reads] option.
	Reads []string
	// ResultType is the full protobuf name of the result type, or empty if handlers return no
	// results.
	ResultType string
	// Groups lists the only groups that consumers may name. Nil allows any group. It is set by
	// `strict = true`.
	Groups []string
	// HasSecrets is whether the messages have fields with `debug_redact`.
	HasSecrets bool
}

func (k *Contract) fingerprint() []byte {
	fingerprint, err := hex.DecodeString(k.Fingerprint)
	if err != nil {
		panic("qwerq: the fingerprint of queue " + k.Queue + " is not hexadecimal; run `qwer-q gen` again")
	}
	return fingerprint
}

// Queue publishes and consumes messages of type M. It is safe for concurrent use.
type Queue[M proto.Message] struct {
	client   *Client
	contract *Contract
	to       destination
	// A nil pointer of the generated message type. M itself is an interface in a SubsetQueue.
	prototype M
	// A nil pointer of the result type, or nil if the contract has none.
	result proto.Message
}

// NewQueue returns a typed handle for a contract's queue. It is called by generated code.
func NewQueue[M proto.Message](client *Client, contract *Contract) *Queue[M] {
	to := destination{contract.Queue, string(contract.fingerprint())}
	q := &Queue[M]{client: client, contract: contract, to: to}
	if contract.HasSecrets {
		secretContracts.Store(to.contract, true)
	}
	if _, ok := declaredMessages.Load(to.contract); !ok && to.contract != "" {
		declaredMessages.Store(to.contract, q.prototype)
	}
	return q
}

// Contract returns the contract that the code was generated from.
func (q *Queue[M]) Contract() Contract { return *q.contract }

// Name returns the queue's name.
func (q *Queue[M]) Name() string { return q.contract.Queue }

// Publish publishes one message and waits until it is durable. See [Client.Publish].
func (q *Queue[M]) Publish(ctx context.Context, message M, options ...PublishOption) (Published, error) {
	payload, err := encode(message)
	if err != nil {
		return Published{}, err
	}
	return q.client.publish(ctx, q.to, Outgoing{payload, options})
}

// Submit publishes a message asynchronously and returns a receipt to wait on. See [Client.Submit].
func (q *Queue[M]) Submit(ctx context.Context, message M, options ...PublishOption) (*Receipt, error) {
	payload, err := encode(message)
	if err != nil {
		return nil, err
	}
	return q.client.submit(ctx, q.to, Outgoing{payload, options}, unattended)
}

// PublishAll publishes messages and waits for all results. If some fail, the others are still
// stored, and it returns a [*BatchError] with each message's result. The options apply to all
// messages; use [Each] for per-message options, which [DelayKey], [UniqueKey] and [ID] must be.
func (q *Queue[M]) PublishAll(ctx context.Context, messages []M, options ...PublishOption) ([]Published, error) {
	keys := checkBatchKeys(options, len(messages))
	return q.client.publishAll(ctx, q.to, len(messages), func(i int) (Outgoing, error) {
		if keys != nil {
			return Outgoing{}, keys
		}
		payload, err := encode(messages[i])
		return Outgoing{payload, optionsOf(options, i)}, err
	})
}

// PublishAtomic stores either all of the messages or none. It returns [ErrMessageTooLarge] if they
// do not fit in one protocol frame.
func (q *Queue[M]) PublishAtomic(ctx context.Context, messages []M, options ...PublishOption) ([]Published, error) {
	outgoing, err := encodeAll(messages, options)
	if err != nil {
		return nil, err
	}
	return q.client.publishAtomic(ctx, q.to, outgoing)
}

// encodeAll encodes a batch, failing at the first invalid message.
func encodeAll[M proto.Message](messages []M, options []PublishOption) ([]Outgoing, error) {
	if err := checkBatchKeys(options, len(messages)); err != nil {
		return nil, err
	}
	outgoing := make([]Outgoing, len(messages))
	for i, message := range messages {
		payload, err := encode(message)
		if err != nil {
			return nil, atIndex(err, i, len(messages))
		}
		outgoing[i] = Outgoing{payload, optionsOf(options, i)}
	}
	return outgoing, nil
}

// Consume returns an iterator over the queue's decoded messages, each of which the caller must
// settle. See [Client.Consume] for how iteration ends.
//
// A message that cannot be decoded is yielded with a nil Body and a [*DecodeError]. It is still
// leased, so reject it and continue. Any other error comes with a nil message and ends the
// iteration.
func (q *Queue[M]) Consume(ctx context.Context, options ...ConsumeOption) iter.Seq2[*Message[M], error] {
	return func(yield func(*Message[M], error) bool) {
		s, err := q.Subscribe(ctx, options...)
		if err != nil {
			yield(nil, err)
			return
		}
		defer s.finish()
		for {
			m, err := s.Next(ctx)
			if errors.Is(err, ErrEnded) || !s.loop(m.delivery(), func() bool { return yield(m, err) }) || m == nil {
				return
			}
		}
	}
}

// Subscribe opens a subscription to the queue, which several goroutines can share. The caller must
// close it.
func (q *Queue[M]) Subscribe(ctx context.Context, options ...ConsumeOption) (*TypedSubscription[M], error) {
	options, read := q.declare(options)
	s, err := q.client.Subscribe(ctx, q.contract.Queue, options...)
	if err != nil {
		return nil, err
	}
	return &TypedSubscription[M]{s, q, read}, nil
}

// Handle calls handler for each message and settles the message according to the returned error.
// Messages that cannot be decoded are rejected. See [Client.Handle].
func (q *Queue[M]) Handle(ctx context.Context, handler func(context.Context, *Message[M]) error, options ...ConsumeOption) error {
	untyped, options := q.untyped(handler, options)
	return q.client.Handle(ctx, q.contract.Queue, untyped, options...)
}

// Fetch leases and decodes up to limit messages. Messages that cannot be decoded are returned too,
// with a nil Body, and the error then wraps a [*DecodeError] for each. See [Client.Fetch].
func (q *Queue[M]) Fetch(ctx context.Context, limit int, options ...ConsumeOption) ([]*Message[M], error) {
	options, read := q.declare(options)
	deliveries, err := q.client.Fetch(ctx, q.contract.Queue, limit, options...)
	if err != nil {
		return nil, err
	}
	messages := make([]*Message[M], len(deliveries))
	var broken []error
	for i, d := range deliveries {
		messages[i], err = q.typed(d, read)
		if err != nil {
			broken = append(broken, err)
		}
	}
	return messages, errors.Join(broken...)
}

func (q *Queue[M]) declared() declaredContract {
	return declareContract(q.to, q.prototype, q.result)
}

// declare adds the contract to the options and returns the fields to decode.
func (q *Queue[M]) declare(options []ConsumeOption) ([]ConsumeOption, parts) {
	all := make([]ConsumeOption, 0, len(options)+3)
	if q.contract.Reads != nil {
		all = append(all, Reads(q.contract.Reads...))
	}
	all = append(append(all, options...), withContract(q.declared()))
	all = append(all, func(o *consumeOptions) { o.declaredGroups = q.contract.Groups })
	reads := newConsumeOptions(all).reads
	if reads == nil {
		return all, nil
	}
	return all, partsOf(q.prototype.ProtoReflect().Descriptor(), reads.Fields)
}

// Message is a [Delivery] with its decoded payload. Outside a handler, the caller must settle it.
type Message[M proto.Message] struct {
	*Delivery
	// Body is the decoded payload.
	Body M
}

func (m *Message[M]) delivery() *Delivery {
	if m == nil {
		return nil
	}
	return m.Delivery
}

func (q *Queue[M]) typed(d *Delivery, read parts) (*Message[M], error) {
	body := q.prototype.ProtoReflect().New().Interface().(M)
	if err := read.unmarshal(d.Payload, body); err != nil {
		return &Message[M]{Delivery: d}, &DecodeError{Queue: d.Queue, Seq: d.Seq, MessageType: q.contract.MessageType, cause: err}
	}
	return &Message[M]{d, body}, nil
}

// TypedSubscription is an open subscription that yields messages of type M.
type TypedSubscription[M proto.Message] struct {
	*Subscription
	source *Queue[M]
	read   parts
}

// Next waits for the next message. If it cannot be decoded, Next returns it with a nil Body and a
// [*DecodeError]. See [Subscription.Next] for other errors.
func (s *TypedSubscription[M]) Next(ctx context.Context) (*Message[M], error) {
	d, err := s.Subscription.Next(ctx)
	if err != nil {
		return nil, err
	}
	return s.source.typed(d, s.read)
}

// Service is a request/reply queue with requests of type Req and replies of type Rep.
type Service[Req, Rep proto.Message] struct {
	client   *Client
	contract *Contract
	to       destination
}

// NewService returns a typed handle for a request/reply queue. It is called by generated code.
func NewService[Req, Rep proto.Message](client *Client, contract *Contract) *Service[Req, Rep] {
	return &Service[Req, Rep]{client, contract, destination{contract.Queue, string(contract.fingerprint())}}
}

// Contract returns the contract that the code was generated from.
func (s *Service[Req, Rep]) Contract() Contract { return *s.contract }

// Name returns the queue's name.
func (s *Service[Req, Rep]) Name() string { return s.contract.Queue }

// Call sends a request and waits for the reply. If ctx has no deadline, it times out after 30
// seconds. See [Client.Call] for the errors.
func (s *Service[Req, Rep]) Call(ctx context.Context, request Req, options ...PublishOption) (Rep, error) {
	var none Rep
	payload, err := encode(request)
	if err != nil {
		return none, err
	}
	reply, err := s.client.call(ctx, s.to, payload, options)
	if err != nil {
		return none, err
	}
	body, err := decode[Rep](reply.Payload)
	if err != nil {
		return none, &DecodeError{Queue: s.contract.Queue, MessageType: s.contract.ReplyType, cause: err}
	}
	return body, nil
}

// Serve answers calls until ctx is done. Requests that cannot be decoded fail with
// [ErrSchemaViolation] without reaching the handler. See [Client.Serve].
func (s *Service[Req, Rep]) Serve(ctx context.Context, handler func(context.Context, Req) (Rep, error), options ...ConsumeOption) error {
	untyped, options := s.untyped(handler, options)
	return s.client.Serve(ctx, s.contract.Queue, untyped, options...)
}

func (s *Service[Req, Rep]) untyped(
	handler func(context.Context, Req) (Rep, error), options []ConsumeOption,
) (func(context.Context, *Request) (Reply, error), []ConsumeOption) {
	untyped := func(ctx context.Context, request *Request) (Reply, error) {
		body, err := decode[Req](request.Payload)
		if err != nil {
			broken := &DecodeError{Queue: s.contract.Queue, MessageType: s.contract.MessageType, cause: err}
			return Reply{}, Fail(ErrSchemaViolation, broken.Error())
		}
		reply, err := handler(ctx, body)
		if err != nil {
			return Reply{}, err
		}
		payload, err := encode(reply)
		return Reply{Payload: payload}, err
	}
	var request Req
	var reply Rep
	return untyped, append(options[:len(options):len(options)], withContract(declareContract(s.to, request, reply)))
}

func decode[M proto.Message](payload []byte) (M, error) {
	var none M
	// A nil pointer of a generated type knows its type.
	message := none.ProtoReflect().New().Interface().(M)
	if err := proto.Unmarshal(payload, message); err != nil {
		return none, err
	}
	return message, nil
}
