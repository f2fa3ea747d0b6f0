// The client's problem log, which aggregates repeated lines. Untrusted text appears only in
// attribute values, which slog quotes. Per-message logging is in log_hooks.go.

package qwerq

import (
	"cmp"
	"context"
	"log/slog"
	"strings"
	"sync"
	"time"
	"unicode"
)

const (
	// Interval over which repeats are aggregated.
	foldFor = 10 * time.Second
	// Maximum number of distinct lines tracked. Further lines are aggregated by event only.
	foldedMax = 256
)

// line is a log record. Only event is required.
type line struct {
	event   string // a constant
	queue   string
	handler string // the name of a dead letter handler
	id      MessageID
	attempt uint32
	why     string
	stack   string
	isError bool // else it is a warning
	unique  bool // do not aggregate across messages
	once    bool // log each distinct text only once
}

// logWarning logs a warning from the broker, unless it is empty. The caller must not hold c.mu.
func (c *Client) logWarning(queue, text string) {
	if text != "" {
		c.log.report(brokerWarning(queue, text))
	}
}

// brokerWarning returns the line for a warning that the broker has sent.
func brokerWarning(queue, text string) line {
	return line{event: "a warning from the broker", queue: queue, why: text, once: true}
}

// key is the same for lines that differ only in their messages and numbers.
func (l line) key() line {
	key := line{event: l.event, queue: l.queue, handler: l.handler}
	key.why = strings.Map(func(r rune) rune {
		if unicode.IsDigit(r) {
			return -1
		}
		return r
	}, l.why)
	if l.unique {
		key.id = l.id
	}
	return key
}

type folded struct {
	line    line
	repeats int
	timer   *time.Timer
}

// logger is a client's log. The application's slog handler may use the client, so code that holds
// Client.mu must log from a new goroutine.
type logger struct {
	to *slog.Logger // nil: the default logger

	mu     sync.Mutex
	folded map[line]*folded
	logged map[line]bool // at most foldedMax lines with once; further ones are aggregated
}

func newLogger(to *slog.Logger) *logger {
	return &logger{to: to, folded: map[line]*folded{}, logged: map[line]bool{}}
}

// report logs a line immediately the first time, and later logs the number of repeats.
func (g *logger) report(l line) {
	l.why = reasonOf(l.why)
	if l.once && g.reportOnce(l) {
		return
	}
	key, repeated := l.key(), l
	repeated.stack = ""
	g.mu.Lock()
	if g.folded[key] == nil && len(g.folded) >= foldedMax {
		key = line{event: l.event, isError: l.isError}
		repeated = key
	}
	known := g.folded[key]
	if known != nil {
		known.repeats++
	} else {
		g.folded[key] = &folded{line: repeated, timer: time.AfterFunc(foldFor, func() { g.count(key) })}
	}
	g.mu.Unlock()
	if known == nil {
		g.write(l, 0)
	}
}

// reportOnce logs a line unless it was logged before. It returns false if it cannot track the line.
func (g *logger) reportOnce(l line) bool {
	g.mu.Lock()
	known := g.logged[l]
	isFirst := !known && len(g.logged) < foldedMax
	if isFirst {
		g.logged[l] = true
	}
	g.mu.Unlock()
	if isFirst {
		g.write(l, 0)
	}
	return known || isFirst
}

func (g *logger) count(key line) {
	g.mu.Lock()
	f := g.folded[key]
	if f == nil || f.repeats == 0 {
		delete(g.folded, key)
		g.mu.Unlock()
		return
	}
	repeats := f.repeats
	f.repeats = 0
	f.timer.Reset(foldFor)
	g.mu.Unlock()
	g.write(f.line, repeats)
}

// flush logs the pending repeat counts.
func (g *logger) flush() {
	g.mu.Lock()
	open := g.folded
	g.folded = map[line]*folded{}
	g.mu.Unlock()
	for _, f := range open {
		if f.timer.Stop(); f.repeats > 0 {
			g.write(f.line, f.repeats)
		}
	}
}

func (g *logger) write(l line, repeats int) {
	var facts []slog.Attr
	add := func(isSet bool, fact slog.Attr) {
		if isSet {
			facts = append(facts, fact)
		}
	}
	add(l.queue != "", slog.String("queue", l.queue))
	add(l.handler != "", slog.String("handler", l.handler))
	add(l.id != MessageID{}, slog.String("id", l.id.String()))
	add(l.attempt != 0, slog.Uint64("attempt", uint64(l.attempt)))
	add(l.why != "", slog.String("error", l.why))
	add(l.stack != "", slog.String("stack", l.stack))
	add(repeats != 0, slog.Int("repeats", repeats))
	level := slog.LevelWarn
	if l.isError {
		level = slog.LevelError
	}
	cmp.Or(g.to, slog.Default()).LogAttrs(context.Background(), level, "qwerq: "+l.event, facts...)
}
