"""A pooled handler in a Django test uses the test's database, in this process or in a child."""

import os
import sqlite3
import sys
from contextlib import closing, suppress
from pathlib import Path

import django
import qwerq
from django.conf import settings
from django.db import IntegrityError, connection, connections, models, transaction
from django.test import SimpleTestCase, TestCase, TransactionTestCase
from django.test.runner import DiscoverRunner
from qwerq import testing

SQLITE = "django.db.backends.sqlite3"
PASSWORD = os.environ.get("REPORTS_PASSWORD", "")
settings.configure(
    DATABASES={
        "default": {"ENGINE": SQLITE, "NAME": "shop.db", "TEST": {"NAME": "test.db"}},
        "memory": {"ENGINE": SQLITE, "NAME": "cache.db"},
        "undeclared": {"ENGINE": SQLITE, "NAME": "reports.db", "PASSWORD": PASSWORD},
    }
)
django.setup()

worker = qwerq.Worker()


@worker.handler("orders", pool=qwerq.ProcessPool())
def record_process(_: qwerq.Message[bytes]) -> None:
    connection.cursor().execute("insert into runs values (%s)", [os.getpid()])


def drain(queue: str, inline_pools: bool | None = None) -> None:
    with testing.SyncStandIn(inline_pools=inline_pools) as broker:
        broker.client.queue(queue).publish(b"")
        broker.drain(worker)


@worker.handler("reports", pool=qwerq.ProcessPool())
def query_undeclared_database(_: qwerq.Message[bytes]) -> None:
    cursor = connections["undeclared"].cursor()
    assert cursor.execute("select total from reports").fetchall() == [(7,)]
    cursor.execute("with a as (select '; delete') select (replace(total, 7, 8)) from reports")
    for prefix in ("", "/* it's old */", "-- old\n", "with a as (select 1)"):
        with suppress(RuntimeError):
            cursor.execute(f"{prefix} update reports set total = 0")


class Scan(models.Model):
    image = models.BinaryField()

    class Meta:
        app_label = "shop"


scans = Scan.objects.db_manager("memory")


@worker.handler("scans", pool=qwerq.ProcessPool())
def crash_once(message: qwerq.Message[bytes]) -> None:
    original = scans.get()
    cursor = connections["memory"].cursor()
    assert cursor.execute("select %(a)s", {"a": memoryview(b"a")}).fetchall() == [(b"a",)]
    with suppress(IntegrityError), transaction.atomic("memory"):
        scans.create(image=b"rolled back")
        scans.create(pk=original.pk)
    with transaction.atomic("memory"):
        scans.create(image=b"attempt %d" % message.attempt)
        if message.attempt == 1:
            os._exit(1)


def scan_with_a_crash() -> list[bytes]:
    cursor = connections["memory"].cursor()
    cursor.execute("create table shop_scan (id integer primary key, image blob)")
    scans.create(image=b"original")
    drain("scans")
    return [scan.image for scan in scans.all()]


def runs_inline(inline_pools: bool | None) -> bool:
    cursor = connection.cursor()
    cursor.execute("create table runs (process integer)")
    drain("orders", inline_pools)
    [(process,)] = cursor.execute("select process from runs").fetchall()
    cursor.execute("drop table runs")
    return bool(process == os.getpid())


class OnDisk(TransactionTestCase):
    def test_a_child_is_the_default_and_uses_the_test_database(self) -> None:
        assert not runs_inline(None)
        assert runs_inline(True)
        assert not Path("shop.db").exists()


class InMemory(TransactionTestCase):
    databases = frozenset({"default", "memory"})

    def test_a_child_shares_the_database_and_can_crash(self) -> None:
        assert scan_with_a_crash() == [b"original", b"attempt 2"]
        assert not Path("cache.db").exists()


class InMemoryTransaction(TestCase):
    databases = frozenset({"default", "memory"})

    def test_a_child_shares_the_transaction_and_can_crash(self) -> None:
        assert scan_with_a_crash() == [b"original", b"attempt 2"]


class WithoutDatabase(SimpleTestCase):
    def test_a_child_reads_a_real_database_but_cannot_write_it(self) -> None:
        with closing(sqlite3.connect("reports.db")) as real:
            real.execute("create table reports as select 7 as total")
            drain("reports")
            assert real.execute("select total from reports").fetchall() == [(7,)]


@worker.handler("logins", pool=qwerq.ProcessPool())
def expect_rotated_password(_: qwerq.Message[bytes]) -> None:
    assert connections["undeclared"].settings_dict["PASSWORD"] == "rotated"


def check_that_a_child_keeps_its_settings_outside_of_tests() -> None:
    """Until the runner starts, this process is like a worker that only imports `django.test`."""
    os.environ["REPORTS_PASSWORD"] = "rotated"
    drain("logins")


if __name__ == "__main__":
    check_that_a_child_keeps_its_settings_outside_of_tests()
    sys.exit(DiscoverRunner().run_tests(["__main__"]))
