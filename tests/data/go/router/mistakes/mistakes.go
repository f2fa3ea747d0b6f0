// Package mistakes has router implementations that must not compile.
package mistakes

import (
	"context"

	"example.com/shop/queues"
	photosv1 "example.com/shop/queues/photos/v1"
	"example.com/shop/queues/qwerq"
)

type incomplete struct{}

func (incomplete) Erase(context.Context, *qwerq.Message[*photosv1.Photo]) error { return nil }

type withoutResult struct{ incomplete }

func (withoutResult) Resize(context.Context, *qwerq.Message[*photosv1.Photo]) error { return nil }

func implement(q *queues.Queues, worker *qwerq.Worker) {
	q.Photos.Implement(worker, incomplete{})
	q.Photos.Implement(worker, withoutResult{})
}
