"""Checks new Python clients on the last node of three. The arguments are the URLs of all nodes."""

import asyncio
import sys

import pytest

from anneal_client import (
    AsyncClient,
    AsyncLwwBucket,
    Client,
    CrdtBucket,
    LwwBucket,
    SiblingsBucket,
    UnavailableError,
    ops,
)

client = Client(sys.argv[1:])


# Each call gets a new handle, which does not know the type of its bucket.
def lww():
    return LwwBucket(client, "lww")


def crdt():
    return CrdtBucket(client, "crdt")


def siblings():
    return SiblingsBucket(client, "siblings", resolve=lambda lists: sorted(set().union(*lists)))


with pytest.raises(UnavailableError):
    lww().get("p")
with pytest.raises(UnavailableError):
    LwwBucket(client, "untyped").ready()

lww().put("p", [1], w=1)
crdt().patch("p", [ops.add("n", 1), ops.add("n", 2)], w=1)
crdt().patch("p", [ops.remove("n", 1)], w=1)
siblings().put("p", [0], w=1)
siblings().put("p", [1], w=1, replacing=siblings().get("p", r=1))
siblings().put("p", [2], w=1)
siblings().update("p", lambda held: [*held, 3], r=1, w=1)

for handle, value in [(lww, [1]), (crdt, {"n": [2]}), (siblings, [1, 2, 3])]:
    handle().ready()
    assert handle().get("p", r=1).value == value
    assert [entry and entry.value for entry in handle().get_many(["p", "missing"], r=1)] == [value, None]
    assert [entry.value for entry in handle().entries(prefix="p", r=1)] == [value]
    handle().delete("p", r=1, w=1)
    assert handle().get("p", r=1) is None

# A condition needs a read.
etag = client.put("plain", "p", "a", w=1).etag
client.put("plain", "p", "b", if_match=etag, r=1, w=1)
client.patch("crdt", "q", [ops.increment("n")], w=1)
client.patch("crdt", "q", [ops.delete("n")], r=1, w=1)
client.close()


async def main():
    async with AsyncClient(sys.argv[1:]) as anneal:
        handle = AsyncLwwBucket(anneal, "lww")
        await handle.put("p", 2, w=1)
        assert (await handle.get("p", r=1)).value == 2


asyncio.run(main())
