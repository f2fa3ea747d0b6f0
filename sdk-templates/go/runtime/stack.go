// Stack traces for dead letters. Most Go errors carry no stack, so the best known location is used.
// Each frame has two lines, function and file, and the innermost comes first.

package qwerq

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"reflect"
	"runtime"
	"strings"
	"sync"
	"time"
)

const (
	// The broker's limit on a stack trace.
	stackBytesMax = 4096
	// More frames would not fit in stackBytesMax.
	framesMax = 64
	// A goroutine dump pauses the program, so it is skipped above this many goroutines.
	dumpGoroutinesMax = 1000
	dumpBytesMax      = 2 << 20
)

// ownFolder is this package's directory, as it appears in stack traces.
var ownFolder = func() string {
	_, file, _, _ := runtime.Caller(0)
	return path.Dir(file)
}()

// stackOfFailure returns the stack of the panic, the error, or the Reject or RetryAfter call. It
// falls back to the handler's definition.
func stackOfFailure(err error, handler string) string {
	var crash *panicked
	if errors.As(err, &crash) {
		return cmp.Or(userFrames(crash.stack), handler)
	}
	if own := detailsOf(err); strings.Contains(own, ".go:") {
		return cmp.Or(userFrames(own), cutText(own, stackBytesMax))
	}
	var rejected *rejection
	var later *delayed
	switch {
	case errors.As(err, &rejected):
		return rejected.at.stack()
	case errors.As(err, &later):
		return later.at.stack()
	default:
		return handler
	}
}

// detailsOf formats err with %+v if it implements fmt.Formatter. Packages such as pkg/errors print
// a stack that way.
func detailsOf(err error) string {
	var detailed fmt.Formatter
	if !errors.As(err, &detailed) {
		return ""
	}
	return fmt.Sprintf("%+v", detailed)
}

// callers is an unformatted stack trace.
type callers []uintptr

func here() callers {
	counters := make(callers, framesMax)
	return counters[:runtime.Callers(2, counters)]
}

func (c callers) stack() string {
	var text strings.Builder
	for frames, more := runtime.CallersFrames(c), len(c) > 0; more; {
		var frame runtime.Frame
		frame, more = frames.Next()
		fmt.Fprintf(&text, "%s\n\t%s:%d\n", frame.Function, frame.File, frame.Line)
	}
	return userFrames(text.String())
}

// userFrames returns the application's frames from a stack trace, without arguments, up to
// stackBytesMax.
func userFrames(printed string) string {
	var stack strings.Builder
	function := ""
	for line := range strings.SplitSeq(printed, "\n") {
		place, isIndented := strings.CutPrefix(line, "\t")
		if !isIndented || !strings.Contains(place, ".go:") {
			function = line
			continue
		}
		if arguments := strings.LastIndexByte(function, '('); arguments >= 0 && strings.HasSuffix(function, ")") {
			function = function[:arguments]
		}
		place, _, _ = strings.Cut(place, " +0x")
		isGos := function == "panic" || strings.HasPrefix(function, "runtime.") || strings.HasPrefix(function, "runtime/")
		if isGos || path.Dir(place) == ownFolder && !strings.Contains(place, "_test.go:") {
			continue
		}
		frame := textOf(function + "\n\t" + place + "\n")
		if stack.Len()+len(frame) > stackBytesMax {
			break
		}
		stack.WriteString(frame)
	}
	return strings.TrimSuffix(stack.String(), "\n")
}

// definedAs records a handler's name and source location. The first use wins, because later ones
// describe wrappers.
func definedAs(handler any) ConsumeOption {
	place := ""
	if function := runtime.FuncForPC(reflect.ValueOf(handler).Pointer()); function != nil {
		// A method value is a function that the compiler has made, and has no file.
		place = strings.TrimSuffix(function.Name(), "-fm")
		if file, line := function.FileLine(function.Entry()); strings.HasSuffix(file, ".go") {
			place += fmt.Sprintf("\n\t%s:%d", file, line)
		}
	}
	return func(o *consumeOptions) { o.handlerPlace = cmp.Or(o.handlerPlace, cutText(place, stackBytesMax)) }
}

// goroutineTitle returns the calling goroutine's prefix in a stack dump, such as "goroutine 12 ".
func goroutineTitle() string {
	var start [64]byte
	words := strings.SplitAfterN(string(start[:runtime.Stack(start[:], false)]), " ", 3)
	return strings.Join(words[:min(len(words), 2)], "")
}

// dump caches the stacks of all goroutines, because Go cannot return the stack of just one other
// goroutine.
type dump struct {
	mu      sync.Mutex
	text    string
	takenAt time.Time
}

// stackOf returns a goroutine's stack from a dump no older than age, or "" if it is unavailable.
func (d *dump) stackOf(title string, age time.Duration) string {
	d.mu.Lock()
	defer d.mu.Unlock()
	if time.Since(d.takenAt) > age {
		if runtime.NumGoroutine() > dumpGoroutinesMax {
			return ""
		}
		all := make([]byte, dumpBytesMax)
		d.text, d.takenAt = string(all[:runtime.Stack(all, true)]), time.Now()
	}
	for stack := range strings.SplitSeq(d.text, "\n\n") {
		if strings.HasPrefix(stack, title) {
			return userFrames(stack)
		}
	}
	return ""
}
