"""Checks the mark `minority`, for shop.slow.test.ts. The arguments are a cut-off node and another."""

import asyncio
import socket
import sys

import pytest

from anneal_client import (
    UNCHANGED,
    AsyncClient,
    AsyncCrdtBucket,
    Client,
    ConsistentBucket,
    CrdtBucket,
    InvalidRequestError,
    OutcomeUnknownError,
    PreconditionFailedError,
    SiblingsBucket,
    UnavailableError,
    batch,
    ops,
    repeatable,
)

cut_off, other = sys.argv[1:]
client = Client(cut_off)
available = {"r": "available", "w": "available"}
count = [ops.increment("n")]

client.put("notes", "py/two", "1")
results = [
    client.put("notes", "py/one", "1"),
    client.put("notes", "py/two", "2"),
    *(read("notes", key) for read in (client.get, client.head) for key in ("py/one", "py/two", "none")),
    client.get_range("notes", "py/one", 0),
    client.update("plain", "py", lambda _: "1", w="available"),
    client.delete("notes", "py/gone"),
    client.page("notes", prefix="none"),
    client.set_bucket("notes", **available),
    *client.batch([batch.get("notes", "none"), batch.get("notes", "py/one"), batch.put("notes", "z", "1")]),
    *client.items("notes", prefix="py/"),
    *client.details("notes", prefix="py/"),
]
assert [result.minority for result in results] == [True] * 20
assert not client.get("notes", "py/one", r=1).minority
with pytest.raises(PreconditionFailedError) as refusal:
    client.put("notes", "py/one", "1", if_match="0")
assert refusal.value.minority

handle = SiblingsBucket(client, "plain", resolve=max, **available)
for call in [
    lambda **options: handle.put("py-h", 1, **options),
    lambda **options: handle.put("py-h", 2, replacing=handle.get("py-h"), **options),
    lambda **options: handle.update("py-h", lambda n: n + 1, **options),
    lambda **options: handle.update("py-h", lambda _: UNCHANGED, **options),
    lambda **options: handle.get("none", **options),
    lambda **options: handle.get_many(["none", "neither"], **options),
    lambda **options: list(handle.entries(prefix="none", **options)),
    lambda **options: handle.delete("gone", **options),
]:
    marks = []
    call(on_minority=lambda marks=marks: marks.append(True))
    assert marks
entry, page = handle.get("py-h"), handle.page(prefix="py-h")
assert (entry.value, entry.minority, page.minority, page.entries[0].minority) == (3, True, True, True)
with pytest.raises(UnavailableError):
    handle.get("py-h", r="quorum")
with pytest.raises(InvalidRequestError):
    ConsistentBucket(client, "numbers", w="available")
assert CrdtBucket(client, "documents", parse=int, **available).patch("py", count).document is None

with pytest.raises(UnavailableError):
    SiblingsBucket(client, "notes", resolve=max, **available).delete_prefix("py/")
client.put("half", "py/1", "1")
with pytest.raises(OutcomeUnknownError):
    client.delete_prefix("half", "py/", r=1)
deleted = client.delete_prefix("notes", "py/", w="available")
assert (deleted.deleted, deleted.minority) == (2, True)
client.close()

# Only the silence of the first node can end the patch within the time of this test.
with socket.create_server(("127.0.0.1", 0)) as silent:
    nodes = [f"http://127.0.0.1:{silent.getsockname()[1]}", cut_off]
    with Client(nodes, timeout=3600) as patient:
        assert repeatable(patient.patch)("documents", "py-silent", count, w="available").minority


async def main():
    async with AsyncClient(cut_off) as small, AsyncClient(other) as large:
        patched = await AsyncCrdtBucket(small, "documents", **available).patch("py", count)
        assert (patched.document, patched.minority) == ({"n": 2}, True)
        assert (await AsyncCrdtBucket(large, "documents", **available).patch("py", count)).document == {
            "n": 1
        }


asyncio.run(main())
