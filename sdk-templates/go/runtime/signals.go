// Graceful shutdown on signals.

package qwerq

import (
	"context"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"
)

// A SIGTERM within this time of the first signal is ignored. timeout(1) and some shells send it
// twice, and process managers send it after Ctrl-C.
const sameSignal = time.Second

// StopOnSignal returns a context that is cancelled on SIGTERM or Ctrl-C. Pass it to [Worker.Run],
// Handle, Consume or Serve for a graceful shutdown. A second signal exits the program immediately.
// The returned function cancels the context and restores the default signal handling.
func StopOnSignal(parent context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(parent)
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	done := make(chan struct{})
	go stopAt(signals, done, time.Now, cancel, os.Exit)
	return ctx, sync.OnceFunc(func() {
		signal.Stop(signals)
		cancel()
		close(done)
	})
}

func stopAt(signals <-chan os.Signal, done <-chan struct{}, now func() time.Time, stop func(), exit func(int)) {
	var first time.Time
	for {
		select {
		case got := <-signals:
			at := now()
			switch {
			case first.IsZero():
				first = at
				stop()
			case got == syscall.SIGTERM && at.Sub(first) < sameSignal:
			case got == syscall.SIGTERM:
				exit(128 + 15)
			default:
				exit(128 + 2)
			}
		case <-done:
			return
		}
	}
}
