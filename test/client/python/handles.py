"""Checks the typed handles of the Python client. The argument is the URL of a node."""

import asyncio
import sys
from http import HTTPStatus

import pytest

from anneal_client import (
    DELETE_KEY,
    UNCHANGED,
    AsyncClient,
    AsyncConsistentBucket,
    Client,
    ConflictError,
    ConsistentBucket,
    CrdtBucket,
    DeletedKeys,
    DeleteEvent,
    InvalidRequestError,
    LwwBucket,
    PreconditionFailedError,
    SiblingsBucket,
    SyncedEvent,
    ValueEvent,
    WrongTypeError,
    batch,
    ops,
)

client = Client(sys.argv[1], timeout=60)


def union(values):
    return sorted(set().union(*values))


# A handle gives its bucket the type again after a drop.
consistent = ConsistentBucket(client, "dropped-consistent")
lww = LwwBucket(client, "dropped-lww")
crdt = CrdtBucket(client, "dropped-crdt")


def take_lock():
    with consistent.lock("k", ttl=3600):
        pass


async def take_lock_async():
    anneal = AsyncClient(client.nodes, timeout=60)
    async with anneal, AsyncConsistentBucket(anneal, consistent.name).lock("k", ttl=3600):
        pass


async def update_async_after_drop():
    async with AsyncClient(client.nodes, timeout=60) as anneal:
        handle = AsyncConsistentBucket(anneal, consistent.name)
        await handle.ready()
        await anneal.drop_bucket(handle.name)
        await handle.update("k", lambda _: 1)


for handle, bucket_type, write in [
    (consistent, "consistent", lambda: consistent.put("k", 1)),
    (consistent, "consistent", lambda: consistent.create("k", 1)),
    (consistent, "consistent", lambda: consistent.update("k", lambda _: 1)),
    (consistent, "consistent", lambda: consistent.increment("k")),
    (consistent, "consistent", lambda: consistent.delete("k")),
    (consistent, "consistent", take_lock),
    (consistent, "consistent", lambda: asyncio.run(take_lock_async())),
    (consistent, "consistent", lambda: asyncio.run(update_async_after_drop())),
    (lww, "lww", lambda: lww.put("k", 1)),
    (crdt, "crdt", lambda: crdt.patch("k", iter([ops.increment("n")]))),
]:
    handle.ready()
    client.drop_bucket(handle.name)
    write()
    assert client.get_bucket(handle.name).type == bucket_type

# It writes nothing to a bucket that has got keys of another type.
stock = ConsistentBucket(client, "retyped")
stock.ready()
LwwBucket(client, "retyped").put("tea", 5)
with pytest.raises(WrongTypeError):
    stock.update("tea", lambda left: left - 1)
assert client.get("retyped", "tea").json() == 5

# An update keeps an expiry although the key is deleted between its read and its write.
tags = SiblingsBucket(client, "handle-tags", resolve=union)
tags.put("vanishing", ["green"], ttl=5000)
tags.update("vanishing", lambda held: tags.delete("vanishing") or held)
assert tags.get("vanishing").expires is not None

# A write that names an entry spares a later one.
tags.put("spared", ["green"])
seen = tags.get("spared")
tags.put("spared", ["hot"], replacing=seen)
tags.delete("spared", replacing=seen)
assert tags.get("spared").value == ["hot"]

consistent.put("n", 1)
etag = consistent.get("n").etag
consistent.put("n", 2, if_match=etag)
with pytest.raises(PreconditionFailedError):
    consistent.put("n", 3, if_match=etag)
with pytest.raises(PreconditionFailedError):
    consistent.delete("n", if_match=etag)

# A key takes any number of puts that replace the same entry, and loses none.
tags.put("same-entry", ["replaced"])
seen = tags.get("same-entry")
written = [f"tag {number}" for number in range(70)]
for tag in written:
    tags.put("same-entry", [tag], replacing=seen)
assert tags.get("same-entry").value == sorted(written)

# A handle refuses a `parse` that would change a value at each update.
with pytest.raises(InvalidRequestError):
    LwwBucket(client, "dropped-lww", parse=lambda cents: cents / 100).put("k", 5)
rounded = LwwBucket(client, "dropped-lww", parse=round)
rounded.put("k", 1.5)
assert rounded.get("k").value == 2


# A model is written under the names by which pydantic reads it.
class Aliased:
    def model_dump(self, *, mode, by_alias=False):
        return {"visitCount" if by_alias else "visits": 5}


LwwBucket(client, lww.name, parse=lambda _: Aliased()).put("k", Aliased())
assert lww.get("k").value == {"visitCount": 5}

# An update can leave a key unchanged, or delete it.
before = consistent.get("n")
assert consistent.update("n", lambda _: UNCHANGED) == 2
assert consistent.get("n") == before
assert consistent.update("n", lambda _: DELETE_KEY) is None
assert consistent.get_many(["n"]) == [None]

# A listing skips invalid values, reports them, and still fills its limit.
mixed = LwwBucket(client, "handle-mixed")
for key in "bde":
    mixed.put(key, 1)
for key in "acf":
    client.put(mixed.name, key, "no JSON")
skipped = []
listed = mixed.entries(limit=2, on_invalid=lambda key, _: skipped.append(key))
assert ([entry.key for entry in listed], skipped) == (["b", "d"], ["a", "c"])
listed = mixed.entries(limit=3, reverse=True, start="c", on_invalid=lambda *_: None)
assert [entry.key for entry in listed] == ["e", "d"]
with pytest.raises(InvalidRequestError, match=r"key .a. .* is invalid"):
    list(mixed.entries())
many = [str(index) for index in range(17)]
with pytest.raises(InvalidRequestError, match="snapshot=False"):
    consistent.get_many(many)
assert consistent.get_many(many, snapshot=False) == [None] * 17

# A put returns the ETag, and pages follow a cursor and fill their limit.
for handle in [
    ConsistentBucket(client, "pages-c"),
    LwwBucket(client, "pages-l"),
    SiblingsBucket(client, "pages-s", resolve=max),
]:
    for number in range(1, 6):
        assert handle.put(f"k{number}", number) == client.head(handle.name, f"k{number}").etag
    client.put(handle.name, "k1x", "no JSON")
    pages = [handle.page(limit=2, on_invalid=lambda *_: None)]
    while pages[-1].cursor is not None:
        pages.append(handle.page(limit=2, cursor=pages[-1].cursor))
    assert [[entry.value for entry in page.entries] for page in pages] == [[1, 2], [3, 4], [5]]
    with pytest.raises(InvalidRequestError, match="invalid_value"):
        handle.page()
    assert handle.delete_prefix("k") == DeletedKeys(deleted=6, spared=0)
assert tags.put("spared", ["iced"], replacing=tags.get("spared")) == tags.get("spared").etag


async def page_and_delete_async():
    async with AsyncClient(client.nodes, timeout=60) as anneal:
        handle = AsyncConsistentBucket(anneal, "pages-c")
        etag = await handle.put("k", 1)
        assert [entry.etag for entry in (await handle.page()).entries] == [etag]
        assert await handle.delete_prefix("k") == DeletedKeys(deleted=1, spared=0)


asyncio.run(page_and_delete_async())

# A delete by prefix reports its totals after each page.
for numbers in (range(1000), range(1000, 1050)):
    client.batch((batch.put("pages-l", f"many/{number}", "1") for number in numbers), server_timeout=30)
progress = []
assert client.delete_prefix("pages-l", "many/", on_progress=progress.append).deleted == 1050
assert len(progress) > 1 and progress[-1] == DeletedKeys(deleted=1050, spared=0)
assert list(client.keys("pages-l")) == []

# A mirror leaves an invalid value out, and reports it once.
skipped.clear()
states = mixed.mirror(on_invalid=lambda key, _: skipped.append(key))
assert list(next(states)) == ["b", "d", "e"]
mixed.delete("b")
assert {"d": 1, "e": 1} in states and sorted(skipped) == ["a", "c", "f"]
states.close()

# A watch converts the values, and goes on when the first write gives its bucket a type.
watched = LwwBucket(client, "watched")
events = watched.watch(on_invalid=lambda key, _: skipped.append(key))
assert isinstance(next(events), SyncedEvent)
changes = (event for event in events if not isinstance(event, SyncedEvent))
watched.put("a", {"n": 1})
event = next(changes)
assert isinstance(event, ValueEvent) and (event.key, event.value) == ("a", {"n": 1})
client.put("watched", "invalid", "{")
watched.delete("a")
assert next(event for event in changes if isinstance(event, DeleteEvent)).key == "a"
events.close()
with pytest.raises(InvalidRequestError):
    next(watched.watch())
skipped.clear()
assert isinstance(next(watched.watch(on_invalid=lambda key, _: skipped.append(key))), SyncedEvent)
assert skipped == ["invalid"]

# A read neither replaces the type of a bucket nor gives it one.
ConsistentBucket(client, "read-typed").ready()
for read in [
    lambda h: h.get("k"),
    lambda h: h.get_many(["a", "b"]),
    lambda h: list(h.entries()),
    lambda h: h.page(),
    lambda h: h.delete_prefix("k"),
    lambda h: next(h.mirror()),
    lambda h: next(h.watch()),
]:
    with pytest.raises(WrongTypeError):
        read(LwwBucket(client, "read-typed"))
    read(ConsistentBucket(client, "read-untyped"))
untyped = ConsistentBucket(client, "read-untyped")
assert untyped.get_many(["a", "b"]) == untyped.transaction(lambda tx: tx.get_many(["a", "b"])) == [None, None]
assert [client.get_bucket(name).type for name in ["read-typed", "read-untyped"]] == ["consistent", "siblings"]

# An update that keeps losing ends like a transaction.
with pytest.raises(ConflictError):
    consistent.update("busy", lambda _: consistent.increment("busy"), retry_for=0.1)

# A handle notices another type that its new bucket gets later, and so do its checks.
client.put("read-untyped", "k", "7")
for read in [lambda: untyped.get("k"), lambda: untyped.atomic().check_missing("k").commit()]:
    with pytest.raises(WrongTypeError):
        read()

# A delete that replaces nothing spares a later write.
spared = SiblingsBucket(client, "spared", resolve=max)
nothing = spared.get("k")
spared.put("k", 2)
spared.delete("k", replacing=nothing)
assert spared.get("k").value == 2

# `parse` must restore the parts of a value too.
with pytest.raises(InvalidRequestError, match="unchanged"):
    LwwBucket(client, lww.name, parse=dict).put("k", {"status": HTTPStatus.OK})
for changed in [{"if_none_match": ""}, {"meta": {"a": " b "}}]:
    with pytest.raises(InvalidRequestError):
        client.put("spared", "k", "3", **changed)
client.close()
