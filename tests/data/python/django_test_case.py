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


def handle(handler) -> testing.Outcome:
    with testing.SyncStandIn() as broker:
        return broker.run(testing.handle(handler, b""))


class Orders(TestCase):
    def setUp(self) -> None:
        self.assertEqual(count(), 0)
        connection.cursor().execute("insert into orders values ('o-1')")

    def test_asyncio_run(self) -> None:
        with testing.SyncStandIn():
            self.assertTrue(asyncio.run(testing.handle(copy_order, b"")).acked)
        self.assertEqual(count(), 2)

    def test_only_sqlite_shares_its_rows_without_an_opt_in(self) -> None:
        Invoice.objects.create(number=1)
        handling = testing.handle(lambda _: Invoice.objects.get(), b"")
        if url:
            with self.assertLogs("qwerq") as logs:
                self.assertTrue(asyncio.run(handling).retried)
            self.assertIn("use `testing.SyncStandIn()`", "".join(logs.output))
        else:
            self.assertTrue(asyncio.run(handling).acked)

    async def test_async_method(self) -> None:
        async with testing.StandIn():
            self.assertTrue((await testing.handle(copy_order, b"")).acked)

    def test_blocking_drain(self) -> None:
        with testing.SyncStandIn() as broker:
            broker.client.queue("orders").publish_all([b""] * 20)
            broker.drain(worker)
        self.assertEqual(count(), 21)

    def test_a_handler_cannot_close_the_connection_of_the_test(self) -> None:
        self.assertTrue(handle(lambda _: close_old_connections()).acked)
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

        self.assertTrue(handle(notify).retried)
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

        self.assertTrue(handle(bill).acked)
        self.assertCountEqual(Invoice.objects.values_list("number", flat=True), [1, 3])

    def test_the_test_continues_after_a_handler_fails_on_a_statement(self) -> None:
        Invoice.objects.create(number=1)
        outcome = handle(lambda _: Invoice.objects.create(number=1))
        self.assertTrue(outcome.retried)
        self.assertEqual(Invoice.objects.count(), 1)

    def test_a_rollback_covers_statements_that_bypass_django(self) -> None:
        def load(_: qwerq.Message[bytes]) -> None:
            with transaction.atomic():
                connection.connection.execute("insert into orders values ('raw')")
                raise RuntimeError("no stock")

        self.assertTrue(handle(load).retried)
        self.assertEqual(count(), 1)

    def test_only_committed_writes_outlast_a_handler_that_reconnects(self) -> None:
        def bill(_: qwerq.Message[bytes]) -> None:
            connection.close()
            connection.connect()
            transaction.set_autocommit(False)
            Invoice.objects.create(number=1)
            transaction.commit()
            Invoice.objects.create(number=2)

        self.assertTrue(handle(bill).acked)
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

    def test_a_handler_controls_its_transactions_in_sql(self) -> None:
        def load(_: qwerq.Message[bytes]) -> None:
            with connection.cursor() as cursor:
                for end in ["COMMIT;", "rollback"]:
                    cursor.execute("BEGIN")
                    if url:
                        cursor.execute("SET TRANSACTION ISOLATION LEVEL SERIALIZABLE")
                    cursor.execute("insert into orders values ('copy')")
                    cursor.execute(end)
                cursor.execute("VACUUM")

        with transaction.atomic():
            self.assertTrue(handle(load).acked)
            self.assertEqual(count(), 2)
            transaction.set_rollback(True)
        self.assertEqual(count(), 1)


class WithoutOptIn(TestCase):
    def test_a_handler_has_a_real_connection(self) -> None:
        def import_prices(_: qwerq.Message[bytes]) -> None:
            with connection.schema_editor() as editor:
                if url:
                    editor.execute("create temp table prices (cents int) on commit drop")
                else:
                    editor.execute("create table if not exists prices (cents int)")

        if url:
            Invoice.objects.create(number=1)
        for _ in range(2):
            self.assertTrue(asyncio.run(testing.handle(import_prices, b"")).acked)


class OptIn(unittest.TestCase):
    def test_writes_are_rolled_back_although_the_test_has_no_rows(self) -> None:
        billing = qwerq.Worker()

        @billing.handler("orders")
        def bill(_: qwerq.Message[bytes]) -> None:
            Invoice.objects.create(number=1)

        async def handled() -> None:
            async with testing.StandIn():
                await testing.handle(bill, b"")

        async def drained() -> None:
            async with testing.StandIn() as broker:
                await broker.client.queue("orders").publish(b"")
                await broker.drain(billing)

        for run in [lambda: handle(bill), lambda: asyncio.run(handled()), lambda: asyncio.run(drained())]:
            with transaction.atomic():
                run()
                self.assertEqual(Invoice.objects.count(), 1)
                transaction.set_rollback(True)
            self.assertEqual(Invoice.objects.count(), 0)


connection.cursor().execute("create table orders (id text)")
with connection.schema_editor() as editor:
    editor.create_model(Invoice)
unittest.main()
