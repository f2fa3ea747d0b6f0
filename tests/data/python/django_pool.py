"""A pooled handler in a Django test uses the test's database, in this process or in a child."""

import os
import sqlite3
import sys
import time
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


def drain(queue: str, inline_pools: bool | None = None, jobs: int = 1) -> None:
    with testing.SyncStandIn(inline_pools=inline_pools) as broker:
        broker.client.queue(queue).publish_all([b""] * jobs)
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
    with TestCase().assertRaises(IntegrityError) as raised, transaction.atomic("memory"):
        scans.create(image=b"rolled back")
        scans.create(pk=original.pk)
    assert isinstance(raised.exception.__cause__, sqlite3.IntegrityError)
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


@worker.handler("counts", pool=qwerq.ProcessPool(), concurrency=2)
def count_up(message: qwerq.Message[bytes]) -> None:
    if message.attempt > 1:
        return
    cursor = connections["memory"].cursor()
    # Start together with the other job.
    cursor.executescript("update counter set jobs = jobs + 1;")
    while cursor.execute("select jobs from counter").fetchmany() != [(2,)]:
        time.sleep(0.01)
    for _ in range(20):
        with transaction.atomic("memory"):
            [total] = cursor.execute("select total from counter").fetchone()
            cursor.execute("update counter set total = %s", [total + 1])


@worker.handler("searches", pool=qwerq.ProcessPool(), timeout=0.5)
def query_forever_once(message: qwerq.Message[bytes]) -> None:
    if message.attempt == 1:
        endless = "with recursive a as (select 1 union all select 1 from a) select count(*) from a"
        with transaction.atomic("memory"):
            scans.all().delete()
            connections["memory"].cursor().execute(endless)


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

    def test_concurrent_transactions_wait_for_each_other(self) -> None:
        cursor = connections["memory"].cursor()
        cursor.execute("create table counter as select 0 as jobs, 0 as total")
        drain("counts", jobs=2)
        assert cursor.execute("select total from counter").fetchall() == [(40,)]


class InMemoryTransaction(TestCase):
    databases = frozenset({"default", "memory"})

    def test_a_child_shares_the_transaction_and_can_crash_or_time_out(self) -> None:
        assert scan_with_a_crash() == [b"original", b"attempt 2"]
        drain("searches")
        assert scans.count() == 2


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
