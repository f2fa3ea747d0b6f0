"""A pooled handler in a Django test uses the test's database, in this process or in a child."""

import os
import sys
from pathlib import Path

import django
import qwerq
from django.conf import settings
from django.db import connection
from django.test import TransactionTestCase
from django.test.runner import DiscoverRunner
from qwerq import testing

database = {"ENGINE": "django.db.backends.sqlite3", "NAME": "shop.db", "TEST": {"NAME": "test.db"}}
settings.configure(DATABASES={"default": database})
django.setup()

worker = qwerq.Worker()


@worker.handler("orders", pool=qwerq.ProcessPool())
def record_process(_: qwerq.Message[bytes]) -> None:
    connection.cursor().execute("insert into runs values (%s)", [os.getpid()])


class Pool(TransactionTestCase):
    def test_handlers_use_the_test_database(self) -> None:
        cursor = connection.cursor()
        cursor.execute("create table runs (process integer)")
        for inline_pools in (None, False):
            with testing.SyncStandIn(inline_pools=inline_pools) as broker:
                broker.client.queue("orders").publish(b"")
                broker.drain(worker)

        rows = cursor.execute("select process from runs").fetchall()
        assert [process == os.getpid() for (process,) in rows] == [True, False]
        assert not Path("shop.db").exists()


if __name__ == "__main__":
    sys.exit(DiscoverRunner().run_tests(["__main__.Pool"]))
