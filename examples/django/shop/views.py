import functools

from django.conf import settings
from django.db import transaction
from django.http import HttpRequest, JsonResponse
from django.views.decorators.http import require_POST

from queues import sync
from queues.shop.v1.order_pb2 import Order
from shop.models import Invoice


@functools.cache
def broker() -> sync.Queues:
    return sync.connect(settings.QWERQ_BROKER)


@require_POST
@transaction.atomic
def place_order(request: HttpRequest) -> JsonResponse:
    invoice = Invoice.objects.create()
    order = Order(id=str(invoice.id), customer=request.POST["customer"], total_cents=990)
    transaction.on_commit(
        lambda: broker().orders.publish(order, idempotency_key=order.id, timeout=5)
    )
    return JsonResponse({"id": order.id}, status=201)
