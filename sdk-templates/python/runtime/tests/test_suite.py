"""Plays the client's part of the cases that all languages pass.

sdk-templates/suite/README.md has the steps; a program of the repository plays the broker's.
"""

import asyncio
import json
import socket
from asyncio.subprocess import PIPE, Process
from collections import defaultdict
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from tempfile import gettempdir
from time import monotonic, sleep
from typing import Any, cast

import pytest
from support import REPOSITORY, WAIT_TIMEOUT, program, until

import qwerq
from qwerq.subscription import Subscription

CASES = sorted((REPOSITORY / "sdk-templates/suite/cases").glob("*.json"))


@pytest.fixture(scope="session")
def suite() -> str:
    return program("QWERQ_SUITE", "qwerq-suite", "qwerq-suite")


@pytest.mark.parametrize("path", CASES, ids=[path.stem for path in CASES])
def test_case(
    path: Path,
    suite: str,
    run: Callable[[Coroutine[Any, Any, Any]], Any],
    caplog: pytest.LogCaptureFixture,
) -> None:
    run(play(suite, path, caplog))


async def play(suite: str, path: Path, log: pytest.LogCaptureFixture) -> None:
    broker = await asyncio.create_subprocess_exec(
        suite, str(path), stdin=PIPE, stdout=PIPE, stderr=PIPE
    )
    assert broker.stdout is not None and broker.stderr is not None and broker.stdin is not None
    player = Player(broker, (await broker.stdout.readline()).decode().strip(), log)
    failure: BaseException | None = None
    try:
        for place, step in enumerate(json.loads(path.read_text())["client"], 1):
            try:
                await asyncio.wait_for(player.play(step), WAIT_TIMEOUT)
            except BaseException as error:
                error.args = (f"step {place} of the client, {json.dumps(step)}: {error!r}",)
                failure = error
                break
        if player.client is not None and not player.is_closed:
            # The broker of the case may be gone.
            await asyncio.wait(
                [asyncio.ensure_future(closing(player.client))],
                timeout=1 if failure else WAIT_TIMEOUT,
            )
    finally:
        player.cleanup.close()
        broker.stdin.close()
        if failure is not None:
            broker.kill()  # it may wait for what never comes
        complaint = (await broker.stderr.read()).decode()
        code = await broker.wait()
    if failure is not None:
        raise AssertionError(f"{failure}\n{complaint}") from failure
    assert code == 0, complaint


async def closing(client: qwerq.Client) -> None:
    try:
        await client.close()
    except qwerq.DisconnectedError:
        pass


def forget(task: asyncio.Future[Any]) -> None:
    """Nobody need await it."""
    if not task.cancelled():
        task.exception()


def name_of(error: BaseException) -> str:
    """What cases call an error."""
    if isinstance(error, (qwerq.DisconnectedError, qwerq.UnconfirmedError)):
        return "maybe-stored" if error.maybe_stored else "not-sent"
    if isinstance(error, qwerq.ConnectError):
        return "unreachable"
    return error.code if isinstance(error, qwerq.QwerqError) else repr(error)


def publishing(o: dict[str, Any]) -> qwerq.PublishOptions:
    options: dict[str, Any] = {
        name: o[name] for name in ("lane", "priority", "delay_key", "unique_key") if name in o
    }
    if "key" in o:
        options["idempotency_key"] = o["key"]
    if "id" in o:
        options["id"] = qwerq.MessageId(o["id"].encode())
    if "delay_ms" in o:
        options["delay"] = o["delay_ms"] / 1000
    if "max_delay_ms" in o:
        options["max_delay"] = o["max_delay_ms"] / 1000
    if "parts" in o:
        options["parts"] = qwerq.Parts(o["parts"])
        if o.get("accept_failures"):
            options["parts"] = qwerq.Parts(o["parts"], require_success=False)
    if "part_of" in o:
        options["part"] = qwerq.Part(o["part_of"], 0)
    return cast(qwerq.PublishOptions, options)


class Panic(BaseException):
    """As a Rust extension raises it."""


class Player:
    """The client's side of one case."""

    client: qwerq.Client | None = None
    is_closed = False

    def __init__(self, broker: Process, address: str, log: pytest.LogCaptureFixture) -> None:
        self.log = log
        self.broker = broker
        self.address = address
        self.cleanup = ExitStack()
        self.loops: dict[str, Subscription[bytes]] = {}
        self.messages: dict[str, qwerq.Message[bytes]] = {}
        self.limits: dict[str, qwerq.SharedLimit] = {}
        self.started: dict[str, asyncio.Task[Any]] = {}
        self.stops: dict[str, Callable[[], Awaitable[None]]] = {}
        self.ends: dict[str, Callable[[], Awaitable[None]]] = {}
        self.begun: defaultdict[str, asyncio.Event] = defaultdict(asyncio.Event)
        self.finish: defaultdict[str, asyncio.Event] = defaultdict(asyncio.Event)

    async def play(self, step: dict[str, Any]) -> None:
        [verb] = step.keys() - {"as", "start", "fails", "gives", "ms"}
        running = getattr(self, f"do_{verb}")(step[verb], step)
        if "start" in step:
            task = asyncio.ensure_future(running)
            task.add_done_callback(forget)
            self.started[step["start"]] = task
            await asyncio.sleep(0)
        else:
            await self.judge(step, running)

    async def judge(self, step: dict[str, Any], running: Awaitable[Any]) -> None:
        try:
            value = await running
        except qwerq.QwerqError as error:
            assert name_of(error) == step.get("fails"), f"failed: {error!r}"
            return
        assert "fails" not in step, "succeeded"
        assert "gives" not in step or value == step["gives"], f"gave {value}"

    def connected(self) -> qwerq.Client:
        assert self.client is not None
        return self.client

    def queue(self, name: str) -> qwerq.Queue[bytes]:
        return self.connected().queue(name)

    async def do_connect(self, o: dict[str, Any], _: dict[str, Any]) -> None:
        addresses = [self.address]
        options: dict[str, Any] = {
            "wait": o.get("wait_ms", 0) / 1000,
            "grace": o.get("grace_ms", 25_000) / 1000,
            "name": o.get("name"),
            "max_lease": o.get("max_lease_ms", 3_600_000) / 1000,
        }
        if o.get("silent_address"):
            silent = self.cleanup.enter_context(socket.create_server(("127.0.0.1", 0)))
            addresses.append(f"127.0.0.1:{silent.getsockname()[1]}")
            options["connect_timeout"] = 3600
        elif o.get("no_reconnect"):
            options["reconnect"] = qwerq.Reconnect(attempts=0)
        else:
            options["reconnect"] = qwerq.Reconnect(first=0.001, longest=0.02)
        self.client = await qwerq.connect(addresses, **options)

    async def do_publish(self, o: dict[str, Any], _: dict[str, Any]) -> str:
        timeout = o["timeout_ms"] / 1000 if "timeout_ms" in o else None
        published = await self.queue(o["queue"]).publish(
            o["payload"].encode(), timeout=timeout, **publishing(o)
        )
        return "replaced" if published.replaced else "published"

    async def do_submit(self, o: dict[str, Any], _: dict[str, Any]) -> str | None:
        receipt = await self.queue(o["queue"]).submit(o["payload"].encode())
        if "check_when" in o:
            await self.do_state(o["check_when"], {})
        if o.get("ignore_receipt"):
            return None
        return "duplicate" if (await receipt).duplicate else "published"

    async def do_seek(self, o: dict[str, Any], _: dict[str, Any]) -> None:
        await self.connected().admin.seek(o["queue"], o["group"], "beginning")

    async def do_cancel(self, o: dict[str, Any], _: dict[str, Any]) -> str:
        queue = self.queue(o["queue"])
        removed = await (
            queue.cancel_by_id(qwerq.MessageId(o["id"].encode()))
            if "id" in o
            else queue.cancel(o["delay_key"])
        )
        return "removed" if removed else "absent"

    async def do_create_queue(self, o: dict[str, Any], _: dict[str, Any]) -> None:
        await self.connected().admin.create_queue(o["queue"], rate=o["rate"])

    async def do_create_named(self, o: dict[str, Any], _: dict[str, Any]) -> None:
        await self.queue(o["queue"]).create_named(o["name"])
        await self.queue(o["queue"]).named(o["name"]).publish(b"")

    async def do_fetch(self, o: dict[str, Any], step: dict[str, Any]) -> None:
        [self.messages[step["as"]]] = await self.queue(o["queue"]).fetch()

    async def do_logged(self, text: str, _: dict[str, Any]) -> int:
        await until("the line is logged", lambda: any(text in line for line in self.log.messages))
        return sum(text in line for line in self.log.messages)

    async def do_limit(self, size: int, step: dict[str, Any]) -> None:
        self.limits[step["as"]] = qwerq.SharedLimit(size)

    async def do_pause(self, o: dict[str, Any], _: dict[str, Any]) -> None:
        duration = o["for_ms"] / 1000 if "for_ms" in o else None
        await self.queue(o["queue"]).pause(group=o.get("group"), duration=duration)

    async def do_resume(self, o: dict[str, Any], _: dict[str, Any]) -> None:
        await self.queue(o["queue"]).resume(group=o.get("group"))

    async def do_counts(self, o: dict[str, Any], _: dict[str, Any]) -> str:
        counts = await self.queue(o["queue"]).counts()
        return " ".join(f"{name}={json.dumps(value)}" for name, value in vars(counts).items())

    async def do_upsert_schedule(self, o: dict[str, Any], _: dict[str, Any]) -> None:
        every = o["every_ms"] / 1000 if "every_ms" in o else None
        queue = self.queue(o["queue"])
        await queue.upsert_schedule(
            o["name"], o["payload"].encode(), cron=o.get("cron"), every=every, tz=o.get("tz")
        )

    async def do_edit_schedules(self, o: dict[str, Any], _: dict[str, Any]) -> None:
        queue = self.queue(o["queue"])
        for schedule in await queue.schedules():
            for _round in range(2):
                options = schedule.options()
                options["tz"] = o["tz"]
                schedule = await queue.upsert_schedule(schedule.name, schedule.body, **options)

    async def do_schedules(self, o: dict[str, Any], _: dict[str, Any]) -> list[str]:
        return [schedule.name for schedule in await self.queue(o["queue"]).schedules()]

    async def do_delete_schedule(self, o: dict[str, Any], _: dict[str, Any]) -> str:
        removed = await self.queue(o["queue"]).delete_schedule(o["name"])
        return "removed" if removed else "absent"

    async def do_look(self, name: str, _: dict[str, Any]) -> str:
        message = self.messages[name]
        return f"lane={message.lane} priority={message.priority} delay_key={message.delay_key}"

    def batch(self, o: dict[str, Any]) -> list[tuple[bytes, qwerq.PublishOptions]]:
        return [(one["payload"].encode(), publishing(one)) for one in o["messages"]]

    async def do_publish_all(self, o: dict[str, Any], _: dict[str, Any]) -> list[str]:
        results: Sequence[object]
        try:
            results = await self.queue(o["queue"]).publish_all(self.batch(o), **publishing(o))
        except qwerq.BatchError as error:
            results = error.results
        return [
            name_of(result) if isinstance(result, qwerq.QwerqError) else "published"
            for result in results
        ]

    async def do_consume(self, o: dict[str, Any], step: dict[str, Any]) -> None:
        subscription = self.queue(o["queue"]).consume(
            concurrency=o.get("concurrency"), prefetch=o.get("prefetch"), tail=o.get("tail", False)
        )
        await subscription.ready()
        self.loops[step["as"]] = subscription

    async def do_take(self, name: str, step: dict[str, Any]) -> str:
        message = await self.loops[name].next()
        assert message is not None, "the subscription has ended"
        self.messages[step["as"]] = message
        return message.payload.decode()

    async def do_ack(self, name: str, _: dict[str, Any]) -> None:
        self.messages[name].ack()

    async def do_nack(self, name: str, _: dict[str, Any]) -> None:
        self.messages[name].nack("no")

    async def do_reject(self, name: str, _: dict[str, Any]) -> None:
        self.messages[name].reject("never")

    async def do_release(self, name: str, _: dict[str, Any]) -> None:
        self.messages[name].release()

    async def do_ack_confirmed(self, name: str, _: dict[str, Any]) -> None:
        await self.messages[name].ack_confirmed()

    async def do_extend(self, name: str, step: dict[str, Any]) -> None:
        await self.messages[name].extend(step["ms"] / 1000)

    async def do_snooze(self, name: str, step: dict[str, Any]) -> None:
        self.messages[name].snooze(step["ms"] / 1000)

    async def do_abandon_fetch(self, o: dict[str, Any], _: dict[str, Any]) -> None:
        with pytest.raises(asyncio.TimeoutError):
            await asyncio.wait_for(self.queue(o["queue"]).fetch(wait=60), o["after_ms"] / 1000)

    async def do_broken_rules(self, o: dict[str, Any], _: dict[str, Any]) -> list[str]:
        with pytest.raises(qwerq.RefusedError) as refused:
            await self.queue(o["queue"]).publish(o["payload"].encode())
        return [
            f"{broken.field} {broken.rule} {broken.message}"
            for broken in refused.value.broken_rules
        ]

    async def do_leave(self, name: str, _: dict[str, Any]) -> None:
        await self.loops[name].drain()

    async def do_handle(self, o: dict[str, Any], step: dict[str, Any]) -> None:
        async def handler(message: qwerq.Message[bytes]) -> None:
            await self.handle(message.payload.decode())
            if message.payload.startswith(b"final") and not message.is_last_attempt:
                raise RuntimeError("not the last attempt")

        timeout = o["timeout_ms"] / 1000 if "timeout_ms" in o else None
        limit = self.limits[o["shared"]] if "shared" in o else None
        if o.get("batches"):
            handling = self.queue(o["queue"]).handle_batches(
                self.on_batch,
                size=3,
                wait=3600,
                key_runs=o.get("key_runs", False),
                limit=limit,
                start_at="beginning" if o.get("from_beginning") else None,
            )
        else:
            handling = self.queue(o["queue"]).handle(
                handler,
                concurrency=o.get("concurrency"),
                prefetch=o.get("prefetch"),
                timeout=timeout,
                limit=limit,
                weight=o.get("weight"),
                group=o.get("group"),
                broadcast=o.get("broadcast", False),
                start_at="beginning" if o.get("from_beginning") else None,
            )
        handlings = [handling]
        if o.get("dead_letters"):
            queue = self.queue(o["queue"])
            handlings.append(queue.handle_dead_letters(self.on_dead_letter, group=o.get("group")))

        async def stop() -> None:
            for handling in handlings:
                await handling.stop()

        self.stops[step["as"]] = stop
        self.ends[step["as"]] = handlings[-1].wait

    async def on_batch(self, batch: list[qwerq.Message[bytes]]) -> None:
        await self.handle(" ".join(message.payload.decode() for message in batch))

    async def on_dead_letter(self, letter: qwerq.DeadLetter[bytes]) -> None:
        payload = letter.payload.decode()
        await self.handle(f"{payload} {letter.reason} {letter.attempts} {letter.error}")

    async def do_ended(self, name: str, _: dict[str, Any]) -> None:
        await self.ends[name]()

    async def do_serve(self, o: dict[str, Any], step: dict[str, Any]) -> None:
        async def handler(request: qwerq.Request[bytes]) -> bytes:
            await self.handle(request.body.decode())
            return request.body

        responder = (
            self.connected().service(o["queue"]).serve(handler, concurrency=o.get("concurrency"))
        )
        self.stops[step["as"]] = responder.stop

    async def handle(self, payload: str) -> None:
        """Does as a payload says."""
        if payload.startswith("twice"):
            if not self.begun[payload].is_set():
                self.begun[payload].set()
                raise qwerq.Snooze(0.1)
            payload = f"hold {payload}"
        self.begun[payload].set()
        if payload.startswith("hold"):
            await self.finish[payload].wait()
        while payload.startswith("stubborn") and not self.finish[payload].is_set():
            with suppress(asyncio.CancelledError):
                await self.finish[payload].wait()
        if payload.startswith("submit"):
            receipt = await self.queue("invoices").submit(payload.encode())
            if payload.endswith("checked"):
                with pytest.raises(qwerq.RefusedError):
                    await receipt
        if payload.startswith("missing"):
            code = qwerq.CallError.NOT_FOUND
            raise qwerq.CallError(code, "no such wallet", details={"wallet": "w-7"})
        if payload.startswith("declined"):
            raise qwerq.CallError("card-declined", "the card has expired")
        if payload.startswith("relay"):
            await self.connected().service("stock")(payload.encode())
        if payload.startswith("fail"):
            raise RuntimeError("no invoice") from RuntimeError("no customer")
        if payload.startswith("panic"):
            raise Panic
        if payload.startswith("snooze"):
            raise qwerq.Snooze(1.5)
        if payload.startswith("wrapped"):
            raise RuntimeError("no invoice") from qwerq.Reject("no such customer")
        self.block(payload)

    def block(self, payload: str) -> None:
        """Holds up the event loop, if the payload says so."""
        if payload.startswith("busy"):
            sleep(0.02)
        if payload.startswith("block"):
            file, began = (
                Path(gettempdir(), f"qwerq-suite-{self.broker.pid}-{payload}"),
                monotonic(),
            )
            while not file.exists():
                assert monotonic() < began + 30, "the broker's side has not unblocked the handler"
                sleep(0.001)
            file.unlink()

    async def do_begun(self, payload: str, _: dict[str, Any]) -> None:
        await self.begun[payload].wait()

    async def do_finish(self, payload: str, _: dict[str, Any]) -> None:
        self.finish[payload].set()

    async def do_stop(self, name: str, _: dict[str, Any]) -> None:
        await self.stops[name]()

    async def do_call(self, o: dict[str, Any], _: dict[str, Any]) -> str:
        reply: bytes = await self.connected().service(o["queue"])(
            o["payload"].encode(), timeout=o.get("timeout_ms", 30_000) / 1000
        )
        return reply.decode()

    async def do_lost_call(self, o: dict[str, Any], step: dict[str, Any]) -> None:
        with pytest.raises(qwerq.QwerqError, match="may have run") as raised:
            await self.do_call(o, step)
        assert "key" not in str(raised.value)
        raise raised.value

    async def do_call_error(self, o: dict[str, Any], step: dict[str, Any]) -> str:
        with pytest.raises(qwerq.QwerqError) as raised:
            await self.do_call(o, step)
        error = raised.value
        assert str(error).endswith(f"(calling {o['queue']})") == (error.number == 1200)
        retryable = str(error.retryable).lower()
        handler = error.details.get("handler", "")
        return f"{error.code} retryable={retryable} handler={handler}: {error.message}"

    async def do_state(self, state: str, _: dict[str, Any]) -> None:
        await until(f"the client is {state}", lambda: self.connected().state == state)

    async def do_close(self, _: dict[str, Any], __: dict[str, Any]) -> None:
        self.is_closed = True
        await self.connected().close()

    async def do_tell(self, word: str, _: dict[str, Any]) -> None:
        assert self.broker.stdin is not None
        self.broker.stdin.write(f"{word}\n".encode())
        await self.broker.stdin.drain()

    async def do_told(self, word: str, _: dict[str, Any]) -> None:
        assert self.broker.stdout is not None
        said = (await self.broker.stdout.readline()).decode().strip()
        assert said == word, f"the broker's side told {said!r}"

    async def do_await(self, name: str, _: dict[str, Any]) -> Any:
        return await self.started[name]
