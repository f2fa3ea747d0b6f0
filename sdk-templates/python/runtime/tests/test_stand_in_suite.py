"""Runs the cases of sdk-templates/suite/test-brokers against `StandIn` and the real broker."""

import asyncio
import json
import os
from collections.abc import Callable, Coroutine
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest
from google.protobuf.wrappers_pb2 import StringValue
from real_broker import real_broker

import qwerq
from qwerq import testing

SUITE = Path(__file__).parents[3] / "suite/test-brokers"
CASES = sorted((SUITE / "cases").glob("*.json"))
DRAIN_LIMIT = 20
HOUR = 3600

Run = Callable[[Coroutine[Any, Any, Any]], Any]
Json = dict[str, Any]


@pytest.fixture(autouse=True)
def binary(monkeypatch: pytest.MonkeyPatch) -> None:
    built = SUITE.parents[2] / "target/debug/qwer-q"
    monkeypatch.setenv("QWERQ_BINARY", os.environ.get("QWERQ_BINARY", str(built)))


@pytest.mark.parametrize("path", CASES, ids=[path.stem for path in CASES])
def test_case(path: Path, run: Run) -> None:
    case = json.loads(path.read_text())
    config = str(SUITE / "configs" / f"{case.get('config', 'default')}.toml")

    async def on_stand_in(stand_in: testing.StandIn) -> str | None:
        async with stand_in:
            return await Player(case, stand_in.client, stand_in).first_mismatch()

    async def on_real_broker(address: str) -> str | None:
        async with qwerq.connect(address) as client:
            return await Player(case, client, None).first_mismatch()

    if not case.get("test_only"):
        with real_broker(config) as address:
            assert run(on_real_broker(address)) is None
    assert run(on_stand_in(testing.StandIn(config=config if "config" in case else None))) is None


def contract(queue: str) -> qwerq.ResultContract[StringValue, StringValue]:
    return qwerq.ResultContract(queue, StringValue, StringValue)


def publish_options(step: Json) -> Any:
    names = ("unique_key", "delay_key", "ordering_key", "lane", "priority")
    options = {name: step[name] for name in names if name in step}
    options.update(
        {name: step[f"{name}_ms"] / 1000 for name in ("delay", "max_delay") if f"{name}_ms" in step}
    )
    if "key" in step:
        options["idempotency_key"] = step["key"]
    if "parts" in step:
        options["parts"] = qwerq.Parts(step["parts"])
        if step.get("accept_failures"):
            options["parts"] = qwerq.Parts(step["parts"], require_success=False)
    if "part_of" in step:
        options["part"] = qwerq.Part(step["part_of"], step["index"])
    return options


class Player:
    """Plays one case on one broker."""

    def __init__(self, case: Json, client: qwerq.Client, stand_in: testing.StandIn | None) -> None:
        self.case = case
        self.client = client
        self.stand_in = stand_in
        self.jobs = client.queue(contract("jobs"))
        self.ids: dict[str, qwerq.MessageId] = {}
        self.handled: list[str] = []
        self.audited: list[str] = []
        self.worker = qwerq.Worker(client)
        self.worker.process(contract("jobs"))(self.handle)
        if case.get("audit"):
            self.worker.handler(contract("jobs"), group="audit")(self.audit)
        if "batches" in case:
            key_runs = case["batches"] == "key_runs"
            rows = self.worker.batch_handler(contract("rows"), size=3, wait=HOUR, key_runs=key_runs)
            rows(self.insert)

    async def handle(self, message: qwerq.Message[StringValue]) -> StringValue:
        text = message.body.value
        parts = message.parts
        counts = f"({parts.acknowledged}/{parts.failed}/{parts.missing})" if parts else ""
        self.handled.append(f"{text}#{message.attempt}{counts}")
        if (
            text == "fail"
            or (text == "final" and not message.is_last_attempt)
            or (text == "seventh" and message.attempt < 7)
        ):
            raise RuntimeError("no invoice")
        if text == "reject":
            raise qwerq.Reject("no customer")
        if text == "snooze":
            raise qwerq.Snooze(HOUR)
        if text == "loop" or text.startswith("then-"):
            await self.jobs.publish(StringValue(value=text.removeprefix("then-")))
        if text == "tomorrow":
            await self.jobs.publish(message.body, delay=HOUR, delay_key=text)
        if text == "import":
            for row in "ab":
                rows = self.client.queue(contract("rows"))
                await rows.publish(StringValue(value=row), ordering_key="import")
        return StringValue(value=f"did {text}")

    async def insert(self, rows: list[qwerq.Message[StringValue]]) -> None:
        entries = [f"{row.body.value}#{row.attempt}" for row in rows]
        self.handled.append(f"[{' '.join(entries)}]")
        for row in rows:
            if row.body.value == "reject":
                row.reject("no customer")
            elif row.body.value == "snooze":
                row.snooze(HOUR)
        if any(row.body.value == "fail" for row in rows):
            raise RuntimeError("no invoice")

    async def audit(self, message: qwerq.Message[StringValue]) -> None:
        self.audited.append(message.body.value)
        if message.body.value == "fail":
            raise RuntimeError("no invoice")

    def log(self) -> str:
        return " ".join(self.handled) + (
            f"; audit {' '.join(self.audited)}" if self.audited else ""
        )

    async def first_mismatch(self) -> str | None:
        differs = self.stand_in is not None and "python" in self.case.get("differs", ())
        for step in self.case["steps"]:
            expected = step["instead"] if differs and "instead" in step else step.get("gives")
            for _ in range(step.get("times", 1)):
                try:
                    actual = await asyncio.wait_for(self.play(step), 60)
                except qwerq.QwerqError as error:
                    actual = getattr(error, "code", repr(error))
                except TimeoutError:
                    actual = f"a timeout after {self.log()}"
                if actual != (expected or ""):
                    return f"{step} gives {actual!r}"
        return None

    async def play(self, step: Json) -> str:
        queue = self.client.queue(contract(step.get("queue", "jobs")))
        text = step.get("payload", "")
        body = StringValue(value=text)
        match step["do"]:
            case "publish":
                published = await queue.publish(body, **publish_options(step))
                if published.duplicate:
                    names = [name for name, id in self.ids.items() if id == published.id]
                    return f"duplicate of {' '.join(names)}"
                self.ids[text] = published.id
                return "replaced" if published.replaced else "published"
            case "publish_atomic":
                await queue.publish_atomic(
                    (StringValue(value=one["payload"]), publish_options(one))
                    for one in step["messages"]
                )
                return "done"
            case "cancel":
                return "removed" if await queue.cancel(step["delay_key"]) else "absent"
            case "status":
                status = await queue.status(self.ids[text])
                words = [status.state, status.outcome, status.reason, f"#{status.attempt}"]
                return " ".join(filter(None, words)) if status.outcome else status.state
            case "wait":
                result = await queue.wait(self.ids[text], timeout=30)
                return "" if result is None else result.value
            case "drain":
                return await self.drain(step)
            case "pause":
                await queue.pause(group=step.get("group"))
            case "resume":
                await queue.resume(group=step.get("group"))
            case "counts":
                counts = vars(await queue.counts())
                return " ".join(f"{name}={value}".lower() for name, value in counts.items())
            case "upsert_schedule":
                await queue.upsert_schedule(step["name"], body, cron=step["cron"])
            case "schedules":
                return " ".join(f"{one.name}={one.body.value}" for one in await queue.schedules())
            case "delete_schedule":
                return "removed" if await queue.delete_schedule(step["name"]) else "absent"
            case "make_due" if self.stand_in is not None:
                return str(self.stand_in.make_due("jobs"))
            case "recorded" if self.stand_in is not None:
                return " ".join(sent.body(StringValue).value for sent in self.stand_in.published)
            case "outbox" if self.stand_in is not None:
                outbox = qwerq.QueueOutbox(contract("jobs"))
                with suppress(InterruptedError):
                    async with self.stand_in.transaction() as tx:
                        self.ids[text] = await outbox.publish(tx, body, **publish_options(step))
                        if step.get("rollback"):
                            raise InterruptedError
            case unknown:
                raise AssertionError(f"unknown step {unknown}")
        return "done"

    async def drain(self, step: Json) -> str:
        self.handled.clear()
        self.audited.clear()
        if self.stand_in is None:
            await self.drain_real_broker(step["gives"])
            return self.log()

        error = ""
        try:
            await self.stand_in.drain(self.worker, limit=DRAIN_LIMIT)
        except testing.DrainError as failed:
            error = str(failed)
        if bool(error) != ("fails" in step) or step.get("fails", "") not in error:
            return f"the error {error!r}"
        return self.log() if "gives" in step else ""

    async def drain_real_broker(self, expected: str) -> None:
        serving = asyncio.ensure_future(self.worker.serve())
        try:
            while True:
                await asyncio.sleep(0.01)
                is_ready = self.worker._run is not None and self.worker._run.is_open
                is_complete = is_ready and len(self.log()) >= len(expected)
                if is_complete and (await self.jobs.counts()).in_flight == 0:
                    return
        finally:
            self.worker.stop()
            await serving
