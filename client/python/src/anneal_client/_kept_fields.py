"""Carries the untouched parts of stored JSON over into its edit.

A handle shows a value without the fields that its `parse` strips, and with each fraction as a float. Another
program may need those fields and digits.
"""

import json
from collections import defaultdict
from collections.abc import Iterator
from decimal import Decimal
from typing import Any, NamedTuple


class OldPart(NamedTuple):
    """A part of a value as it is stored, with its fractions as Decimal, and as the handle has shown it."""

    stored: Any
    shown: Any


def with_untouched_parts(new: Any, olds: list[OldPart]) -> Any:
    """Returns `new` with the hidden fields and unchanged values of `olds`, which come with the oldest first.

    Raises LookupError if the edit leaves open where a hidden part belongs.
    """
    before = [part for old in olds for part in _parts_of(old, "")]
    had = {(path, text) for path, text, _ in before}
    has = {(path, text) for path, text, _ in _parts_of(OldPart(new, new), "")}
    arrived = {text for _, text in has - had}
    moved = (old for path, text, old in before if (path, text) not in has and text in arrived)
    if any(map(has_hidden_fields, moved)):
        raise LookupError("a part with hidden fields has moved")
    return _merged(new, olds)


def _parts_of(old: OldPart, path: str) -> Iterator[tuple[str, str, OldPart]]:
    """Yields a part and all parts within it, with their paths and JSON. All items of a list have one path."""
    yield path, json.dumps(old.shown), old
    for item in _items_of(old):
        yield from _parts_of(item, f"{path}[]")
    for name, part in _fields_of(old).items():
        yield from _parts_of(part, path + json.dumps(name))


def _merged(new: Any, olds: list[OldPart]) -> Any:
    if not olds:
        return new
    if isinstance(new, list):
        if not (shortened := [*filter(_has_hidden_items, olds)]):
            return _with_untouched_items(new, [item for old in olds for item in _items_of(old)])
        if json.dumps(shortened[-1].shown) == json.dumps(new):
            return shortened[-1].stored
        raise LookupError("a list has changed, and has items that `parse` strips")
    if not isinstance(new, dict):
        # `==` alone would take True for 1.
        same = [old.stored for old in olds if type(old.shown) is type(new) and old.shown == new]
        return same[-1] if same else new
    fields = [_fields_of(old) for old in olds]
    given = {
        name: _merged(part, [some[name] for some in fields if name in some]) for name, part in new.items()
    }
    return given | {name: part for old in olds for name, part in _hidden_of(old).items() if name not in new}


def has_hidden_fields(old: OldPart) -> bool:
    parts = [*_items_of(old), *_fields_of(old).values()]
    return bool(_hidden_of(old)) or _has_hidden_items(old) or any(map(has_hidden_fields, parts))


def exact_float(number: Decimal) -> float:
    """Returns a stored fraction in a form that `json` can write. Raises ValueError if that would round it."""
    if Decimal(repr(float(number))) != number:
        raise ValueError(f"the edit would round the number {number}: store it as a string")
    return float(number)


def _with_untouched_items(new: list[Any], olds: list[OldPart]) -> list[Any]:
    """An item has no name, so it is recognised by its content."""
    by_json: defaultdict[str, list[OldPart]] = defaultdict(list)
    for old in reversed(olds):
        by_json[json.dumps(old.shown)].append(old)
    texts = [json.dumps(item) for item in new]
    remaining = set(texts)
    gone = {at: old for at, old in enumerate(olds) if json.dumps(old.shown) not in remaining}
    if remaining - by_json.keys() and any(map(has_hidden_fields, gone.values())):
        raise LookupError("an item of a list has changed, and has fields that `parse` strips")
    unlike = {text for text, same in by_json.items() if any(old.stored != same[0].stored for old in same)}
    before = [by_json[text].pop() if by_json[text] else gone.get(at) for at, text in enumerate(texts)]
    if any(by_json[text] for text in remaining & unlike):
        raise LookupError("one of several items that look alike has been removed")
    return [_merged(item, [old] if old else []) for item, old in zip(new, before, strict=True)]


def _has_hidden_items(old: OldPart) -> bool:
    return isinstance(old.stored, list) and isinstance(old.shown, list) and len(old.stored) > len(old.shown)


def _items_of(old: OldPart) -> list[OldPart]:
    """If `parse` adds or removes items, nothing tells which are which."""
    if isinstance(old.stored, list) and isinstance(old.shown, list) and len(old.stored) == len(old.shown):
        return list(map(OldPart, old.stored, old.shown, strict=True))
    return []


def _fields_of(old: OldPart) -> dict[str, OldPart]:
    if not (isinstance(old.stored, dict) and isinstance(old.shown, dict)):
        return {}
    return {name: OldPart(part, old.shown[name]) for name, part in old.stored.items() if name in old.shown}


def _hidden_of(old: OldPart) -> dict[str, Any]:
    if not (isinstance(old.stored, dict) and isinstance(old.shown, dict)):
        return {}
    return {name: part for name, part in old.stored.items() if name not in old.shown}
