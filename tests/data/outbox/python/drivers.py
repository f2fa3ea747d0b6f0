"""Publishes to the outbox with each driver. `tests/clients/outbox/mod.rs` says what every such
program does.
"""

import asyncio
import os
from collections.abc import Callable, Iterator
from contextlib import (
    AbstractAsyncContextManager,
    AbstractContextManager,
    asynccontextmanager,
    contextmanager,
    suppress,
)
from datetime import datetime, timedelta, timezone
from types import SimpleNamespace
from typing import Any

import asyncpg
import django.conf
import django.db
import psycopg
import psycopg2
import psycopg_pool
import sqlalchemy
from sqlalchemy import orm
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine

import queues
from queues import qwerq, sync
from queues.qwerq import testing
from queues.shop.v1.order_pb2 import Line, Order, Outbox

URL = os.environ["DATABASE_URL"]
NOTE = 'it\'s "%s" $1 :rows \\ é😀\n'
WRONG = Order(id="wrong", lines=[Line(article="A-1"), Line(article="B-2")])


class RollBack(Exception):
    """Ends a transaction."""


class Base(orm.DeclarativeBase):
    """The tables."""


class Saved(Base):
    """What a session has not written yet."""

    __tablename__ = "saved"
    id: orm.Mapped[int] = orm.mapped_column(primary_key=True)


@contextmanager
def refused(*words: str) -> Iterator[None]:
    try:
        yield
    except (qwerq.RefusedError, TypeError) as error:
        said = f"{error} {[(rule.field, rule.rule) for rule in getattr(error, 'broken_rules', [])]}"
        assert all(word in said for word in words), said
    else:
        raise AssertionError(f"nothing was refused with {words}")


def breaks_rules() -> AbstractContextManager[None]:
    return refused("[('total_cents', 'int64.gt'), ('lines[1].article', 'string.article')]")


def options(driver: str) -> qwerq.PublishOptions:
    return {
        "headers": {"note": NOTE},
        "ordering_key": driver,
        "lane": "eu",
        "priority": 7,
        "ttl": timedelta(hours=1),
    }


def use(
    driver: str,
    transact: Callable[[], AbstractContextManager[Any]],
    *commit_alone: object,
) -> None:
    with transact() as transaction:
        with breaks_rules():
            sync.outbox.orders.publish(transaction, WRONG)
        with refused("blocks"):
            asyncio.run(queues.outbox.orders.publish(transaction, Order(total_cents=1)))
        print(
            "committed",
            driver,
            sync.outbox.orders.publish(
                transaction, Order(id=driver, total_cents=1), **options(driver)
            ),
        )
    with suppress(RollBack), transact() as transaction:
        sync.outbox.orders.publish(transaction, Order(id="rolled back", total_cents=1))
        raise RollBack
    for other in commit_alone:
        with refused("would commit the message by itself"):
            sync.outbox.orders.publish(other, Order(id="alone", total_cents=1))


async def use_async(
    driver: str,
    transact: Callable[[], AbstractAsyncContextManager[Any]],
    *commit_alone: object,
) -> None:
    async with transact() as transaction:
        with breaks_rules():
            await queues.outbox.orders.publish(transaction, WRONG)
        with refused("is for asyncio"):
            sync.outbox.orders.publish(transaction, Order(total_cents=1))
        print(
            "committed",
            driver,
            await queues.outbox.orders.publish(
                transaction, Order(id=driver, total_cents=1), **options(driver)
            ),
        )
    with suppress(RollBack):
        async with transact() as transaction:
            await queues.outbox.orders.publish(transaction, Order(id="rolled back", total_cents=1))
            raise RollBack
    for other in commit_alone:
        with refused("would commit the message by itself"):
            await queues.outbox.orders.publish(other, Order(id="alone", total_cents=1))


@contextmanager
def inside(transaction: AbstractContextManager[Any], given: object) -> Iterator[object]:
    with transaction:
        yield given


@asynccontextmanager
async def inside_async(transaction: AbstractAsyncContextManager[Any], given: object) -> Any:
    async with transaction:
        yield given


def url_for(driver: str) -> sqlalchemy.URL:
    return sqlalchemy.make_url(URL).set(drivername=f"postgresql+{driver}")


def in_flush_events(engine: sqlalchemy.Engine) -> None:
    count = sqlalchemy.text('select count(*) from "My queues".qwerq_outbox')
    other = sqlalchemy.create_engine(url_for("psycopg"))
    binds = {Base: engine, sqlalchemy.Table("other", sqlalchemy.MetaData()): other}
    with orm.Session(binds=binds) as session, engine.connect() as outside:
        with refused("which database"):
            sync.outbox.outbox.publish(session, Outbox())
        connection = session.connection(bind_arguments={"mapper": Saved})
        for event in ("before_flush", "after_flush", "after_flush_postexec"):
            sqlalchemy.event.listen(
                session, event, lambda *_: sync.outbox.outbox.publish(session, Outbox())
            )
        session.add(Saved())
        session.flush()
        assert connection.scalar(count) == outside.scalar(count) + 3


def blocking() -> None:
    with (
        psycopg.connect(URL, autocommit=True) as alone,
        psycopg_pool.ConnectionPool(URL, min_size=1, open=True) as pool,
    ):
        use("psycopg", lambda: psycopg.connect(URL), alone, alone.cursor(), pool)
        use("psycopg-block", alone.transaction)
        wrapper = SimpleNamespace(cursor=alone.cursor)
        use("wrapper", lambda: inside(alone.transaction(), wrapper), wrapper)
        with refused("inserted 1 of 2 rows"):
            sync.outbox.outbox.publish_all(lambda *_: alone.execute("select"), [Outbox(), Outbox()])

        def function(statement: str, parameter: str) -> int:
            return alone.execute(statement.replace("$1", "%s"), [parameter]).rowcount

        order = Order(id="function", total_cents=1)
        with alone.transaction():
            id = sync.outbox.orders.publish(function, order, **options("function"))
            print("committed", "function", id)
        with suppress(RollBack), alone.transaction():
            sync.outbox.orders.publish(function, order)
            raise RollBack
        with refused("would commit the message by itself"):
            sync.outbox.orders.publish(function, order)
    old = psycopg2.connect(URL)
    use("psycopg2", lambda: inside(old, old.cursor()))

    engine = sqlalchemy.create_engine(url_for("psycopg"))
    Base.metadata.create_all(engine)
    autocommit = engine.execution_options(isolation_level="AUTOCOMMIT")
    use("sqlalchemy-connection", engine.begin, engine, autocommit.connect())
    use("sqlalchemy-session", orm.sessionmaker(engine).begin, orm.Session(autocommit))
    use("sqlalchemy-binds", orm.sessionmaker(binds={Base: engine}).begin)
    in_flush_events(engine)

    url = sqlalchemy.make_url(URL)
    database = {
        "NAME": url.database,
        "USER": url.username,
        "PASSWORD": url.password,
        "HOST": url.host,
        "PORT": url.port,
    }
    django.conf.settings.configure(
        DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", **database}}
    )
    django.setup()
    use(
        "django",
        lambda: inside(django.db.transaction.atomic(), django.db.connection),
        django.db.connection,
        django.db.connection.cursor(),
    )

    session = orm.scoped_session(orm.sessionmaker(engine))
    session.add(Saved())
    batch: list[tuple[Outbox, qwerq.PublishOptions]] = [
        (Outbox(), {"delay_key": "d", "delay": 3600, "max_delay": 7200}),
        (Outbox(), {"unique_key": "u", "delay": 0.001}),
        (Outbox(), {"deliver_at": datetime.fromtimestamp(1, timezone.utc)}),
    ]
    sync.outbox.outbox.publish_all(session, batch, idempotency_key="once")
    assert not session.new, "the session is flushed first"
    session.commit()


async def with_asyncio() -> None:
    async with (
        asyncpg.create_pool(URL, min_size=1) as pool,
        pool.acquire() as connection,
    ):
        await use_async(
            "asyncpg",
            lambda: inside_async(connection.transaction(), connection),
            pool,
            connection,
        )

        async def function(statement: str, parameter: str) -> object:
            return await connection.execute(statement, parameter)

        await use_async(
            "async-function",
            lambda: inside_async(connection.transaction(), function),
            function,
        )
    async with await psycopg.AsyncConnection.connect(URL, autocommit=True) as alone:
        await use_async(
            "psycopg-async",
            lambda: inside_async(alone.transaction(), alone),
            alone,
            alone.cursor(),
        )

    engine = create_async_engine(url_for("asyncpg"))
    async with engine.execution_options(isolation_level="AUTOCOMMIT").connect() as autocommit:
        await use_async("sqlalchemy-async-connection", engine.begin, engine, autocommit)
    await use_async("sqlalchemy-async-session", async_sessionmaker(engine).begin)
    await use_async("sqlalchemy-async-binds", async_sessionmaker(binds={Base: engine}).begin)
    async with async_sessionmaker(engine)() as session:
        session.add(Saved())
        await queues.outbox.orders.publish(session, Order(id="rolled back", total_cents=1))
        assert not session.new, "the session is flushed first"
    await engine.dispose()


async def without_a_database() -> None:
    async with testing.StandIn() as broker:
        orders = queues.Queues(broker.client).orders
        with breaks_rules():
            await orders.publish(WRONG)
        with breaks_rules():
            await broker.client.queue("orders").publish(WRONG.SerializeToString())
        with breaks_rules():
            await broker.deliver("orders", WRONG)
        with breaks_rules():
            testing.message(WRONG)
        await orders.publish(Order(total_cents=1))
        assert len(broker.published) == 1


blocking()
asyncio.run(with_asyncio())
asyncio.run(without_a_database())
