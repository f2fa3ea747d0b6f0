"""A pooled handler in a Django test uses the test's database, in this process or in a child."""

import os
import sys
from pathlib import Path

import django
import qwerq
from django.conf import settings
from django.db import connection, connections
from django.test import SimpleTestCase, TransactionTestCase
from django.test.runner import DiscoverRunner
from qwerq import testing

SQLITE = "django.db.backends.sqlite3"
settings.configure(
    DATABASES={
        "default": {"ENGINE": SQLITE, "NAME": "shop.db", "TEST": {"NAME": "test.db"}},
        "memory": {"ENGINE": SQLITE, "NAME": "cache.db"},
        "undeclared": {"ENGINE": SQLITE, "NAME": "reports.db"},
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
    try:
        connections["undeclared"].cursor()
    except RuntimeError as error:
        Path("refusal").write_text(str(error))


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

    def test_inline_is_the_default(self) -> None:
        assert runs_inline(None)


class WithoutDatabase(SimpleTestCase):
    def test_a_child_cannot_reach_a_real_database(self) -> None:
        drain("reports")
        assert "not a test database" in Path("refusal").read_text()
        assert not Path("reports.db").exists()


if __name__ == "__main__":
    sys.exit(DiscoverRunner().run_tests(["__main__"]))
