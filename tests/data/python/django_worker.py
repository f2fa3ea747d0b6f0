"""Each kind of handler recovers from a lost Django database connection."""

import asyncio
import os

import django
from asgiref.sync import sync_to_async
from django.apps import apps
from django.db import connection

import qwerq
from qwerq import testing

# This module is also Django's settings module.
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "shop.db"}}


def bill(message: qwerq.Message[bytes]) -> None:
    assert apps.ready
    with connection.cursor() as cursor:
        if message.body == b"disconnect":
            connection.connection.close()
        cursor.execute("select 1")


async def bill_async(message: qwerq.Message[bytes]) -> None:
    await sync_to_async(bill)(message)


async def main() -> None:
    for handler in (bill, bill_async):
        for pool in (None, qwerq.ProcessPool()):
            async with testing.StandIn() as broker:
                handling = broker.client.queue("orders").handle(handler, pool=pool)
                outcomes = [await broker.deliver("orders", one) for one in (b"disconnect", b"next")]
                print(*(outcome.settlement for outcome in outcomes))
                await handling.stop()


if __name__ == "__main__":
    os.environ["DJANGO_SETTINGS_MODULE"] = "django_worker"
    django.setup()
    asyncio.run(main())
