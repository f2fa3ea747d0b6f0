"""The type parameters that a strict output sets on its contracts and queues.

They belong to base classes such as `BaseQueue`, so that `Queue[Order]` is a complete type. They are
declared with `TypeVar` to be invariant. In a type parameter list their variance would be inferred,
and a contract, which has no field of these types, could then be widened to any group or body.
"""

from typing import Literal, TypeVar

__all__ = ["Body", "Group", "KeepsRecords", "Records"]

Group = TypeVar("Group", bound=str)
"""The names of the queue's consumer groups."""

Body = TypeVar("Body")
"""The type of consumed messages, which differs from the published type for a subset."""

Records = TypeVar("Records")
"""Whether the queue keeps records of finished messages."""

KeepsRecords = Literal["keep_finished"]
"""The `Records` argument that `wait` requires."""
