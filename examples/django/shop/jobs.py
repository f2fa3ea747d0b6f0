import logging
from collections.abc import Awaitable, Callable

from django.conf import settings

import queues
from queues import qwerq
from queues.shop.v1.order_pb2 import Order
from shop import payments
from shop.models import Invoice

logger = logging.getLogger(__name__)


class ReportErrors(qwerq.Hooks):
    """Reports failed jobs, which Django's middleware never sees."""

    async def handle(self, attempt: qwerq.Attempt, next: Callable[[], Awaitable[None]]) -> None:
        try:
            await next()
        except qwerq.Snooze:
            raise
        except Exception:
            # Call your error tracker here, such as `sentry_sdk.capture_exception()`.
            logger.exception("A job of %s failed", attempt.queue)
            raise  # otherwise the job would be acknowledged


worker = qwerq.Worker(settings.QWERQ_BROKER, hooks=[ReportErrors()])


@worker.handler(queues.ORDERS, group="billing", concurrency=4)
def bill(message: qwerq.Message[Order]) -> None:
    if not message.body.customer:
        raise qwerq.Reject("the order has no customer")

    invoice = Invoice.objects.get(id=message.body.id)
    if not invoice.is_paid:  # a message can be delivered twice
        payments.charge(message.body.id, message.body.total_cents)
        invoice.is_paid = True
        invoice.save()
