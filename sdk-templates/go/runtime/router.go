// Job routers: services whose RPCs are durable jobs, each on its own queue. Generated code adds the
// typed queues and the handler interface.

package qwerq

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
)

// How many of a router's queues are paused, resumed or counted at once.
const routerRequestsMax = 16

// Job is the typed queue of one job type, such as q.Photos.Resize.
type Job interface {
	// Name returns the queue's name.
	Name() string
}

// ForJob applies options to one job type of a router's Implement method, overriding those given
// for all jobs. [Concurrency] lowers the job's share of the router's limit, and [Limit] replaces
// that limit. If the job belongs to another router, [Worker.Run] fails with [ErrInvalidArgument].
// Other consumers ignore this option.
func ForJob(job Job, options ...ConsumeOption) ConsumeOption {
	queue := job.Name()
	return func(o *consumeOptions) {
		if o.perJob == nil {
			o.perJob = map[string][]ConsumeOption{}
		}
		o.perJob[queue] = append(o.perJob[queue], options...)
	}
}

// Router acts on all queues of a job router. It is safe for concurrent use.
type Router struct {
	client *Client
	queues []string
}

// NewRouter returns a router of the given jobs. It is called by generated code.
func NewRouter(client *Client, jobs ...Job) *Router {
	r := &Router{client: client}
	for _, job := range jobs {
		r.queues = append(r.queues, job.Name())
	}
	return r
}

// Queues returns the names of the router's queues.
func (r *Router) Queues() []string { return slices.Clone(r.queues) }

// Options resolves the options of an Implement call, and returns a function that yields each job's
// options. It is called by generated code.
func (r *Router) Options(options []ConsumeOption) func(Job) []ConsumeOption {
	all := newConsumeOptions(options)
	var invalid error
	for queue := range all.perJob {
		if !slices.Contains(r.queues, queue) {
			invalid = Fail(ErrInvalidArgument, fmt.Sprintf("ForJob names queue %s, which is not a job of this router", queue))
		}
	}

	limit := newSharedLimit(int(max(all.concurrency, 1)), "the router's Concurrency")
	shared := append(slices.Clone(options), func(o *consumeOptions) {
		o.invalid, o.fallbackLimit = invalid, limit
		if all.concurrency != 0 && all.requestedLimit == nil {
			o.requestedLimit, o.concurrency = limit, 0
		}
	})
	return func(job Job) []ConsumeOption { return slices.Concat(shared, all.perJob[job.Name()]) }
}

// Pause pauses each of the router's queues; see [Queue.Pause]. It is not atomic: it tries all
// queues, and returns the first error.
func (r *Router) Pause(ctx context.Context, options ...PauseOption) error {
	return r.each(func(queue string) error { return r.client.pause(ctx, queue, options) })
}

// Resume resumes each of the router's queues; see [Queue.Resume]. It tries all queues, and returns
// the first error.
func (r *Router) Resume(ctx context.Context, options ...PauseOption) error {
	return r.each(func(queue string) error { return r.client.resume(ctx, queue, options) })
}

// RouterCounts holds a router's message counts by state.
type RouterCounts struct {
	// QueueCounts holds the totals. A shared dead letter queue counts once, and Paused is true only
	// if every queue is paused.
	QueueCounts
	// Jobs holds the counts of each job type, by queue name.
	Jobs map[string]QueueCounts
}

// Counts returns the message counts of the router and each of its queues; see [Queue.Counts].
func (r *Router) Counts(ctx context.Context) (RouterCounts, error) {
	total := RouterCounts{QueueCounts{Paused: true}, map[string]QueueCounts{}}
	counted := map[string]bool{}
	var mu sync.Mutex

	err := r.each(func(queue string) error {
		counts, deadLetterQueue, err := r.client.counts(ctx, queue)
		if err != nil {
			return err
		}

		mu.Lock()
		defer mu.Unlock()
		total.Jobs[queue] = counts
		total.Ready += counts.Ready
		total.Delayed += counts.Delayed
		total.InFlight += counts.InFlight
		total.BackingOff += counts.BackingOff
		total.Paused = total.Paused && counts.Paused
		if !counted[deadLetterQueue] {
			counted[deadLetterQueue] = true
			total.Dead += counts.Dead
		}
		return nil
	})
	if err != nil {
		return RouterCounts{}, err
	}
	return total, nil
}

// each calls act concurrently for all queues, and returns the first error in queue order.
func (r *Router) each(act func(queue string) error) error {
	errs := make([]error, len(r.queues))
	slots := make(chan struct{}, routerRequestsMax)
	var running sync.WaitGroup
	for i, queue := range r.queues {
		slots <- struct{}{}
		running.Add(1)
		go func() {
			defer running.Done()
			errs[i] = act(queue)
			<-slots
		}()
	}
	running.Wait()
	return cmp.Or(errs...)
}
