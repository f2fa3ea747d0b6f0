package main

import (
	"cmp"
	"context"
	"fmt"
	"time"

	shopv1 "example.com/shop/queues/shop/v1"
	qwerq "github.com/jonas/qwer-q/sdk-templates/go/runtime"
)

const parts = 100

// Split publishes the parts of a report, and the last step that waits for them. It is safe to repeat.
func (b backend) Split(ctx context.Context, m *qwerq.Message[*shopv1.ReportRequest]) error {
	day, id := cmp.Or(m.Body.Day, m.PublishedAt.UTC().AddDate(0, 0, -1).Format(time.DateOnly)), m.ID.String()
	if _, err := time.Parse(time.DateOnly, day); err != nil {
		return qwerq.Reject(fmt.Errorf("%q is no day; write one as 2026-03-31", day))
	}
	if _, err := b.db.Exec(ctx, "insert into reports (id) values ($1) on conflict do nothing", id); err != nil {
		return err
	}
	all := make([]*shopv1.ReportPart, parts)
	for index := range all {
		all[index] = &shopv1.ReportPart{Report: id, Day: day, Index: int32(index)}
	}
	// The last step gets the id of the request, so that the page can follow both.
	last := b.q.Reports.AddUp.AfterParts(&shopv1.ReportRequest{Day: day}, id, time.Hour, qwerq.ID(m.ID), qwerq.IdempotencyKey(id))
	_, err := b.q.Reports.Count.PublishParts(ctx, all, last)
	return err
}

// Count saves the sales of one part.
func (b backend) Count(ctx context.Context, m *qwerq.Message[*shopv1.ReportPart]) error {
	const insert = `insert into report_parts (report, index, orders, total_cents)
		select $1, $2::int, count(*), coalesce(sum(total_cents), 0) from orders where day = $3::date and id % $4 = $2::int
		on conflict do nothing`
	_, err := b.db.Exec(ctx, insert, m.Body.Report, m.Body.Index, m.Body.Day, parts)
	return err
}

// AddUp is the last step. It counts the parts, because it can be redriven before they have succeeded.
func (b backend) AddUp(ctx context.Context, m *qwerq.Message[*shopv1.ReportRequest]) (*shopv1.Report, error) {
	report, counted := &shopv1.Report{Day: m.Body.Day}, int64(0)
	const sum = "select count(*), coalesce(sum(orders), 0), coalesce(sum(total_cents), 0) from report_parts where report = $1"
	if err := b.db.QueryRow(ctx, sum, m.ID.String()).Scan(&counted, &report.Orders, &report.TotalCents); err != nil {
		return nil, err
	}
	if counted < parts {
		return nil, qwerq.Reject(fmt.Errorf("only %d of %d parts are done; ask for the report again", counted, parts))
	}
	return report, nil
}
