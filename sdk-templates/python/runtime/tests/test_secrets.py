"""The errors of conversions, which end up in logs and dead letters, quote no masked value."""

import runpy
import traceback
from pathlib import Path
from typing import Any

import pytest
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory
from pydantic import BaseModel, SecretStr, ValidationError, create_model, model_validator

import qwerq

SECRET = "heron-503377"


def login_type(user: Any = "TYPE_STRING", code: Any = "TYPE_STRING") -> Any:
    """Returns a message class whose fields have these types, and whose `code` is masked."""
    file = descriptor_pb2.FileDescriptorProto(name="login.proto", syntax="proto3")
    login = file.message_type.add(name="Login")
    login.field.add(name="user", number=1, type=user)
    login.field.add(name="code", number=2, type=code).options.debug_redact = True
    pool = descriptor_pool.DescriptorPool()
    pool.AddSerializedFile(file.SerializeToString())
    return message_factory.GetMessageClass(pool.FindMessageTypeByName("Login"))


class Login(BaseModel):
    user: str
    code: SecretStr

    @model_validator(mode="after")
    def check_user(self) -> Login:
        if self.user == "root":
            raise ValueError("reserved name")
        return self


def assert_no_secret(error: BaseException) -> None:
    assert SECRET not in "".join(traceback.format_exception(error)) + repr(error)
    assert error.__context__ is None


@pytest.mark.parametrize(
    ("model", "kind", "reason"),
    [
        (Login, "value_error", "reserved name"),
        (create_model("Pin", code=(int, ...)), "int_parsing", "valid integer"),
        (create_model("Device", device=(str, ...)), "missing", "Field required"),
    ],
)
def test_to_pydantic_gives_the_reason_without_the_input(model: Any, kind: str, reason: str) -> None:
    with pytest.raises(ValidationError, match=reason) as raised:
        qwerq.to_pydantic(login_type()(user="root", code=SECRET), model)

    assert_no_secret(raised.value)
    assert SECRET not in raised.value.json()
    assert [detail["type"] for detail in raised.value.errors()] == [kind]


@pytest.mark.parametrize(
    ("user", "reason"), [("TYPE_STRING", "a masked field"), ("TYPE_INT32", "user")]
)
def test_from_pydantic_does_not_quote_a_masked_value_that_does_not_fit(
    user: str, reason: str
) -> None:
    model = Login(user="ada", code=SecretStr(SECRET))
    with pytest.raises(ValueError, match=reason) as raised:
        qwerq.from_pydantic(model, login_type(user=user, code="TYPE_INT32"))

    assert_no_secret(raised.value)


def test_a_generated_constructor_does_not_quote_a_masked_value_that_does_not_fit() -> None:
    kind = login_type(code="TYPE_INT32")
    values = runpy.run_path(str(Path(__file__).parents[2] / "values.py"))
    values["check_constructors"](kind.DESCRIPTOR.file, kind.__module__)

    with pytest.raises(
        ValueError, match=r"^Login\.code: the value does not fit this masked field$"
    ):
        kind(code=4111_1111_1111_1111)
