// Hooks: what a program has run around its publishes and around its handlers, such as traces, logs and metrics.

package qwerq

import (
	"context"
	"slices"
)

// Hooks are functions around the work of a client. Either may be nil.
type Hooks struct {
	// Publish is called once for each message, before it is handed in. It must not wait. The function that it returns, which may be nil, is called
	// when the result is known, before the program gets it.
	Publish func(ctx context.Context, publishing *Publishing) func(Result)
	// Handle is called for each call of a function by a Worker or by Handle, with a context that lasts as long as the function's. It calls next, which
	// calls the function with the context that it is given, and returns its error. What Handle returns settles the messages: it may return another error,
	// and it may not call next at all. A payload that does not decode is an error of next. So is a snooze, which is no failure: see IsSnooze.
	Handle func(ctx context.Context, attempt *Attempt, next func(context.Context) error) error
}

// WithHooks adds hooks. The first one is the outermost: it begins first and ends last.
func WithHooks(hooks ...Hooks) DialOption {
	return func(s *settings) { s.hooks = append(s.hooks, hooks...) }
}

// Publishing is a message that is about to be published.
type Publishing struct {
	// Queue is where it goes.
	Queue string

	headers Headers
}

// SetHeader gives the message a header. One of that name that the program has given it stays.
func (p *Publishing) SetHeader(name, value string) {
	p.headers = slices.DeleteFunc(p.headers, func(header Header) bool { return header.Name == name })
	p.headers = append(p.headers, Header{name, value})
}

// Attempt is what a handler is about to work on.
type Attempt struct {
	// Queue is where the messages came from.
	Queue string
	// Group is the consumer group; empty for a reader without one.
	Group string
	// Messages has one message, or those of a batch.
	Messages []*Delivery
}

// beforePublish calls the hooks for a message. It gives the message with their headers, and what to call with the result; nil: nothing.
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

// addHeaders is the last option of a message.
func (p *Publishing) addHeaders(o *publishOptions) {
	for _, header := range p.headers {
		if _, ok := o.headers.Get(header.Name); !ok {
			AddHeader(header.Name, header.Value)(o)
		}
	}
}

// aroundHandler calls a function with the hooks around it.
func (s *Subscription) aroundHandler(ctx context.Context, messages []*Delivery, handler func(context.Context, []*Delivery) error) error {
	next := func(ctx context.Context) error { return readable(handler(ctx, messages)) }
	if len(s.client.settings.hooks) == 0 {
		return next(ctx)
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
