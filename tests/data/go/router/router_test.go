package shop

import (
	"context"
	"errors"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"example.com/shop/queues"
	photosv1 "example.com/shop/queues/photos/v1"
	"example.com/shop/queues/qwerq"
	"example.com/shop/queues/qwerq/qwerqtest"
)

// studio rejects photos without an ID, and any job beyond two at once.
type studio struct{ running atomic.Int32 }

func (s *studio) Erase(_ context.Context, job *qwerq.Message[*photosv1.Photo]) error {
	defer s.running.Add(-1)
	if s.running.Add(1) > 2 || job.Body.Id == "" {
		return qwerq.Reject(nil)
	}
	time.Sleep(2 * time.Millisecond)
	return nil
}

func (s *studio) Resize(ctx context.Context, job *qwerq.Message[*photosv1.Photo]) (*photosv1.Thumbnail, error) {
	return &photosv1.Thumbnail{Url: "/small/" + job.Body.Id}, s.Erase(ctx, job)
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func dial(t *testing.T, address string, options ...qwerq.DialOption) *queues.Queues {
	q := must(queues.Dial(t.Context(), address, options...))
	t.Cleanup(func() { q.Close(context.Background()) })
	return q
}

func TestARouterIsPausedCountedAndRun(t *testing.T) {
	ctx, photos := t.Context(), dial(t, string(must(os.ReadFile("address")))).Photos
	if err := photos.Pause(ctx); err != nil {
		t.Fatal(err)
	}
	var worker qwerq.Worker
	photos.Implement(&worker, &studio{}, qwerq.Concurrency(2))
	go worker.Run(ctx)

	batch := []*photosv1.Photo{{Id: "cat"}, {}, {Id: "dog"}, {Id: "owl"}}
	id := must(photos.Resize.PublishAll(ctx, batch))[0].ID
	must(photos.Erase.PublishAll(ctx, batch[:3]))
	if counts := must(photos.Counts(ctx)); counts.Ready != 7 || !counts.Paused || counts.Jobs["photos.erase"].Ready != 3 {
		t.Errorf("%+v", counts)
	}

	if err := photos.Resume(ctx); err != nil {
		t.Fatal(err)
	}
	if url := must(photos.Resize.Wait(ctx, id, time.Minute)).Url; url != "/small/cat" {
		t.Error(url)
	}
	finished := qwerq.QueueCounts{Dead: 2}
	for must(photos.Erase.Counts(ctx)) != finished || must(photos.Resize.Counts(ctx)) != finished {
		time.Sleep(10 * time.Millisecond)
	}
	if counts := must(photos.Counts(ctx)); counts.QueueCounts != finished {
		t.Errorf("the shared dead letter queue must count once: %+v", counts)
	}
}

func TestTheTestBrokerRunsARouter(t *testing.T) {
	broker := qwerqtest.NewBroker(t)
	ctx, photos := t.Context(), dial(t, broker.Address()).Photos
	broker.Forward(photos.Queues()...)
	var worker qwerq.Worker
	photos.Implement(&worker, &studio{})
	go worker.Run(ctx)

	id := must(photos.Resize.Publish(ctx, &photosv1.Photo{Id: "cat"})).ID
	if url := must(photos.Resize.Wait(ctx, id, time.Minute)).Url; url != "/small/cat" {
		t.Error(url)
	}
	if handled := broker.Deliver(photos.Erase.Name(), qwerqtest.Message{}); handled.Settlement != qwerqtest.Rejected {
		t.Errorf("%+v", handled)
	}
}

func TestOptionsForAnotherRoutersJobAreRefused(t *testing.T) {
	q := dial(t, qwerqtest.NewBroker(t).Address())
	var worker qwerq.Worker
	q.Photos.Implement(&worker, &studio{}, qwerq.ForJob(q.Keywords.PauseJob, qwerq.Concurrency(1)))
	if err := worker.Run(t.Context()); !errors.Is(err, qwerq.ErrInvalidArgument) {
		t.Error(err)
	}
}
