// What a client says about things that go wrong. Repeats are folded. Text from outside is always the value of an attribute, which slog quotes.
// The hooks that write a line for every message are in log_hooks.go.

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
	// Repeats of a line are counted for so long.
	foldFor = 10 * time.Second
	// Different lines that are counted at once. Further ones are folded by their event alone.
	foldedMax = 256
)

// line is one thing that went wrong. Only the event must be set.
type line struct {
	event   string // a constant
	queue   string
	id      MessageID
	attempt uint32
	why     string
	stack   string
	isError bool // else it is a warning
	unique  bool // it is no repeat of a line about another message
}

// key is the same for lines that differ only in their messages and numbers.
func (l line) key() line {
	key := line{event: l.event, queue: l.queue}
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

// logger is the log of one client. The program's slog handler may use the client, so whoever holds the client's lock logs in a new goroutine.
type logger struct {
	to *slog.Logger // nil: the default logger

	mu     sync.Mutex
	folded map[line]*folded
}

func newLogger(to *slog.Logger) *logger { return &logger{to: to, folded: map[line]*folded{}} }

// say writes the first of like lines at once, and later their count.
func (g *logger) say(l line) {
	l.why = reasonOf(l.why)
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

// flush writes the counts that are still open.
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
