"""mypy must report each marked line, and no other."""

import strict
from strict import qwerq
from strict.photos_pb2 import EraseRequest, Thumbnail


class Incomplete(strict.PhotosHandlers):
    async def resize(self, message: qwerq.Message[strict.PhotosResizeSubset]) -> Thumbnail:
        return Thumbnail(url=message.body.photo_id)  # type: ignore[attr-defined]


class Complete(Incomplete):
    def erase(self, message: qwerq.Message[EraseRequest]) -> None: ...


class Wrong(strict.PhotosHandlers):
    async def resize(self, message: object) -> str:  # type: ignore[override]
        return ""

    def erase(self, message: qwerq.Message[Thumbnail]) -> None: ...  # type: ignore[override]


async def mistakes(worker: qwerq.Worker, q: strict.Queues) -> None:
    erase = strict.PHOTOS_ERASE
    worker.implement(q.photos, Complete(), group="default", jobs={erase: {"timeout": 1}})

    worker.implement(strict.PHOTOS, Incomplete())  # type: ignore[abstract]
    worker.implement(strict.JOB, Complete())  # type: ignore[misc]
    worker.implement(strict.PHOTOS, Complete(), group="other")  # type: ignore[misc]
    await q.photos.pause(group="other")  # type: ignore[arg-type]
