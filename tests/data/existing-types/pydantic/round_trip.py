"""Converts each sample to its message's bytes and back."""

from typing import Any

import pytest
from google.protobuf.struct_pb2 import ListValue, Struct
from jobs import JOBS, REFUSED, Reindex, Track, Webhook
from models import SAMPLES
from pydantic import BaseModel

from queues import models_pb2, qwerq

FREE_FORM: dict[type[BaseModel], Any] = {Reindex: ListValue, Track: Struct}


def message_type(model: type[BaseModel]) -> Any:
    return FREE_FORM.get(model) or getattr(models_pb2, model.__name__)


for model, samples in {**SAMPLES, **JOBS}.items():
    kind = message_type(model)
    for sample in samples:
        payload = qwerq.from_pydantic(sample, kind).SerializeToString()
        received = qwerq.to_pydantic(kind.FromString(payload), model)
        # Unlike `==`, the text tells 1042 from 1042.0. Only the order of keys may differ.
        assert received == sample, received
        assert sorted(received.model_dump_json()) == sorted(sample.model_dump_json()), received

for sample, path in REFUSED:
    with pytest.raises(ValueError) as refusal:
        qwerq.from_pydantic(sample, message_type(type(sample)))
    assert path in str(refusal.value), refusal.value

older = models_pb2.Webhook(url="https://example.com/", body=1)
assert qwerq.to_pydantic(older, Webhook).model_dump(exclude={"url", "body", "headers"}) == {
    "timeout": 30,
    "retries": 5,
}
