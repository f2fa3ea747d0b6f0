"""Plain handlers under Django's `TestCase` see the test's rows, and their writes are rolled back."""

import asyncio
import unittest

import django
from django.conf import settings
from django.db import connection, transaction

settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "shop.db"}})
django.setup()

from django.test import TestCase

import qwerq
from qwerq import testing

worker = qwerq.Worker()


def count() -> int:
    with connection.cursor() as cursor:
        cursor.execute("select count(*) from orders")
        return int(cursor.fetchone()[0])


@worker.handler("orders", concurrency=4)
def copy_order(message: qwerq.Message[bytes]) -> None:
    with transaction.atomic(), connection.cursor() as cursor:
        assert count() > 0
        cursor.execute("insert into orders values ('copy')")


class Orders(TestCase):
    def setUp(self) -> None:
        self.assertEqual(count(), 0)
        connection.cursor().execute("insert into orders values ('o-1')")

    def test_asyncio_run(self) -> None:
        self.assertTrue(asyncio.run(testing.handle(copy_order, b"")).acked)
        self.assertEqual(count(), 2)

    async def test_async_method(self) -> None:
        self.assertTrue((await testing.handle(copy_order, b"")).acked)

    def test_blocking_drain(self) -> None:
        with testing.SyncStandIn() as broker:
            broker.client.queue("orders").publish_all([b""] * 20)
            broker.drain(worker)
        self.assertEqual(count(), 21)


connection.cursor().execute("create table orders (id text)")
unittest.main()
