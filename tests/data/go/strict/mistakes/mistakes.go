// Each statement is a compile error. expected.txt has the compiler's messages.
package mistakes

import (
	"context"

	"example.com/shop/queues"
	"example.com/shop/queues/qwerq"
	shopv1 "example.com/shop/queues/shop/v1"
)

func mistakes(ctx context.Context, c *queues.Queues, m *qwerq.Message[queues.OrdersSubset]) {
	c.Orders.Publish(ctx, &shopv1.Order{Amount: 1})
	m.Body.GetTags()
	c.Orders.Publish(ctx, m.Body)
	c.Orders.Wait(ctx, m.ID, 0)
	c.Requests.Wait(ctx, m.ID, 0)
	qwerq.Group(queues.OrdersGroup_Shipping)
}
