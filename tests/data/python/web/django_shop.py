"""A Django project in one file. It connects when it is imported, so with `--preload` before
gunicorn forks.
"""

import os

from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.db import transaction
from django.http import JsonResponse
from django.urls import path

from queues import qwerq, sync
from queues.shop.v1.order_pb2 import Order

settings.configure(
    ROOT_URLCONF=__name__,
    ALLOWED_HOSTS=["*"],
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}},
)
broker = sync.connect(os.environ["QWERQ_BROKER"], wait=60)


def take_order(request, id):
    published = []
    key = request.headers.get("Idempotency-Key")
    try:
        # Django refuses its database where an event loop seems to run.
        with transaction.atomic():
            transaction.on_commit(
                lambda: published.append(
                    broker.orders.publish(Order(id=id), idempotency_key=key, timeout=120)
                )
            )
    except qwerq.QwerqError as error:
        return JsonResponse({"error": str(error)}, status=503)
    return JsonResponse({"id": str(published[0].id)}, status=201)


urlpatterns = [path("orders/<id>", take_order)]
app = get_wsgi_application()
