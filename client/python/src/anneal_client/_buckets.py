"""The operations on whole buckets."""

import enum
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Literal, TypeAlias

from ._caller import Call, Caller
from ._effects import Emit, Steps, Stream
from ._requests import JSON_HEADERS, Quorum, Ttl, json_body, seconds_of, segment, with_query

BucketType: TypeAlias = Literal["siblings", "lww", "crdt", "consistent"]


class _Keep(enum.Enum):
    UNCHANGED = enum.auto()


@dataclass(frozen=True, kw_only=True)
class BucketProperties:
    """The properties of a bucket. None selects the default of the cluster."""

    type: BucketType
    ttl: int | None
    r: Quorum | None
    w: Quorum | None
    max_keys: int | None = None
    max_bytes: int | None = None
    minority = False
    """Whether `set_bucket` had no majority. It is no field, so `asdict` gives only the properties."""


@dataclass(frozen=True, kw_only=True)
class Bucket(BucketProperties):
    """A bucket with its size, which comes from counters and is exact once the replicas are equal."""

    name: str
    keys: int
    bytes: int


_PROPERTIES = ("type", "ttl", "r", "w")


def set_bucket(
    caller: Caller,
    bucket: str,
    *,
    type: BucketType | _Keep = _Keep.UNCHANGED,
    ttl: Ttl | _Keep | None = _Keep.UNCHANGED,
    r: Quorum | _Keep | None = _Keep.UNCHANGED,
    w: Quorum | _Keep | None = _Keep.UNCHANGED,
    max_keys: int | _Keep | None = _Keep.UNCHANGED,
    max_bytes: int | _Keep | None = _Keep.UNCHANGED,
) -> Steps[BucketProperties]:
    """Changes the named properties of a bucket, and returns all of them. It needs the role `admin`.

    None restores a default. Repeating the call changes nothing. Another `type` for a bucket that has keys
    raises WrongTypeError. Properties that the bucket already has need no majority.
    """
    given = {"type": type, "ttl": ttl if isinstance(ttl, _Keep) else seconds_of(ttl), "r": r, "w": w}
    given |= {"maxKeys": max_keys, "maxBytes": max_bytes}
    body = json_body({name: value for name, value in given.items() if value is not _Keep.UNCHANGED})
    answer = yield from caller.call(Call("PATCH", _path(bucket), JSON_HEADERS, body))
    properties = BucketProperties(**_properties_of(answer.json(*_PROPERTIES)))
    if answer.is_minority:
        object.__setattr__(properties, "minority", True)
    return properties


def set_type(caller: Caller, bucket: str, type: BucketType) -> Steps[None]:
    """Gives a bucket a type. Unlike `set_bucket`, it goes on at another node after an unknown outcome."""
    body = json_body({"type": type})
    yield from caller.call(Call("PATCH", _path(bucket), JSON_HEADERS, body, is_safe_to_retry=True))


def get_bucket(caller: Caller, bucket: str) -> Steps[Bucket]:
    """Returns the properties and the size of a bucket. A bucket that was never used has the defaults."""
    answer = yield from caller.call(Call("GET", _path(bucket)))
    return _bucket_of(bucket, answer.json(*_PROPERTIES, "keys", "bytes"))


def buckets(caller: Caller) -> Stream[Bucket]:
    """Yields the buckets that have keys or properties, in the order of their names."""
    cursor = None
    while True:
        page = (yield from caller.call(Call("GET", with_query("/buckets", cursor=cursor)))).json("buckets")
        for found in page["buckets"]:
            yield Emit(_bucket_of(found["bucket"], found))
        if not (cursor := page.get("cursor")):
            return


def drop_bucket(caller: Caller, bucket: str) -> Steps[None]:
    """Deletes all keys and properties of a bucket at once, whatever its size. It needs the role `admin`.

    A later write creates the bucket again, with the default type.
    """
    yield from caller.call(Call("DELETE", _path(bucket)))


def _path(bucket: str) -> str:
    return with_query(f"/buckets/{segment('bucket', bucket)}")


def _bucket_of(name: str, found: Mapping[str, Any]) -> Bucket:
    return Bucket(name=name, keys=found["keys"], bytes=found["bytes"], **_properties_of(found))


def _properties_of(found: Mapping[str, Any]) -> dict[str, Any]:
    quotas = {"max_keys": found.get("maxKeys"), "max_bytes": found.get("maxBytes")}
    return {name: found[name] for name in _PROPERTIES} | quotas
