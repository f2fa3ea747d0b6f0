"""Each resize lasts until a file named after its photo exists. The photo `late` then publishes."""

import os
import time

import queues
from queues import qwerq, sync
from queues.photos_pb2 import EraseRequest, ResizeRequest, Thumbnail


class Photos(queues.PhotosHandlers):
    def resize(self, message: qwerq.Message[ResizeRequest]) -> Thumbnail:
        photo = message.body.photo_id
        print("begins", photo, flush=True)
        while message.is_held and not os.path.exists(photo):
            time.sleep(0.01)
        print("ends", photo, flush=True)
        if photo == "late":
            sync.connect(worker.client).photos.erase.publish(EraseRequest(photo_id=photo))
        return Thumbnail(url=f"cdn/{photo}")

    async def erase(self, message: qwerq.Message[EraseRequest]) -> None:
        print("erases", message.body.photo_id, flush=True)


worker = qwerq.Worker(os.environ["QWERQ_BROKER"])
worker.implement(queues.PHOTOS, Photos(), concurrency=4)
worker.run()
