from google.protobuf.json_format import MessageToDict, Parse
from models import SAMPLES

from queues import models_pb2

for model, samples in SAMPLES.items():
    for sample in samples:
        empty = getattr(models_pb2, model.__name__)()
        message = Parse(sample.model_dump_json(by_alias=True), empty)
        fields = MessageToDict(message, always_print_fields_with_no_presence=True)
        assert model.model_validate(fields) == sample, fields
