// Middleware around publishes and handlers, for tracing, logging and metrics.

package qwerq

import (
	"context"
	"slices"
)

// Hooks is middleware that runs around publishes, handlers and calls. Any function may be nil.
type Hooks struct {
	// Publish is called once for each message before it is queued for sending, and must not block.
	// It may return a callback, which receives the result before the publisher does.
	Publish func(ctx context.Context, publishing *Publishing) func(Result)
	// Handle wraps each call of a message handler, and receives the handler's context. Call next to
	// run the handler. The error that Handle returns settles the messages, so a hook can replace
	// the handler's error or skip the handler entirely. Decoding errors and snoozes are also
	// returned by next; use [IsSnooze] to tell a snooze from a failure.
	Handle func(ctx context.Context, attempt *Attempt, next func(context.Context) error) error
	// AroundCall wraps each outgoing request/reply call. Set headers before calling next.
	AroundCall func(ctx context.Context, request *Publishing, next func(context.Context) (Reply, error)) (Reply, error)
	// AroundServe wraps each call of a responder's handler. The caller receives its result.
	AroundServe func(ctx context.Context, request *Request, next func(context.Context) (Reply, error)) (Reply, error)
}

// WithHooks adds middleware to the client. The first hook is the outermost: it starts first and
// finishes last.
func WithHooks(hooks ...Hooks) DialOption {
	return func(s *settings) { s.hooks = append(s.hooks, hooks...) }
}

// Publishing is a message that is about to be published.
type Publishing struct {
	// Queue is the name of the destination queue.
	Queue string

	headers Headers
}

// SetHeader sets a header on the message, unless the publisher has set one with the same name.
func (p *Publishing) SetHeader(name, value string) {
	p.headers = slices.DeleteFunc(p.headers, func(header Header) bool { return header.Name == name })
	p.headers = append(p.headers, Header{name, value})
}

// Attempt describes the handler call that a hook wraps.
type Attempt struct {
	// Queue is the name of the queue that the messages came from.
	Queue string
	// Group is the consumer group; empty for a reader without one.
	Group string
	// Messages holds the single message or the batch being handled.
	Messages []*Delivery
}

// beforePublish runs the publish hooks. It returns the message with their headers, and a result
// callback that may be nil.
func (c *Client) beforePublish(ctx context.Context, queue string, message Outgoing) (Outgoing, func(Result)) {
	if len(c.settings.hooks) == 0 {
		return message, nil
	}
	publishing := &Publishing{Queue: queue}
	var ends []func(Result)
	for _, hooks := range c.settings.hooks {
		if hooks.Publish == nil {
			continue
		}
		if end := hooks.Publish(ctx, publishing); end != nil {
			ends = append(ends, end)
		}
	}
	if len(publishing.headers) > 0 {
		message.Options = append(message.Options[:len(message.Options):len(message.Options)], publishing.addHeaders)
	}
	if len(ends) == 0 {
		return message, nil
	}
	return message, func(result Result) {
		for _, end := range slices.Backward(ends) {
			end(result)
		}
	}
}

// addHeaders adds the hooks' headers. It must be applied after all other options.
func (p *Publishing) addHeaders(o *publishOptions) {
	for _, header := range p.headers {
		if _, ok := o.headers.Get(header.Name); !ok {
			AddHeader(header.Name, header.Value)(o)
		}
	}
}

// aroundHandler calls a function with the hooks around it.
func (r *run) aroundHandler(ctx context.Context, messages []*Delivery, handler func(context.Context, []*Delivery) error) error {
	s := r.subscription
	if !slices.ContainsFunc(s.client.settings.hooks, func(hooks Hooks) bool { return hooks.Handle != nil }) {
		return readable(handler(ctx, messages))
	}
	next := func(ctx context.Context) error {
		if err := readable(handler(ctx, messages)); err != nil {
			return err
		}
		// Hooks must see a failed submit too, so the slot stays taken meanwhile.
		return awaitSubmits(ctx, r.unconfirmedSubmits())
	}
	attempt := &Attempt{s.queue, s.Group(), messages}
	for _, hooks := range slices.Backward(s.client.settings.hooks) {
		if hooks.Handle != nil {
			inner := next
			next = func(ctx context.Context) error { return readable(hooks.Handle(ctx, attempt, inner)) }
		}
	}
	return next(ctx)
}

// aroundCall sends a call with the hooks around it.
func (c *Client) aroundCall(ctx context.Context, request *Publishing, next func(context.Context) (Reply, error)) (Reply, error) {
	for _, hooks := range slices.Backward(c.settings.hooks) {
		if hooks.AroundCall != nil {
			inner := next
			next = func(ctx context.Context) (Reply, error) { return hooks.AroundCall(ctx, request, inner) }
		}
	}
	return next(ctx)
}

// aroundServe calls a responder's handler with the hooks around it.
func (c *Client) aroundServe(ctx context.Context, request *Request, handler func(context.Context, *Request) (Reply, error)) (Reply, error) {
	if len(c.settings.hooks) == 0 {
		return handler(ctx, request)
	}
	next := func(ctx context.Context) (Reply, error) {
		reply, err := handler(ctx, request)
		return reply, readable(err)
	}
	for _, hooks := range slices.Backward(c.settings.hooks) {
		if hooks.AroundServe != nil {
			inner := next
			next = func(ctx context.Context) (Reply, error) { return hooks.AroundServe(ctx, request, inner) }
		}
	}
	return next(ctx)
}
