"""Reads the fields of a pydantic model from its core schema, without importing pydantic.

The core schema describes nested models, dataclasses and typed dicts in the same way.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

__all__ = ["ModelField", "Schema"]

_Node = Mapping[str, Any]

# The types of schema that have fields.
_RECORDS = ("dataclass-args", "model-fields", "typed-dict")


@dataclass(frozen=True)
class Schema:
    """The schema of one value. An unknown schema has no fields or items."""

    node: _Node
    definitions: Mapping[str, _Node]

    @staticmethod
    def of(model: Any) -> Schema:
        """Returns the schema of a model class."""
        root: _Node = model.__pydantic_core_schema__
        return Schema(root, {node["ref"]: node for node in root.get("definitions", ())})

    def fields(self) -> dict[str, ModelField]:
        """Returns the fields of an object, by their key in its serialized JSON."""
        *_, record = self._layers()
        if record.get("type") not in _RECORDS:
            return {}

        nodes: Any = record["fields"]
        if record["type"] == "dataclass-args":
            nodes = {node["name"]: node for node in nodes}
        fields: dict[str, ModelField] = {}
        for name, node in nodes.items():
            schema = Schema(node["schema"], self.definitions)
            is_required = node.get("required", True) and schema.find("default") is None
            field = ModelField(_input_key(name, node), schema, is_required)
            fields[node.get("serialization_alias", name)] = field
        return fields

    def computed_keys(self) -> list[str]:
        """Returns the keys that an object serializes, but does not accept."""
        *_, record = self._layers()
        computed = record.get("computed_fields", ())
        return [node.get("alias") or node["property_name"] for node in computed]

    def item(self) -> Schema:
        """Returns the schema of a list's items or a dictionary's values."""
        *_, container = self._layers()
        node: Any = container.get("values_schema") or container.get("items_schema") or {}
        if container.get("type") == "tuple":
            node = node[0] if container.get("variadic_item_index") == 0 else {}
        return Schema(node, self.definitions)

    def find(self, kind: str) -> _Node | None:
        """Returns the value's type or wrapper of a kind such as `nullable`, if it has one."""
        return next((layer for layer in self._layers() if layer.get("type") == kind), None)

    def _layers(self) -> Iterator[_Node]:
        """Yields the wrappers around the value's type, such as validators, and then that type."""
        node: _Node | None = self.node
        while node is not None:
            yield node
            if node.get("type") == "definition-ref":
                node = self.definitions.get(node["schema_ref"])
            else:
                node = node.get("schema") or node.get("json_schema") or node.get("lax_schema")


@dataclass(frozen=True)
class ModelField:
    """A field of a model, dataclass or typed dict."""

    input_key: str
    """The key that validation reads."""
    schema: Schema
    is_required: bool

    def is_none_if_absent(self) -> bool:
        """Whether an absent value is read as None: it is the default, or there is no default."""
        if self.is_required:
            literal = self.schema.find("literal") or {}
            return self.schema.find("nullable") is not None or None in literal.get("expected", ())
        default = self.schema.find("default")
        return default is not None and default.get("default", ...) is None


def _input_key(name: str, node: _Node) -> str:
    alias: Any = node.get("validation_alias", name)
    if isinstance(alias, str):
        return alias

    # The alias is a path, or a list of paths to choose from.
    paths: Any = [alias] if isinstance(alias[0], str) else alias
    return next((path[0] for path in paths if len(path) == 1), name)
