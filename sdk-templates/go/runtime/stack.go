// Where a handler has failed, for its dead letter. Most errors of Go have no stack, so this is the best place that is known.
// A stack has two lines for each frame, the function and its file, with the innermost frame first.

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
	// The broker keeps so much of a stack.
	stackBytesMax = 4096
	// No more frames fit.
	framesMax = 64
	// A dump of all goroutines pauses the program, so a program with more of them gets none.
	dumpGoroutinesMax = 1000
	dumpBytesMax      = 2 << 20
)

// ownFolder holds the files of this package, as stacks name it.
var ownFolder = func() string {
	_, file, _, _ := runtime.Caller(0)
	return path.Dir(file)
}()

// stackOfFailure is the place of a panic, the error's own stack, or the place of the verdict. Without any of them it is the handler's place.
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

// detailsOf is what an error prints for %+v, if it has a way of its own. Packages such as pkg/errors print their stack there.
func detailsOf(err error) string {
	var detailed fmt.Formatter
	if !errors.As(err, &detailed) {
		return ""
	}
	return fmt.Sprintf("%+v", detailed)
}

// callers is a stack that is not yet text.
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

// userFrames gives the frames of a printed stack that are the program's, as many as fit, without their arguments.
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

// definedAs notes the name and the place of a handler. The first such option holds: later ones are about functions that wrap it.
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

// goroutineTitle is how a dump begins the stack of the calling goroutine: `goroutine 12 `.
func goroutineTitle() string {
	var start [64]byte
	words := strings.SplitAfterN(string(start[:runtime.Stack(start[:], false)]), " ", 3)
	return strings.Join(words[:min(len(words), 2)], "")
}

// dump has the stacks of all goroutines, because Go does not give that of one other goroutine. Handlers that hang at the same time share it.
type dump struct {
	mu      sync.Mutex
	text    string
	takenAt time.Time
}

// stackOf is where a goroutine stands, or stood at most so long ago; empty: it is not known.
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
