from unittest import mock

from django.test import TestCase

from queues.qwerq import testing
from queues.shop.v1.order_pb2 import Order
from shop.jobs import ReportErrors, bill
from shop.models import Invoice


class BillingTests(TestCase):
    def test_a_placed_order_is_billed(self) -> None:
        with mock.patch("shop.views.broker") as broker, self.captureOnCommitCallbacks(execute=True):
            response = self.client.post("/orders", {"customer": "ada"})
        [order] = broker().orders.publish.call_args.args

        bill(testing.message(order))

        self.assertTrue(Invoice.objects.get(id=response.json()["id"]).is_paid)

    async def test_an_order_without_a_customer_is_rejected_and_reported(self) -> None:
        order = Order(id="o-1", customer="", total_cents=990)
        with self.assertLogs("shop.jobs", "ERROR") as logs:
            outcome = await testing.handle(bill, order, hooks=[ReportErrors()])

        self.assertTrue(outcome.rejected)
        self.assertIn("the order has no customer", logs.output[0])
