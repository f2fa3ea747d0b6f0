// Hooks that write a log.

package qwerq

import (
	"context"
	"log/slog"
	"time"
)

// LogHooks returns hooks that log every publish and handler call: successes at Debug level and
// failures at Warn level.
func LogHooks(log *slog.Logger) Hooks {
	record := func(ctx context.Context, success, failure string, err error, began time.Time, facts ...any) {
		level, text := slog.LevelDebug, success
		if err != nil {
			level, text = slog.LevelWarn, failure
			facts = append(facts, "error", err)
		}
		log.Log(ctx, level, text, append(facts, "duration_ms", time.Since(began).Milliseconds())...)
	}
	return Hooks{
		Publish: func(ctx context.Context, p *Publishing) func(Result) {
			began := time.Now()
			return func(result Result) {
				facts := []any{"queue", p.Queue}
				if result.Err == nil {
					facts = append(facts, "id", result.Published.ID.String())
				}
				record(ctx, "published", "publish failed", result.Err, began, facts...)
			}
		},
		Handle: func(ctx context.Context, attempt *Attempt, next func(context.Context) error) error {
			began := time.Now()
			err := next(ctx)
			facts := []any{"queue", attempt.Queue, "group", attempt.Group, "count", len(attempt.Messages)}
			if len(attempt.Messages) == 1 {
				d := attempt.Messages[0]
				facts = append(facts, "id", d.ID.String(), "seq", d.Seq, "attempt", d.Attempt)
			}
			if IsSnooze(err) {
				record(ctx, "snoozed", "", nil, began, facts...)
			} else {
				record(ctx, "handled", "not handled", err, began, facts...)
			}
			return err
		},
	}
}
