"""Pickles the objects that a worker and its child processes exchange.

Plain `pickle` finds a class by its `__module__`. protoc derives that from the path of the .proto
file, so it is wrong for a module that was generated into a package. A protobuf message is therefore
sent as its encoded bytes, together with the module that really defines its class.
"""

import io
import pickle
import sys
from functools import cache, reduce
from importlib import import_module
from typing import Any, NamedTuple

__all__ = ["CannotStartError", "Code", "code_of", "dumps", "load_code"]


class CannotStartError(RuntimeError):
    """No child of a pool can start until the program is changed."""


class Code(NamedTuple):
    """Pickled functions or classes, which a child has to import."""

    pickled: bytes
    main: str | None
    """The name of the `__main__.py` module that defines some of them, if any."""


def dumps(value: object) -> bytes:
    """Like `pickle.dumps`, but supports all protobuf messages that a module defines."""
    return _Pickler().dumps(value)


def code_of(value: object) -> Code:
    """Pickles a value for `load_code`."""
    pickler = _Pickler()
    pickled = pickler.dumps(value)

    # `multiprocessing` imports any main module in the child, except a `__main__.py`. That one often
    # has no guard, so it is imported only if it is needed.
    spec = getattr(sys.modules["__main__"], "__spec__", None)
    if pickler.uses_main and spec is not None and spec.name.rpartition(".")[2] == "__main__":
        return Code(pickled, spec.name)
    return Code(pickled, None)


def load_code(code: Code) -> Any:
    """Unpickles code. Raises `CannotStartError` if a module does not define a part of it."""
    return _Unpickler(io.BytesIO(code.pickled)).load()


class _Pickler(pickle.Pickler):
    def __init__(self) -> None:
        self._output = io.BytesIO()
        self.uses_main = False
        super().__init__(self._output)

    def dumps(self, value: object) -> bytes:
        self.dump(value)
        return self._output.getvalue()

    def reducer_override(self, obj: Any) -> Any:
        if getattr(obj, "__module__", None) == "__main__":
            self.uses_main = True

        protobuf = sys.modules.get("google.protobuf.message")
        if protobuf is None:
            return NotImplemented
        if isinstance(obj, protobuf.Message) and _location(obj.__class__) is not None:
            # This method keeps the mark of a subset.
            return _decode, (obj.__class__, obj.SerializePartialToString())
        if (
            isinstance(obj, type)
            and issubclass(obj, protobuf.Message)
            and (location := _location(obj)) is not None
        ):
            return _find_class, location
        return NotImplemented


class _Unpickler(pickle.Unpickler):
    def find_class(self, module: str, name: str, /) -> Any:
        import_module(module)
        try:
            return super().find_class(module, name)
        except AttributeError:
            raise CannotStartError(
                f"importing {module} does not define {name}; define it at the top level of a "
                'file, outside `if __name__ == "__main__":`'
            ) from None


@cache
def _location(kind: Any) -> tuple[str, str] | None:
    """Returns the module that defines a message class, and the path of the class in it."""
    descriptor = kind.DESCRIPTOR
    if descriptor is None:
        return None
    path = descriptor.full_name.removeprefix(f"{descriptor.file.package}.")

    generated = [name for name in list(sys.modules) if name.endswith("_pb2")]
    for module in (kind.__module__, *generated):
        try:
            if _attribute(sys.modules[module], path) is kind:
                return module, path
        except AttributeError, KeyError:
            continue
    return None


def _find_class(module: str, path: str) -> Any:
    return _attribute(import_module(module), path)


def _attribute(module: object, path: str) -> Any:
    return reduce(getattr, path.split("."), module)


def _decode(kind: Any, payload: bytes) -> Any:
    return kind.FromString(payload)
