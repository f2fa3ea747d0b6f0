"""Hands mails to the provider at MAIL_URL, until Ctrl-C. The broker keeps each tenant's rate."""

import os

import httpx

from queues import MAILS, Groups, qwerq
from queues.shop_pb2 import Mail

provider = httpx.AsyncClient(base_url=os.environ.get("MAIL_URL", ""))
worker = qwerq.Worker(
    os.environ.get("QWERQ_BROKER", "localhost:9876"),
    on_ready=lambda: print("the mailer is ready", flush=True),
)


@worker.handler(MAILS, group=Groups.Mails.MAILER, concurrency=8, timeout=30)
async def send(message: qwerq.Message[Mail]) -> None:
    mail = message.body
    # A message can come twice. By this key the provider sends it once.
    headers = {"Idempotency-Key": str(message.id)}
    response = await provider.post(
        "/mails", json={"to": mail.to, "subject": mail.subject}, headers=headers
    )
    if response.status_code == 429:
        seconds = response.headers.get("Retry-After", "")
        print(f"snoozed the mail of {mail.order_id}", flush=True)
        raise qwerq.Snooze(int(seconds) if seconds.isdecimal() else 60)
    if response.status_code == 422:
        raise qwerq.Reject(f"the provider refuses the mail: {response.text}")
    response.raise_for_status()
    print(f"mailed {mail.subject} to {mail.to}", flush=True)


if __name__ == "__main__":
    worker.run()
