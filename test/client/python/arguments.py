"""Checks that the Python client refuses wrong arguments and values. It needs no node, as it sends nothing."""

import asyncio
import inspect
import math
from collections import OrderedDict
from dataclasses import dataclass
from datetime import UTC, datetime
from enum import IntEnum

import pytest

import anneal_client as anneal
from anneal_client import InvalidRequestError, batch, ops
from anneal_client._atomic import Attempts

loop = asyncio.new_event_loop()
URL = "http://127.0.0.1:1"
TEXT = [5, b"k", ["k"]]
WHOLE = [True, "5", 1.5]
SECONDS = [True, "5", -1, math.nan]
FLAG = ["false", 0]
FUNCTION = ["f", asyncio.sleep]
# The wrong arguments by the name of the parameter. The test fails for a parameter that is missing here.
WRONG = {
    name: wrong
    for names, wrong in [
        ("bucket key name", [*TEXT, None]),
        ("context content_type if_match if_none_match if_range sibling etag", TEXT),
        ("prefix cursor since holder token", TEXT),
        ("start end", [True, 1.5, b"k"]),
        ("ttl ttl_if_new by limit max_keys max_bytes r w", WHOLE),
        ("timeout server_timeout retry_for wait", SECONDS),
        ("sloppy keep_ttl keep_meta reverse values initial auto_renew ring_aware snapshot", FLAG),
        ("details only_seen", FLAG),
        ("merge updater parse resolve on_retry on_invalid on_progress on_minority", FUNCTION),
        ("function client replacing entries nodes ca_file cert_file key_file", [5, {"key": "k"}]),
        ("type bucket_type", ["Consistent", 5]),
        ("keys", [b"ab", [5], None]),
        ("ops operations", ["ab", {"op": "get"}, ["ab"], None]),
        ("path", [5, [5], {"a", "b"}]),
        ("meta", ["ab", {"a": 5}, {5: "a"}]),
        ("value", [object()]),
    ]
    for name in names.split()
}
RIGHT = {"ttl": 5, "start": 0, "keys": ["k"], "ops": [], "operations": [], "nodes": URL}
RIGHT |= dict.fromkeys(["merge", "updater", "resolve", "function"], len)


def call(function, /, *args, **kwargs):
    if inspect.iscoroutine(result := function(*args, **kwargs)):
        loop.run_until_complete(result)


def check_function(function, **right):
    parameters = inspect.signature(function).parameters.values()
    needed = [one.name for one in parameters if one.default is one.empty and one.kind != one.VAR_POSITIONAL]
    given = {name: (RIGHT | right).get(name, "k") for name in needed}
    for one in parameters:
        for wrong in WRONG[one.name]:
            try:
                if one.kind is one.VAR_POSITIONAL:
                    call(function, wrong)
                else:
                    call(function, **given | {one.name: wrong})
            except InvalidRequestError:
                continue
            raise AssertionError(f"{function.__qualname__} takes {one.name}={wrong!r}")


def check_methods(target):
    for name, method in inspect.getmembers(target, inspect.ismethod):
        if not name.startswith("_"):
            check_function(method)


for prefix in ["", "Async"]:
    shared = getattr(anneal, f"{prefix}Client")(URL)
    check_function(type(shared))
    check_methods(shared)
    for kind in ["Lww", "Crdt", "Siblings", "Consistent"]:
        Handle = getattr(anneal, f"{prefix}{kind}Bucket")
        check_function(Handle, client=shared)
        handle = Handle(shared, "b", **({"resolve": len} if kind == "Siblings" else {}))
        check_methods(handle)
    check_methods(handle.atomic())
    Transaction = getattr(anneal, f"{prefix}Transaction")
    check_methods(Transaction(handle._typed, None, Attempts(handle._typed, 0)))
for module in [batch, ops]:
    for function in filter(inspect.isfunction, map(vars(module).get, module.__all__)):
        check_function(function)

client = anneal.Client(URL)
plain = anneal.ConsistentBucket(client, "b")
with pytest.raises(InvalidRequestError, match="`keys` must be a list"):
    plain.get_many("ab")


@dataclass
class Point:
    x: object


# A handle refuses a value that it would return as another, at any depth.
Level = IntEnum("Level", "LOW")
now = datetime.now(UTC)
for value in [(1,), {1: 2}, math.nan, math.inf, b"a", now, {1}, OrderedDict(), Level.LOW, Point(1)]:
    for nested in [value, {"a": [value]}]:
        with pytest.raises(InvalidRequestError, match="invalid_value"):
            plain.put("k", nested)
        with pytest.raises(InvalidRequestError, match="invalid_value"):
            ops.set("a", nested)
with pytest.raises(InvalidRequestError, match="invalid_value"):
    ops.add("a", 2**53 + 1)

# `parse` may restore a value that JSON lacks.
points = anneal.ConsistentBucket(client, "b", parse=lambda fields: Point(**fields))
points.atomic().put("k", Point([1]))
anneal.ConsistentBucket(client, "b", parse=tuple).atomic().put("k", (1, 2))
for value in [Point((1,)), Point(Point(1)), Point({1: 2})]:
    with pytest.raises(InvalidRequestError, match="invalid_value"):
        points.put("k", value)
