"""The operations of typed handles, which store their values as JSON. `_handles.py` makes methods of them."""

import dataclasses
import enum
import json
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime
from decimal import Decimal
from typing import Any, Concatenate, Generic, ParamSpec, TypeAlias, TypeVar, cast

from . import _buckets, _delete_prefix, _listing, _reads, _update, _writes, batch
from ._buckets import BucketType
from ._caller import Caller
from ._delete_prefix import DeletedKeys, OnProgress
from ._edit import edit_of, oldest_first
from ._effects import Steps, Stream, T, mapped
from ._errors import (
    AccessDeniedError,
    AnnealError,
    BatchError,
    InvalidRequestError,
    PreconditionFailedError,
    TooManySiblingsError,
    UnavailableError,
    WrongTypeError,
    invalid,
)
from ._kept_fields import OldPart, exact_float, has_hidden_fields, with_untouched_parts
from ._requests import OnMinority, Quorum, Ttl, change_by_json
from ._results import Marked, Missing, Read, Siblings, Value, Version, Written, report_minority
from ._retry import RETRY_SECONDS, Backoff
from ._update import NoValue
from .ops import Op

P = ParamSpec("P")
V = TypeVar("V")
Parse: TypeAlias = Callable[[Any], V]
"""Checks parsed JSON and returns the application's value, as `Model.model_validate` of pydantic does."""
Resolve: TypeAlias = Callable[[list[V]], V]
OnInvalid: TypeAlias = Callable[[str, AnnealError], object]
_JSON = "application/json"
_KEYS_PER_BATCH = 100


@dataclass(frozen=True, kw_only=True)
class Entry(Marked, Generic[V]):
    """A key with its value."""

    key: str
    value: V
    expires: datetime | None
    context: str | None
    """The causal context of the values that were read. It is None in a consistent bucket."""
    etag: str
    """In a consistent bucket, it changes with each write. Pass it as `if_match`, or the entry to `check`."""
    _versions = cast(Sequence[Version] | None, None)
    """The stored values of an entry of a siblings bucket. It is no field, so `asdict` leaves it out."""


@dataclass(frozen=True, kw_only=True)
class EntryPage(Marked, Generic[V]):
    """One page of the entries of a range."""

    entries: Sequence[Entry[V]]
    cursor: str | None
    """Selects the next page of the same range. It is None on the last page."""


@dataclass(frozen=True, kw_only=True)
class PatchedDocument(Marked, Generic[V]):
    """A patch of a handle has succeeded."""

    document: V | None
    """The document as the node of the patch has it, which may lack recent patches through other nodes.

    It is None if the node could not return it, or if it fails `parse`.
    """
    expires: datetime | None


@dataclass(kw_only=True)
class Typed(Generic[V]):
    """One bucket with the type of its values."""

    caller: Caller
    name: str
    type: BucketType
    parse: Parse[V] | None
    ttl: Ttl | None
    r: Quorum | None = None
    w: Quorum | None = None
    resolve: Resolve[V] | None = None
    has_type: bool = False
    seen_type: BucketType | None = None
    backoff: Backoff = dataclasses.field(default_factory=Backoff)

    def __post_init__(self) -> None:
        if self.type == "consistent" and (self.r, self.w) != (None, None):
            raise invalid("a consistent bucket always needs a majority: give its handle no `r` or `w`")

    def decode(self, key: str, data: bytes) -> V:
        try:
            parsed = json.loads(data)
            value: V = parsed if self.parse is None else self.parse(parsed)
        except Exception as error:
            raise self._invalid(key, error) from error
        return value

    def encode(self, key: str, value: V) -> bytes:
        """Checks the JSON and not the given value, because that is what a reader will get."""
        data = self._dump(key, value)
        change = change_by_json(value)
        if self.parse is None and change is None:
            return data
        returned = self.decode(key, data)
        if change is not None and (self.parse is None or not _is_same(returned, value)):
            advice = "convert it to plain JSON, or give the handle a `parse` that restores it"
            raise self._invalid(key, f"a read would not return {change} unchanged: {advice}")
        # Each update passes the value through `parse` again.
        once = self._dump(key, returned)
        if once == data or once == self._shown(key, once):
            return data
        raise self._invalid(key, "it would change at each update, because `parse` changes its own output")

    def with_untouched(self, key: str, data: bytes, replaced: Sequence[Version]) -> bytes:
        """Returns the JSON of an edit, with the parts of the replaced values that the handle did not show."""
        olds = []
        for version in oldest_first(replaced):
            # A value that the handle cannot show is replaced whole.
            with suppress(InvalidRequestError):
                if (shown := self._shown(key, version.value)) != version.value:
                    olds.append(OldPart(json.loads(version.value, parse_float=Decimal), json.loads(shown)))
        if not olds:
            return data
        problem = "it has fields that `parse` strips, and this edit cannot tell where they belong"
        advice = "let `parse` keep them, or replace the whole value on purpose"
        unclear = self._invalid(key, f"{problem}: {advice}")
        try:
            whole = json.dumps(with_untouched_parts(json.loads(data), olds), default=exact_float).encode()
            # A `parse` that renames a field or sorts a list may make another value of what is kept.
            if whole == data or self._shown(key, whole) == self._shown(key, data):
                return whole
        except LookupError as error:
            raise unclear from error
        except InvalidRequestError:
            pass
        except ValueError as error:
            raise self._invalid(key, error) from error
        if any(map(has_hidden_fields, olds)):
            raise unclear
        return data

    def returned(self, key: str, function: str, value: T) -> T:
        """Refuses the None of a function that has changed its argument, and returns nothing."""
        if value is None:
            advice = "return the new value, or DELETE_KEY or UNCHANGED. Only a put stores null"
            raise self._invalid(key, f"`{function}` has returned None: {advice}")
        return value

    def _shown(self, key: str, data: bytes) -> bytes:
        """Returns the JSON of the value that a read would give to the application."""
        return self._dump(key, self.decode(key, data))

    def _dump(self, key: str, value: V) -> bytes:
        try:
            return json.dumps(value, default=_plain, allow_nan=False).encode()
        except (ValueError, TypeError, RecursionError) as error:
            raise self._invalid(key, error) from error

    def values_of(self, key: str, versions: Sequence[Version]) -> list[V]:
        """Returns the values with the oldest first."""
        return [self.decode(key, version.value) for version in oldest_first(versions)]

    def merged(self, key: str, values: list[V]) -> V:
        if len(values) == 1:
            return values[0]
        if self.resolve is None:
            raise self.retyped(key)
        value = self.resolve(values)
        return value if any(one is None for one in values) else self.returned(key, "resolve", value)

    def retyped(self, key: str) -> WrongTypeError:
        detail = f"key {key!r} has siblings, so bucket {self.name!r} is no longer of the type {self.type}"
        return WrongTypeError("wrong_type", detail)

    def entry_of(self, read: Value | Siblings) -> Entry[V]:
        versions = read.siblings if isinstance(read, Siblings) else (read,)
        value = self.merged(read.key, self.values_of(read.key, versions))
        first = versions[0]
        entry = Entry(
            key=read.key,
            value=value,
            expires=first.expires,
            context=read.context,
            etag=first.etag,
            minority=read.minority,
        )
        if self.type == "siblings":
            object.__setattr__(entry, "_versions", versions)
        return entry

    def valid_entry_of(self, read: Value | Siblings, on_invalid: OnInvalid | None) -> Entry[V] | None:
        """Like `entry_of`. With `on_invalid`, it reports an invalid value there, and returns None."""
        try:
            return self.entry_of(read)
        except InvalidRequestError as error:
            if on_invalid is None:
                raise
            on_invalid(read.key, error)
            return None

    def ttl_or(self, given: Ttl | None) -> Ttl | None:
        return self.ttl if given is None else given

    def r_or(self, given: Quorum | None) -> Quorum | None:
        return self.r if given is None else given

    def w_or(self, given: Quorum | None) -> Quorum | None:
        return self.w if given is None else given

    def _invalid(self, key: str, error: Exception | str) -> Exception:
        detail = f"the value of key {key!r} in bucket {self.name!r} is invalid: {error}"
        return invalid(detail, "invalid_value")


def _is_same(returned: Any, given: Any) -> bool:
    """Compares the types too, and at every depth, because `==` takes the member of an enum for its value."""
    if type(returned) is not type(given):
        return False
    if isinstance(given, dict):
        return returned.keys() == given.keys() and all(
            _is_same(returned[name], given[name]) for name in given
        )
    if isinstance(given, list | tuple):
        return len(returned) == len(given) and all(map(_is_same, returned, given, strict=True))
    if dataclasses.is_dataclass(given):
        names = [field.name for field in dataclasses.fields(given)]
        return all(_is_same(getattr(returned, name), getattr(given, name)) for name in names)
    if hasattr(given, "model_dump"):
        return _is_same(vars(returned), vars(given))
    return bool(returned == given)


def _plain(value: object) -> object:
    """Turns a dataclass or a model of pydantic into plain data."""
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return dataclasses.asdict(value)
    if (dump := getattr(value, "model_dump", None)) is not None:
        return dump(mode="json", by_alias=True)
    raise TypeError(f"{type(value).__name__} cannot be written as JSON")


def ready(bucket: Typed[V]) -> Steps[None]:
    """Gives the bucket its type, unless it has it. The first write does so too.

    A token without the role `admin` can only check the type, and gets WrongTypeError for another.
    """
    if bucket.has_type:
        return
    try:
        yield from _buckets.set_type(bucket.caller, bucket.name, bucket.type)
    except AccessDeniedError as error:
        present = (yield from _buckets.get_bucket(bucket.caller, bucket.name)).type
        if present != bucket.type:
            advice = f"run `anneal bucket {bucket.name} --type {bucket.type}` with an admin token"
            detail = f"bucket {bucket.name!r} has the type {present}, and this token may not change that"
            raise WrongTypeError("wrong_type", f"{detail}: {advice}") from error
    except UnavailableError as error:
        # Setting a type needs a majority, but reading it does not.
        if error.code != "quorum_unavailable":
            raise
        if (yield from _buckets.get_bucket(bucket.caller, bucket.name)).type != bucket.type:
            raise
    bucket.has_type = True


def check_type(bucket: Typed[V], *, may_have_keys: bool = True) -> Steps[None]:
    """Raises WrongTypeError if the bucket has another type. A read calls it, and so sets no type."""
    if bucket.has_type or bucket.seen_type == bucket.type or (bucket.seen_type and not may_have_keys):
        return
    try:
        present = yield from _buckets.get_bucket(bucket.caller, bucket.name)
    except AnnealError as error:
        # The size of a bucket needs more nodes than the read of one key does.
        if error.is_transient:
            return
        raise
    # An empty bucket of the default type may still be waiting for its first write.
    if present.type != bucket.type and (present.type != "siblings" or present.keys > 0):
        detail = f"bucket {bucket.name!r} has the type {present.type}, not {bucket.type}"
        raise WrongTypeError("wrong_type", f"{detail}: use a handle of its type, or another bucket")
    bucket.seen_type = present.type


def ready_again(bucket: Typed[V]) -> Steps[None]:
    """Like `ready`, but it asks the cluster even if the handle has done so before."""
    bucket.has_type = False
    yield from ready(bucket)


def write(
    bucket: Typed[V],
    operation: Callable[Concatenate[Caller, str, P], Steps[T]],
    *args: P.args,
    **kwargs: P.kwargs,
) -> Steps[T]:
    """Runs a write that the cluster refuses in a bucket of another type.

    After a drop, it gives the bucket its type again, and writes once more.
    """
    failure = None
    try:
        yield from ready(bucket)
    except AnnealError as error:
        # Setting a type needs a majority. The bucket may have it already, and otherwise the write is refused.
        if not error.is_transient:
            raise
        failure = error
    try:
        result = yield from operation(bucket.caller, bucket.name, *args, **kwargs)
    except WrongTypeError as error:
        if "bucketType" not in error.problem:
            raise
        if failure is not None:
            raise failure from error
    else:
        bucket.has_type = True
        return result
    yield from ready_again(bucket)
    return (yield from operation(bucket.caller, bucket.name, *args, **kwargs))


def get(
    bucket: Typed[V],
    key: str,
    *,
    r: Quorum | None = None,
    sloppy: bool | None = None,
    on_minority: OnMinority | None = None,
) -> Steps[Entry[V] | None]:
    """Reads a key. Returns None if it has no value, and only `on_minority` can then show the mark."""
    read = yield from _reads.get(bucket.caller, bucket.name, key, r=bucket.r_or(r), sloppy=sloppy)
    report_minority(on_minority, read)
    yield from check_type(bucket, may_have_keys=not isinstance(read, Missing))
    return None if isinstance(read, Missing) else bucket.entry_of(read)


def read_many(bucket: Typed[V], keys: Sequence[str], **quorum: Any) -> Steps[list[Read]]:
    """Reads keys in batches. A key whose read fails there is read again alone, which can fail over."""
    reads: list[Read] = []
    for start in range(0, len(keys), _KEYS_PER_BATCH):
        some = keys[start : start + _KEYS_PER_BATCH]
        results: Sequence[object]
        try:
            results = yield from batch.run(
                bucket.caller, [batch.get(bucket.name, key) for key in some], **quorum
            )
        except BatchError as error:
            results = error.results
        for key, result in zip(some, results, strict=True):
            if isinstance(result, Value | Siblings | Missing):
                reads.append(result)
            else:
                reads.append((yield from _reads.get(bucket.caller, bucket.name, key, **quorum)))
    yield from check_type(bucket, may_have_keys=not all(isinstance(read, Missing) for read in reads))
    return reads


def delete(
    bucket: Typed[V],
    key: str,
    *,
    r: Quorum | None = None,
    w: Quorum | None = None,
    sloppy: bool | None = None,
    on_minority: OnMinority | None = None,
) -> Steps[None]:
    """Deletes a key, which may be missing."""
    return delete_seen(bucket, key, r=r, w=w, sloppy=sloppy, on_minority=on_minority)


def delete_if(bucket: Typed[V], key: str, *, if_match: str | None = None) -> Steps[None]:
    """Deletes a key. With `if_match`, it raises PreconditionFailedError unless the key has that ETag."""
    yield from write(bucket, _writes.delete, key, if_match=if_match, bucket_type=bucket.type)


class _Present(enum.Enum):
    ALL = enum.auto()


def delete_seen(
    bucket: Typed[V],
    key: str,
    *,
    replacing: Entry[V] | _Present | None = _Present.ALL,
    r: Quorum | None = None,
    w: Quorum | None = None,
    sloppy: bool | None = None,
    on_minority: OnMinority | None = None,
) -> Steps[None]:
    """Deletes what a get has returned as `replacing`, and spares later writes. By default, it deletes all."""
    if replacing is None:
        return
    context = None if replacing is _Present.ALL else _context_of(replacing, key)
    r, w = bucket.r_or(r), bucket.w_or(w)
    written = yield from write(
        bucket, _writes.delete, key, context=context, bucket_type=bucket.type, r=r, w=w, sloppy=sloppy
    )
    report_minority(on_minority, written)


def delete_prefix(
    bucket: Typed[V],
    prefix: str,
    *,
    on_progress: OnProgress | None = None,
    r: Quorum | None = None,
    w: Quorum | None = None,
    sloppy: bool | None = None,
) -> Steps[DeletedKeys]:
    """Deletes the keys with a prefix. `Client.delete_prefix` has the rules.

    So a handle's default of `available` does not apply.
    """
    r = r if bucket.r == "available" else bucket.r_or(r)
    w = w if bucket.w == "available" else bucket.w_or(w)
    yield from check_type(bucket)
    return (
        yield from _delete_prefix.delete_prefix(
            bucket.caller, bucket.name, prefix, on_progress=on_progress, r=r, w=w, sloppy=sloppy
        )
    )


def _context_of(replacing: Entry[V], key: str) -> str | None:
    if replacing.key != key:
        raise invalid(f"`replacing` is an entry of the key {replacing.key!r}: pass one of the key {key!r}")
    return replacing.context


def entries(
    bucket: Typed[V],
    *,
    prefix: str | None = None,
    start: str | None = None,
    end: str | None = None,
    reverse: bool = False,
    limit: int | None = None,
    on_invalid: OnInvalid | None = None,
    r: Quorum | None = None,
    sloppy: bool | None = None,
    on_minority: OnMinority | None = None,
) -> Stream[Entry[V]]:
    """Yields the entries of a range, in the order of their keys.

    A value that is not JSON or fails `parse` raises InvalidRequestError. With `on_invalid`, it is skipped
    instead, and that function gets its key and the error.
    """
    yield from check_type(bucket)
    skipped, last = 0, ""

    def convert(read: Value | Siblings) -> Entry[V] | None:
        nonlocal skipped, last
        last = read.key
        entry = bucket.valid_entry_of(read, on_invalid)
        if entry is None:
            skipped += 1
        return entry

    while True:
        items = _listing.items(
            bucket.caller,
            bucket.name,
            prefix=prefix,
            start=start,
            end=end,
            reverse=reverse,
            limit=limit,
            r=bucket.r_or(r),
            sloppy=sloppy,
            on_minority=on_minority,
        )
        yield from mapped(items, convert)
        if skipped == 0 or limit is None:
            return
        # Skipped keys do not count towards the limit, because a short page would look like the end.
        limit, skipped = skipped, 0
        start, end = (start, last) if reverse else (last + "\0", end)


def page(
    bucket: Typed[V],
    *,
    prefix: str | None = None,
    start: str | None = None,
    end: str | None = None,
    reverse: bool = False,
    limit: int = 100,
    cursor: str | None = None,
    on_invalid: OnInvalid | None = None,
    r: Quorum | None = None,
    sloppy: bool | None = None,
) -> Steps[EntryPage[V]]:
    """Returns up to `limit` entries, with the cursor of the next page. Only the last page has fewer.

    It treats an invalid value as `entries` does.
    """
    yield from check_type(bucket)
    valid: list[Entry[V]] = []
    minority = False
    while True:
        found = yield from _listing.page(
            bucket.caller,
            bucket.name,
            prefix=prefix,
            start=start,
            end=end,
            reverse=reverse,
            limit=limit - len(valid),
            cursor=cursor,
            values=True,
            r=bucket.r_or(r),
            sloppy=sloppy,
        )
        minority |= found.minority
        valid += [entry for read in found.items if (entry := bucket.valid_entry_of(read, on_invalid))]
        if (cursor := found.cursor) is None or len(valid) >= limit:
            return EntryPage(entries=valid, cursor=cursor, minority=minority)


def put(
    bucket: Typed[V],
    key: str,
    value: V,
    *,
    ttl: Ttl | None = None,
    w: Quorum | None = None,
    sloppy: bool | None = None,
    on_minority: OnMinority | None = None,
) -> Steps[str]:
    """Stores a value, and returns its ETag."""
    written = yield from _store(bucket, key, value, ttl, w=bucket.w_or(w), sloppy=sloppy)
    report_minority(on_minority, written)
    return written.etag


def put_if(
    bucket: Typed[V], key: str, value: V, *, if_match: str | None = None, ttl: Ttl | None = None
) -> Steps[str]:
    """Stores a value, and returns its ETag.

    With `if_match` it is an edit: it reads the key, which keeps what the arguments do not name. It raises
    PreconditionFailedError unless the key has that ETag.
    """
    if if_match is None:
        return (yield from _store(bucket, key, value, ttl)).etag

    def if_listed(held: list[Version]) -> V:
        if held and (if_match == "*" or held[0].etag in re.findall(r'[^\s",]+', if_match)):
            return value
        state = f"the ETag {held[0].etag!r}" if held else "no value"
        detail = f"the `if_match` condition has failed: the key has {state}"
        raise PreconditionFailedError("precondition_failed", detail, 412, "", {"key": key})

    return (yield from _change(bucket, key, if_listed, ttl))[1]


def put_merging(
    bucket: Typed[V],
    key: str,
    value: V,
    *,
    replacing: Entry[V] | None = None,
    ttl: Ttl | None = None,
    w: Quorum | None = None,
    sloppy: bool | None = None,
    on_minority: OnMinority | None = None,
) -> Steps[str]:
    """Stores a value in place of the entry `replacing`, which an earlier read has returned.

    The key keeps what the arguments do not name. Without that entry, the write has seen no value, so the
    resolver merges it with the present ones, and the handle's time to live starts again.
    It returns the ETag of the stored value.
    """
    # The resolver might hide a value that the handle cannot return.
    data = bucket.encode(key, value)
    w = bucket.w_or(w)
    if replacing is not None:
        # If many puts have replaced the same entry, this one merges what they have left.
        with suppress(TooManySiblingsError):
            written = yield from _replace(bucket, key, data, replacing, ttl, w=w, sloppy=sloppy)
            report_minority(on_minority, written)
            return written.etag
    # The read needs no more replicas than the write. A value that it misses stays as a sibling.
    _, etag = yield from _change(
        bucket,
        key,
        lambda held: bucket.merged(key, [*bucket.values_of(key, held), value]),
        bucket.ttl_or(ttl) if replacing is None else ttl,
        r=w,
        w=w,
        sloppy=sloppy,
        on_minority=on_minority,
    )
    return etag


def _replace(
    bucket: Typed[V],
    key: str,
    data: bytes,
    entry: Entry[V],
    ttl: Ttl | None,
    *,
    w: Quorum | None,
    sloppy: bool | None,
) -> Steps[Written]:
    context = _context_of(entry, key)
    if (seen := entry._versions) is None:
        read = yield from _reads.get(bucket.caller, bucket.name, key, context=context, r=w, sloppy=sloppy)
        seen = _update.versions_of(read)
    edit = edit_of(seen, ttl=ttl, ttl_if_new=bucket.ttl, content_type=None if seen else _JSON)
    options = {"context": context, "w": w, "sloppy": sloppy, "bucket_type": bucket.type, **edit}
    return (yield from write(bucket, _writes.put, key, bucket.with_untouched(key, data, seen), **options))


def _store(bucket: Typed[V], key: str, value: V, ttl: Ttl | None, **options: Any) -> Steps[Written]:
    data = bucket.encode(key, value)
    ttl = bucket.ttl_or(ttl)
    return write(
        bucket, _writes.put, key, data, ttl=ttl, content_type=_JSON, bucket_type=bucket.type, **options
    )


def create(bucket: Typed[V], key: str, value: V, *, ttl: Ttl | None = None) -> Steps[bool]:
    """Stores a value unless the key has one. Of concurrent calls, exactly one returns True."""
    data = bucket.encode(key, value)
    written = yield from write(bucket, _update.create, key, data, ttl=bucket.ttl_or(ttl), content_type=_JSON)
    return written is not None


def update(
    bucket: Typed[V],
    key: str,
    updater: Callable[[V | None], V | NoValue],
    *,
    ttl: Ttl | None = None,
    content_type: str | None = None,
    meta: Mapping[str, str] | None = None,
    retry_for: float = RETRY_SECONDS,
    r: Quorum | None = None,
    w: Quorum | None = None,
    sloppy: bool | None = None,
    on_minority: OnMinority | None = None,
) -> Steps[V | None]:
    """Passes the value of a key, or None, to `updater`, and stores and returns the result.

    `updater` runs again if another client was first. If it raises, nothing is written. The key keeps its
    expiry, its content type and its metadata unless others are given. If `updater` returns `DELETE_KEY` or
    `UNCHANGED`, the update returns what the key then has. It must not return None. After `retry_for` seconds,
    the update raises ConflictError. It retries transient errors for ten seconds.
    """

    def compute(held: list[Version]) -> V | NoValue:
        current = bucket.merged(key, bucket.values_of(key, held)) if held else None
        return bucket.returned(key, "updater", updater(current))

    options: dict[str, Any] = {"meta": meta, "retry_for": retry_for, "sloppy": sloppy}
    options |= {"r": bucket.r_or(r), "w": bucket.w_or(w), "on_minority": on_minority}
    value, _ = yield from _change(bucket, key, compute, ttl, content_type, **options)
    return value


def _change(
    bucket: Typed[V],
    key: str,
    compute: Callable[[list[Version]], V | NoValue],
    ttl: Ttl | None,
    content_type: str | None = None,
    **options: Any,
) -> Steps[tuple[V | None, str]]:
    """Returns the value that the key then has, and the ETag of its write, which is empty without a put."""
    kept: list[Version] = []

    def merge(versions: list[Version]) -> _update.Content | NoValue:
        value = compute(versions)
        kept[:] = versions if value is NoValue.UNCHANGED else []
        if isinstance(value, NoValue):
            return value
        named_type = content_type or (None if versions else _JSON)
        data = bucket.with_untouched(key, bucket.encode(key, value), versions)
        return _update.Content(data, content_type=named_type)

    updated = yield from write(
        bucket,
        _update.update,
        key,
        merge,
        ttl=ttl,
        ttl_if_new=bucket.ttl,
        bucket_type=bucket.type,
        **options,
    )
    if updated is None:
        return (bucket.merged(key, bucket.values_of(key, kept)) if kept else None), ""
    return bucket.decode(key, updated.value), updated.etag


def increment(bucket: Typed[V], key: str, by: int = 1, *, ttl: Ttl | None = None) -> Steps[int]:
    """Adds to a number, and returns the sum. The time to live applies only to a new key."""
    return (yield from write(bucket, _writes.increment, key, by, ttl=bucket.ttl_or(ttl))).value


def touch(bucket: Typed[V], key: str, *, ttl: Ttl | None = None) -> Steps[bool]:
    """Starts the time to live of a key again. Returns False if the key has no value."""
    return (yield from write(bucket, _writes.touch, key, ttl=bucket.ttl_or(ttl))) is not None


def patch(
    bucket: Typed[V],
    key: str,
    ops: Iterable[Op],
    *,
    ttl: Ttl | None = None,
    w: Quorum | None = None,
    sloppy: bool | None = None,
) -> Steps[PatchedDocument[V]]:
    """Applies operations from the module `ops` to a document, all or none, and returns the document.

    The handle's time to live applies only to a new document.
    """
    is_default = ttl is None and bucket.ttl is not None
    ttl, w = bucket.ttl_or(ttl), bucket.w_or(w)
    patched = yield from write(
        bucket, _writes.patch, key, list(ops), ttl=ttl, keep_ttl=is_default, w=w, sloppy=sloppy
    )
    document = None
    # An error would make the caller repeat a patch that has been applied.
    with suppress(InvalidRequestError):
        if patched.document is not None:
            document = bucket.decode(key, json.dumps(patched.document).encode())
    return PatchedDocument(document=document, expires=patched.expires, minority=patched.minority)
