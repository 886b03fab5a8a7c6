"""The operations of `patch`, which change the fields of a document in a crdt bucket.

A path is the name of a field, or a list of names for a nested field: `"visits"` or `["items", sku]`. A name
may contain any character, so user input needs no escaping.
"""

from collections.abc import Mapping, Sequence
from typing import NewType, TypeAlias

from ._arguments import checked
from ._errors import invalid
from ._requests import change_by_json, utf8

__all__ = ["Op", "Path", "add", "delete", "increment", "remove", "set"]

Op = NewType("Op", Mapping[str, object])
Path: TypeAlias = str | Sequence[str]


@checked
def increment(path: Path, by: int = 1) -> Op:
    """Adds to a counter. All concurrent increments count."""
    return Op({"op": "increment", "path": _pointer(path), "by": by})


@checked
def add(path: Path, value: object) -> Op:
    """Adds a JSON value to a set. It wins over a concurrent `remove`."""
    return Op({"op": "add", "path": _pointer(path), "value": _exact(value)})


@checked
def remove(path: Path, value: object) -> Op:
    """Removes a JSON value from a set."""
    return Op({"op": "remove", "path": _pointer(path), "value": _exact(value)})


@checked
def set(path: Path, value: object) -> Op:
    """Stores a JSON value in a register. Of concurrent values, the latest wins."""
    return Op({"op": "set", "path": _pointer(path), "value": _exact(value)})


@checked
def delete(path: Path) -> Op:
    """Removes a field of any type. Changes that the delete has not seen stay."""
    return Op({"op": "delete", "path": _pointer(path)})


def _exact(value: object) -> object:
    # A node parses the value, and keeps its numbers as floats of 64 bits.
    if change := change_by_json(value, integer_max=2**53):
        raise invalid(f"a document cannot keep {change}: convert it to plain JSON", "invalid_value")
    return value


def _pointer(path: Path) -> str:
    # The HTTP API takes JSON Pointers. One that was copied from there would silently name another field.
    if isinstance(path, str) and path.startswith("/"):
        raise invalid(f"the path {path!r} looks like a JSON Pointer; pass a list of names instead")
    names = [utf8("name of a field", name).decode() for name in ([path] if isinstance(path, str) else path)]
    return "".join("/" + name.replace("~", "~0").replace("/", "~1") for name in names)
