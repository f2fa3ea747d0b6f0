"""Plain handlers under Django's `TestCase` see the test's rows, and their writes are rolled back."""

import asyncio
import os
import threading
import unittest

import django
from django.conf import settings
from django.db import IntegrityError, close_old_connections, connection, models, transaction

database = {"ENGINE": "django.db.backends.sqlite3", "NAME": "shop.db"}
if url := os.environ.get("QWERQ_TEST_DATABASE"):
    database = {"ENGINE": "django.db.backends.postgresql", "NAME": "shop", "OPTIONS": {"conninfo": url}}
settings.configure(DATABASES={"default": database})
django.setup()

from django.test import TestCase

import qwerq
from qwerq import testing

worker = qwerq.Worker()


class Invoice(models.Model):
    number = models.IntegerField(unique=True)

    class Meta:
        app_label = "shop"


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

    def test_a_handler_cannot_close_the_connection_of_the_test(self) -> None:
        self.assertTrue(asyncio.run(testing.handle(lambda _: close_old_connections(), b"")).acked)
        self.assertEqual(count(), 1)

    def test_commit_callbacks_of_a_handler_run(self) -> None:
        called: list[str] = []
        transaction.on_commit(lambda: called.append("test"))

        def notify(_: qwerq.Message[bytes]) -> None:
            with transaction.atomic():
                transaction.on_commit(lambda: called.append("committed"))
            with transaction.atomic():
                transaction.on_commit(lambda: called.append("rolled back"))
                raise RuntimeError("no stock")

        self.assertTrue(asyncio.run(testing.handle(notify, b"")).retried)
        self.assertEqual(called, ["committed"])

    def test_a_handler_continues_after_a_failed_statement(self) -> None:
        def bill(_: qwerq.Message[bytes]) -> None:
            Invoice.objects.create(number=1)
            with self.assertRaises(IntegrityError):
                Invoice.objects.create(number=1)
            with self.assertRaises(IntegrityError):
                Invoice.objects.bulk_create([Invoice(number=2), Invoice(number=1)], batch_size=1)
            with transaction.atomic(durable=True):
                Invoice.objects.create(number=3)
                with self.assertRaises(IntegrityError), transaction.atomic():
                    Invoice.objects.create(number=3)
            self.assertEqual(len(list(Invoice.objects.iterator())), 2)

        self.assertTrue(asyncio.run(testing.handle(bill, b"")).acked)
        self.assertCountEqual(Invoice.objects.values_list("number", flat=True), [1, 3])

    def test_the_test_continues_after_a_handler_fails_on_a_statement(self) -> None:
        Invoice.objects.create(number=1)
        outcome = asyncio.run(testing.handle(lambda _: Invoice.objects.create(number=1), b""))
        self.assertTrue(outcome.retried)
        self.assertEqual(Invoice.objects.count(), 1)

    def test_a_rollback_covers_statements_that_bypass_django(self) -> None:
        def load(_: qwerq.Message[bytes]) -> None:
            with transaction.atomic():
                connection.connection.execute("insert into orders values ('raw')")
                raise RuntimeError("no stock")

        self.assertTrue(asyncio.run(testing.handle(load, b"")).retried)
        self.assertEqual(count(), 1)

    def test_only_committed_writes_outlast_a_handler_that_reconnects(self) -> None:
        def bill(_: qwerq.Message[bytes]) -> None:
            connection.close()
            connection.connect()
            transaction.set_autocommit(False)
            Invoice.objects.create(number=1)
            transaction.commit()
            Invoice.objects.create(number=2)

        self.assertTrue(asyncio.run(testing.handle(bill, b"")).acked)
        self.assertEqual(Invoice.objects.get().number, 1)

    async def test_handlers_without_queries_run_concurrently(self) -> None:
        barrier = threading.Barrier(2, timeout=60)
        async with testing.StandIn():
            calls = [testing.handle(lambda _: barrier.wait(), b"") for _ in range(2)]
            with self.assertNoLogs("qwerq"):
                self.assertTrue(all(outcome.acked for outcome in await asyncio.gather(*calls)))

    async def test_a_handler_can_wait_for_another_that_queries(self) -> None:
        def ask(_: qwerq.Message[bytes]) -> None:
            count()
            qwerq.SyncClient(worker.client).service("stock")(b"", timeout=60)

        async with testing.StandIn({"stock": lambda _: bytes(count())}):
            self.assertTrue((await testing.handle(ask, b"")).acked)


connection.cursor().execute("create table orders (id text)")
with connection.schema_editor() as editor:
    editor.create_model(Invoice)
unittest.main()
