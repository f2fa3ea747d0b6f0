package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"example.com/shop/queues"
	shopv1 "example.com/shop/queues/shop/v1"
	qwerq "github.com/jonas/qwer-q/sdk-templates/go/runtime"
)

// bill saves the invoice and its mail in one transaction. An order can come twice; the unique order_id lets only the first one through.
func (b backend) bill(ctx context.Context, m *qwerq.Message[*shopv1.Order]) (*shopv1.Invoice, error) {
	order, invoice := m.Body, &shopv1.Invoice{}
	err := pgx.BeginFunc(ctx, b.db, func(tx pgx.Tx) error {
		const insert = "insert into invoices (order_id) values ($1) on conflict do nothing returning number"
		if err := tx.QueryRow(ctx, insert, order.Id).Scan(&invoice.Number); err != nil {
			return err
		}
		mail := &shopv1.Mail{OrderId: order.Id, Tenant: order.Tenant, To: order.Email, Subject: fmt.Sprint("Invoice ", invoice.Number)}
		_, err := queues.Outbox.Mails.Publish(ctx, qwerq.Tx(tx.Exec), mail)
		return err
	})
	if errors.Is(err, pgx.ErrNoRows) {
		err = b.db.QueryRow(ctx, "select number from invoices where order_id = $1", order.Id).Scan(&invoice.Number)
	} else if err == nil {
		fmt.Printf("billed %d: %d cents\n", order.Id, order.TotalCents)
	}
	return invoice, err
}
