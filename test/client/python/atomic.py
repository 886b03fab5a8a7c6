"""Checks the atomic writes and transactions of the Python client. The argument is the URL of a node."""

import asyncio
import sys

import pytest

from anneal_client import (
    AsyncClient,
    AsyncConsistentBucket,
    Client,
    CommitResult,
    ConflictError,
    ConsistentBucket,
    InvalidRequestError,
)

client = Client(sys.argv[1], timeout=60)
numbers = ConsistentBucket(client, "atomic-numbers")


def values(entries):
    return [entry and entry.value for entry in entries]


# An atomic write applies the last write of each key, or names the check that has failed.
assert numbers.atomic().put("a", 1).put("b", 2).commit()
old = numbers.get("a")
write = numbers.atomic().check(old, old).check_missing("c")
assert write.put("a", 0).put("a", 5).delete("b").put("c", 3, ttl=5000).commit().ok
assert values(numbers.get_many(["a", "b", "c"])) == [5, None, 3]
assert numbers.get("c").expires is not None
for checks in [[old], [old, numbers.get("a")]]:
    assert numbers.atomic().check(*checks).put("a", 9).commit() == CommitResult(ok=False, key="a")
with pytest.raises(InvalidRequestError, match="check_missing"):
    numbers.atomic().check(None)
assert numbers.atomic().check("b", numbers.get("b")).check("a", numbers.get("a")).commit()
assert numbers.atomic().check("a", None).commit() == CommitResult(ok=False, key="a")
with pytest.raises(InvalidRequestError):
    numbers.atomic().check("b", old)


# A function that raises writes nothing, and its error is passed on only after a snapshot.
def raising(tx):
    if tx.get("a").value == 5:
        numbers.put("a", 6)
    tx.put("b", tx.get("a").value)
    raise LookupError(f"saw {tx.get('b').value}")


with pytest.raises(LookupError, match="saw 6"):
    numbers.transaction(raising)
assert numbers.get("b") is None
with pytest.raises(InvalidRequestError, match="AsyncConsistentBucket"):
    numbers.transaction(asyncio.sleep)
with pytest.raises(ConflictError):
    numbers.transaction(lambda tx: tx.get("a") and numbers.increment("a"), retry_for=0)


# A transaction that only reads ends with its second run, although its keys change during each run.
def report(tx):
    runs.append(values(tx.get_many(["a", "c"])))
    numbers.increment("a")
    return runs[-1]


runs = []
assert numbers.transaction(report) == [8, 3] and len(runs) == 2
assert values(numbers.get_many(["c", "b", "a", "c"])) == [3, None, 9, 3]

# Only a transaction that writes nothing may have more than 16 keys.
keys = [str(number) for number in range(20)]
for key in keys[2:]:
    numbers.put(key, 1)
changes = ["0", "19"]


def total(tx):
    found = values(tx.get_many(keys))
    if changes:
        numbers.increment(changes.pop())
    return sum(filter(None, found))


assert numbers.transaction(total) == 20
with pytest.raises(InvalidRequestError, match="at most 16"):
    numbers.transaction(lambda tx: tx.put("0", total(tx)))


# Concurrent transactions lose no change.
async def count(tx):
    for key in ["x", "y"]:
        entry = await tx.get(key)
        tx.put(key, entry.value + 1)


async def race():
    async with AsyncClient(client.nodes, timeout=60) as anneal:
        handle = AsyncConsistentBucket(anneal, numbers.name)
        assert await handle.atomic().put("x", 0).put("y", 0).commit()
        await asyncio.gather(*[handle.transaction(count) for _ in range(3)])
        assert values(await handle.get_many(["x", "y"])) == [3, 3]


asyncio.run(race())


# An edit keeps what it does not name.
def state(key):
    read = client.get(numbers.name, key)
    return read.expires, read.content_type, dict(read.meta)


def draft(key):
    client.put(numbers.name, key, "1", ttl=5000, content_type="text/x-draft", meta={"owner": "ada"})
    return state(key)


edits = [
    lambda key, **named: client.update(numbers.name, key, lambda _: "2", **named),
    lambda key, **named: numbers.update(key, lambda _: 2, **named),
    lambda key, **named: numbers.transaction(lambda tx: tx.get(key) and tx.put(key, 2, **named)),
    lambda key, **named: numbers.atomic().check(numbers.get(key)).put(key, 2, **named).commit(),
]
for edit in edits:
    before = draft("draft")
    edit("draft")
    assert (numbers.get("draft").value, state("draft")) == (2, before)
    edit("draft", ttl=0, content_type="text/plain")
    assert state("draft") == (None, "text/plain", {"owner": "ada"})
    before = draft("draft")
    edit("draft", meta={})
    assert state("draft") == (*before[:2], {})


async def edit_draft(tx):
    tx.put("draft", (await tx.get("draft")).value + 1)


async def edit_twice():
    async with AsyncClient(client.nodes, timeout=60) as anneal:
        handle = AsyncConsistentBucket(anneal, numbers.name)
        await handle.update("draft", lambda count: count + 1)
        await handle.transaction(edit_draft)


before = draft("draft")
asyncio.run(edit_twice())
assert (numbers.get("draft").value, state("draft")) == (3, before)
client.close()
