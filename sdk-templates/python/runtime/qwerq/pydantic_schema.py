"""Reads the fields of a pydantic model from its core schema, without importing pydantic.

The core schema describes nested models, dataclasses and typed dicts in the same way.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

__all__ = ["ModelField", "Schema", "is_array", "is_object"]

_Node = Mapping[str, Any]

# The types of schema that have fields.
_RECORDS = ("dataclass-args", "model-fields", "typed-dict")


@dataclass(frozen=True)
class Schema:
    """The schema of one value. An unknown schema has no fields or items."""

    node: _Node
    definitions: Mapping[str, _Node]
    known_fields: dict[int, Mapping[str, ModelField]]
    """The fields of the model's nodes by `id`, so that the items of a list share theirs."""

    @staticmethod
    def of(model: Any) -> Schema:
        """Returns the schema of a model class."""
        root: _Node = model.__pydantic_core_schema__
        return Schema(root, {node["ref"]: node for node in root.get("definitions", ())}, {})

    def fields(self) -> Mapping[str, ModelField]:
        """Returns the fields of an object, by their key in its serialized JSON."""
        if (known := self.known_fields.get(id(self.node))) is not None:
            return known
        *wrappers, record = self._layers()
        if record.get("type") not in _RECORDS:
            return {}

        configs = [layer["config"] for layer in (*wrappers, record) if "config" in layer]
        by_alias = all(config.get("validate_by_alias", True) for config in configs)

        nodes: Any = record["fields"]
        if record["type"] == "dataclass-args":
            nodes = {node["name"]: node for node in nodes}
        fields: dict[str, ModelField] = {}
        for name, node in nodes.items():
            schema = Schema(node["schema"], self.definitions, self.known_fields)
            is_required = node.get("required", True) and schema.find("default") is None
            input_path = _input_path(name, node) if by_alias else [name]
            field = ModelField(input_path, schema, is_required)
            fields[node.get("serialization_alias", name)] = field
        self.known_fields[id(self.node)] = fields
        return fields

    def computed_keys(self) -> list[str]:
        """Returns the keys that an object serializes, but does not accept."""
        *_, record = self._layers()
        computed = record.get("computed_fields", ())
        return [node.get("alias") or node["property_name"] for node in computed]

    def item(self, index: int = 0) -> Schema:
        """Returns the schema of a dictionary's values, or of a list's or tuple's item."""
        *_, container = self._layers()
        node: Any = container.get("values_schema") or container.get("items_schema") or {}
        if container.get("type") == "tuple":
            position = min(index, container.get("variadic_item_index", index))
            node = node[position] if position < len(node) else {}
        return Schema(node, self.definitions, self.known_fields)

    def choice(self, value: Any) -> Schema:
        """Returns the member of a union that has serialized `value`, or else this schema."""
        for member in self._members():
            if member._has_serialized(value):
                return member
        return self

    def find(self, kind: str) -> _Node | None:
        """Returns the value's type or wrapper of a kind such as `nullable`, if it has one."""
        return next((layer for layer in self._layers() if layer.get("type") == kind), None)

    def _members(self) -> Iterator[Schema]:
        """Yields the members of a union, and of the unions among them."""
        *_, union = self._layers()
        choices: Any = union.get("choices", ())
        for choice in choices.values() if union.get("type") == "tagged-union" else choices:
            # A member may be paired with a label.
            node: Any = choice[0] if is_array(choice) else choice
            member = Schema(node, self.definitions, self.known_fields)
            yield member
            yield from member._members()

    def _has_serialized(self, value: Any) -> bool:
        """Whether a value has the keys and literals of this record, or is a list of such values."""
        if is_array(value):
            first: Any = next(iter(value), None)
            item = self.item()
            return any(schema._has_serialized(first) for schema in (item, *item._members()))

        fields = self.fields()
        if not fields or not is_object(value):
            return False
        for key, field in fields.items():
            if (literal := field.schema.find("literal")) and key in value:
                expected = [
                    getattr(constant, "value", constant) for constant in literal["expected"]
                ]
                if value[key] not in expected:
                    return False
        return set(value) == {*fields, *self.computed_keys()}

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

    input_path: Sequence[str | int]
    """The keys and indexes that lead validation to the value."""
    schema: Schema
    is_required: bool

    def is_none_if_absent(self) -> bool:
        """Whether an absent value is read as None: it is the default, or there is no default."""
        if self.is_required:
            literal = self.schema.find("literal") or {}
            return self.schema.find("nullable") is not None or None in literal.get("expected", ())
        default = self.schema.find("default")
        return default is not None and default.get("default", ...) is None


def is_object(value: object) -> bool:
    """Whether a dumped value is a JSON object."""
    return isinstance(value, dict)


def is_array(value: object) -> bool:
    """Whether a dumped value is a JSON array."""
    return isinstance(value, (list, tuple))


def _input_path(name: str, node: _Node) -> Sequence[str | int]:
    alias: Any = node.get("validation_alias", name)
    if isinstance(alias, str):
        return [alias]

    # The alias is a path, or a list of paths to choose from.
    paths: Any = [alias] if isinstance(alias[0], str) else alias
    shortest: Sequence[str | int] = min(paths, key=len)
    return shortest
