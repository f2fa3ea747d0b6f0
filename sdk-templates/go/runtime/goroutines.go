// Goroutines that take messages and work on them: as many as there are messages, up to a limit.

package qwerq

import (
	"errors"
	"sync"
)

type goroutines struct {
	take func() ([]*Delivery, error)
	// Reports whether the goroutine still has its place. leave gives the place to a new goroutine; title finds its stack.
	work func(deliveries []*Delivery, leave func(), title string) bool

	all sync.WaitGroup
	mu  sync.Mutex
	// How many may still be begun.
	left uint32
	// How many wait for messages.
	waiting uint32
	ended   error
}

// run begins at most so many, and returns when taking has failed in all of them: with an error that is not ErrEnded, if there was one.
func (g *goroutines) run(most uint32) error {
	g.left, g.ended = most, ErrEnded
	g.mu.Lock()
	g.begin()
	g.mu.Unlock()
	g.all.Wait()
	return g.ended
}

// begin adds one. Under the lock.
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

// replace begins another one for one whose work is abandoned, or has ended it by runtime.Goexit, which t.FailNow of a test calls.
func (g *goroutines) replace() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.left++
	g.begin()
	g.all.Done()
}

// goOn is told how taking has ended. When nobody is left that waits for messages, another one begins to.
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
