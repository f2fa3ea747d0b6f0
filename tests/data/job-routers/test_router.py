"""A generated router against the broker in QWERQ_BROKER."""

import asyncio
import os
import threading
from types import SimpleNamespace
from typing import Any

import pytest
import queues
from queues import PHOTOS, PHOTOS_ERASE, PHOTOS_RESIZE, qwerq, sync
from queues.photos_pb2 import EraseRequest, ResizeRequest, Thumbnail
from queues.qwerq import testing

BROKER = os.environ["QWERQ_BROKER"]
WAIT = 60


class Photos(queues.PhotosHandlers):
    def __init__(self) -> None:
        self.host = "cdn"

    def resize(self, message: qwerq.Message[ResizeRequest]) -> Thumbnail:
        return Thumbnail(url=f"{self.host}/{message.body.photo_id}/{message.body.width}")

    async def erase(self, message: qwerq.Message[EraseRequest]) -> None:
        await asyncio.Event().wait()


class Gauge(queues.PhotosHandlers):
    """Records how many jobs run at once."""

    peak = running = 0

    async def resize(self, message: object) -> None:
        self.running += 1
        self.peak = max(self.peak, self.running)
        await asyncio.sleep(0.03)
        self.running -= 1

    erase = resize


def test_a_router_is_paused_counted_and_implemented() -> None:
    worker = qwerq.Worker(BROKER)
    pooled = qwerq.JobOptions(pool=qwerq.ProcessPool())
    worker.implement(
        PHOTOS, Photos(), jobs={PHOTOS_ERASE: {"timeout": 0.01}, PHOTOS_RESIZE: pooled}
    )
    running = threading.Thread(target=worker.run, daemon=True)
    running.start()

    with sync.connect(BROKER) as q:
        assert q.photos.queues == ("photos.erase", "photos.resize")
        q.photos.pause()
        resized = q.photos.resize.publish(ResizeRequest(photo_id="p", width=200))
        erased = q.photos.erase.publish(EraseRequest(photo_id="p"))
        counts = q.photos.counts()
        assert (counts.ready, counts.paused, counts.jobs["photos.erase"].ready) == (2, True, 1)

        q.photos.resume()
        assert q.photos.resize.wait(resized.id, WAIT) == Thumbnail(url="cdn/p/200")
        with pytest.raises(qwerq.RefusedError, match="timeout of 0.01 s"):
            q.photos.erase.wait(erased.id, WAIT)
        counts = q.photos.counts()
        assert (counts.dead, counts.paused) == (1, False), "a shared queue counts once"
    worker.stop()
    running.join()


def test_a_failed_pause_still_reaches_the_other_queues() -> None:
    with sync.connect(BROKER) as q:
        q.client.admin.delete_queue("job.constructor")
        with pytest.raises(qwerq.RefusedError, match="job.constructor"):
            q.job.pause()
        assert q.job.import_.counts().paused


def test_missing_handlers_and_unknown_jobs_are_named_before_anything_starts() -> None:
    worker: Any = qwerq.Worker(BROKER)
    with pytest.raises(TypeError, match="no handler: erase, resize"):
        worker.implement(PHOTOS, object())
    with pytest.raises(TypeError, match="an instance of Photos"):
        worker.implement(PHOTOS, Photos)
    with pytest.raises(qwerq.RefusedError, match="events"):
        worker.implement(PHOTOS, Photos(), jobs={queues.EVENTS: {}})
    with pytest.raises(RuntimeError, match="no handlers"):
        worker.run()


@pytest.mark.parametrize(
    ("of_worker", "of_router", "jobs", "peak"),
    [
        (None, None, {}, 1),
        (2, None, {}, 2),
        (None, 3, {PHOTOS_ERASE: {"concurrency": 9}}, 3),
        (None, 3, {PHOTOS_ERASE: {"concurrency": 1}, PHOTOS_RESIZE: {"concurrency": 1}}, 2),
        (None, 1, {PHOTOS_ERASE: {"limit": qwerq.SharedLimit(2)}}, 3),
    ],
)
def test_all_types_share_one_limit(
    of_worker: int | None, of_router: int | None, jobs: Any, peak: int
) -> None:
    async def main() -> None:
        async with testing.StandIn() as broker:
            gauge = Gauge()
            worker = qwerq.Worker(broker.client, concurrency=of_worker)
            worker.implement(
                queues.Queues(broker.client).photos, gauge, concurrency=of_router, jobs=jobs
            )
            serving = asyncio.create_task(worker.serve())
            await asyncio.gather(*(broker.deliver(name, b"") for name in PHOTOS.queues * 6))
            worker.stop()
            await serving
            assert gauge.peak == peak

    asyncio.run(main())


def test_with_60_types_and_20_workers_the_limit_holds_and_no_type_starves() -> None:
    names = [f"many.type{index}" for index in range(60)]
    contracts = {name: qwerq.Contract(name, EraseRequest) for name in names}
    # Each type has 10 jobs. The first and the last type have a backlog that never ends.
    endless = {names[0], names[-1]}
    gauges = [Gauge() for _ in range(20)]
    finished: list[qwerq.MessageId] = []

    def new_worker(gauge: Gauge) -> qwerq.Worker:
        async def handle(message: qwerq.Message[EraseRequest]) -> None:
            await gauge.erase(message)
            if message.queue in endless:
                await worker.client.queue(message.queue).publish(b"")
            else:
                finished.append(message.id)

        worker = qwerq.Worker(BROKER)
        handlers = SimpleNamespace(**dict.fromkeys(names, handle))
        worker.implement(qwerq.RouterContract(contracts), handlers, concurrency=4)
        return worker

    async def main() -> None:
        async with qwerq.connect(BROKER) as client:
            for name in names:
                await client.queue(name).publish_all([b""] * (2000 if name in endless else 10))

        workers = [new_worker(gauge) for gauge in gauges]
        serving = asyncio.gather(*(worker.serve() for worker in workers))
        while len(finished) < 580 or any(gauge.peak < 4 for gauge in gauges):
            await asyncio.sleep(0.01)
        for worker in workers:
            worker.stop()
        await serving

    asyncio.run(asyncio.wait_for(main(), WAIT))
    assert len(finished) == len(set(finished)) == 580
    assert {gauge.peak for gauge in gauges} == {4}
