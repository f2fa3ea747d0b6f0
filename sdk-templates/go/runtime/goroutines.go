// A pool of handler goroutines that grows on demand, up to a limit.

package qwerq

import (
	"errors"
	"sync"
)

type goroutines struct {
	take func() ([]*Delivery, error)
	// Runs the handler, and reports whether the goroutine still owns its slot. leave passes the
	// slot to a new goroutine; title identifies this one in a stack dump.
	work func(deliveries []*Delivery, leave func(), title string) bool

	all sync.WaitGroup
	mu  sync.Mutex
	// Number of goroutines that may still be started.
	left uint32
	// Number of idle goroutines.
	waiting uint32
	ended   error
}

// run runs the pool until take has failed in every goroutine. It prefers to return an error other
// than ErrEnded.
func (g *goroutines) run(most uint32) error {
	g.left, g.ended = most, ErrEnded
	g.mu.Lock()
	g.begin()
	g.mu.Unlock()
	g.all.Wait()
	return g.ended
}

// begin starts a goroutine. The caller must hold the lock.
func (g *goroutines) begin() {
	g.left--
	g.waiting++
	g.all.Add(1)
	go func() {
		leave, title := sync.OnceFunc(g.replace), goroutineTitle()
		atWork := false
		defer func() {
			if atWork {
				leave()
			} else {
				g.all.Done()
			}
		}()
		for {
			deliveries, err := g.take()
			if !g.goOn(err) {
				return
			}
			atWork = true
			if !g.work(deliveries, leave, title) {
				return
			}
			atWork = false
			g.mu.Lock()
			g.waiting++
			g.mu.Unlock()
		}
	}()
}

// replace replaces a goroutine that was abandoned or called runtime.Goexit, as t.FailNow does.
func (g *goroutines) replace() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.left++
	g.begin()
	g.all.Done()
}

// goOn records the result of take and reports whether to continue. It starts another goroutine if
// none is idle.
func (g *goroutines) goOn(err error) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.waiting--
	if err != nil {
		if errors.Is(g.ended, ErrEnded) {
			g.ended = err
		}
		return false
	}
	if g.waiting == 0 && g.left > 0 {
		g.begin()
	}
	return true
}
