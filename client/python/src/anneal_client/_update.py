"""The operations that tie a write to a read.

docs/internals/requests.md#repeats-by-a-client explains what they may repeat.
"""

import enum
from collections.abc import Callable, Mapping
from dataclasses import KW_ONLY, dataclass, replace
from typing import Any, Final, TypeAlias

from ._buckets import BucketType
from ._caller import Caller
from ._edit import edit_of
from ._effects import Sleep, Steps, TakeTurn
from ._errors import AnnealError, PreconditionFailedError, WrongTypeError
from ._reads import get
from ._requests import Data, OnMinority, Quorum, Ttl, bytes_of, key_path, read_quorum_of
from ._results import Missing, Read, Siblings, Version, Written, report_minority
from ._retry import RETRY_SECONDS, UpdateRetries, kept_losing
from ._writes import delete, put


@dataclass(frozen=True)
class Content:
    """A result of `merge` that has its own content type or metadata."""

    value: Data
    _: KW_ONLY
    content_type: str | None = None
    meta: Mapping[str, str] | None = None


@dataclass(frozen=True, kw_only=True)
class Updated(Written):
    """An update has succeeded. `value` is what it wrote."""

    value: bytes


class NoValue(enum.Enum):
    """The function of an update returns one of these to delete the key, or to write nothing."""

    DELETE_KEY = enum.auto()
    UNCHANGED = enum.auto()


DELETE_KEY: Final = NoValue.DELETE_KEY
UNCHANGED: Final = NoValue.UNCHANGED
Merge: TypeAlias = Callable[[list[Version]], Data | Content | NoValue]


def update(
    caller: Caller,
    bucket: str,
    key: str,
    merge: Merge,
    *,
    ttl: Ttl | None = None,
    ttl_if_new: Ttl | None = None,
    content_type: str | None = None,
    meta: Mapping[str, str] | None = None,
    bucket_type: BucketType | None = None,
    retry_for: float = RETRY_SECONDS,
    r: Quorum | None = None,
    w: Quorum | None = None,
    sloppy: bool | None = None,
    server_timeout: float | None = None,
    on_minority: OnMinority | None = None,
) -> Steps[Updated | None]:
    """Reads a key, passes the list of its values to `merge`, and writes the result in their place.

    `merge` is a plain function. It gets no value for a missing key, and several after concurrent writes. If
    it raises, nothing is written. It may run again, but only if its earlier result was certainly not stored.
    If it returns `DELETE_KEY` or `UNCHANGED`, the update returns None.

    In a consistent bucket this is a compare-and-set, which starts again if another client was first.
    An lww or crdt bucket refuses the write with WrongTypeError.
    After `retry_for` seconds, it raises ConflictError. It retries transient errors for ten seconds, and an
    unknown outcome not at all.
    Updates of one key by one client run one after the other, so `merge` must not update its own key.
    The key keeps its expiry, its content type and its metadata unless others are given. `ttl=0` removes the
    expiry, and `meta={}` the metadata.
    `ttl_if_new` applies only to a key without a value.
    """
    yield TakeTurn(key_path(bucket, key))
    retries = UpdateRetries(retry_for)
    limits: dict[str, Any] = {"r": r, "sloppy": sloppy, "server_timeout": server_timeout}
    while True:
        try:
            read = yield from get(
                caller, bucket, key, r=read_quorum_of(r, w), sloppy=sloppy, server_timeout=server_timeout
            )
        except AnnealError as error:
            yield Sleep(retries.pause_after(error, may_retry=error.is_transient))
            continue
        report_minority(on_minority, read)
        versions = versions_of(read)
        merged = merge(list(versions))
        if merged is UNCHANGED or (merged is DELETE_KEY and not versions):
            return None
        # The write is retried only while nothing can have been stored. After an unknown outcome, a second
        # write could bring back a value that another client has replaced, and a second merge would count
        # twice.
        needs_read = False
        while not needs_read:
            try:
                if isinstance(merged, NoValue):
                    deleted = yield from delete(
                        caller, bucket, key, w=w, bucket_type=bucket_type, **{**_basis_of(read), **limits}
                    )
                    report_minority(on_minority, deleted)
                    return None
                content = merged if isinstance(merged, Content) else Content(merged)
                value = bytes_of(content.value)
                edit = edit_of(
                    versions,
                    ttl=ttl,
                    ttl_if_new=ttl_if_new,
                    content_type=content.content_type or content_type,
                    meta=meta if content.meta is None else content.meta,
                )
                options = {"w": w, **_basis_of(read), **edit, **limits}
                written = yield from _put_unless_lossy(caller, bucket, key, value, bucket_type, options)
                report_minority(on_minority, written)
                marked = replace(written, minority=read.minority or written.minority)
                return Updated(**vars(marked), value=value)
            except AnnealError as error:
                has_lost = error.code in ("precondition_failed", "conflict") and not error.may_be_applied
                needs_read = has_lost or error.code in ("too_many_siblings", "stale")
                may_retry = not error.may_be_applied and (needs_read or error.is_transient)
                yield Sleep(
                    retries.pause_after(kept_losing(error, key) if has_lost else error, may_retry=may_retry)
                )


def _put_unless_lossy(
    caller: Caller, bucket: str, key: str, value: bytes, meant: BucketType | None, options: Mapping[str, Any]
) -> Steps[Written]:
    """Puts a value that is based on a read, unless the bucket would let it replace a later write."""

    def refusal(present: object) -> WrongTypeError:
        detail = (
            f"bucket {bucket!r} has the type {present}, where this write could undo a change that its read "
            "has not seen, so nothing was written: use a consistent bucket, a patch in a crdt bucket, or a "
            "plain put of the whole value"
        )
        return WrongTypeError("wrong_type", detail)

    if meant == "lww":
        raise refusal(meant)
    if meant is not None or "context" not in options:
        return (yield from put(caller, bucket, key, value, bucket_type=meant, **options))
    try:
        return (yield from put(caller, bucket, key, value, bucket_type="siblings", **options))
    except WrongTypeError as error:
        raise refusal(error.problem.get("bucketType")) from error


def versions_of(read: Read) -> list[Version]:
    if isinstance(read, Missing):
        return []
    return list(read.siblings) if isinstance(read, Siblings) else [read]


def _basis_of(read: Read) -> Mapping[str, str | None]:
    """Ties a write to its read: by a condition in a consistent bucket, and by the context in any other."""
    if isinstance(read, Siblings) or read.revision is None:
        return {"context": read.context}
    return {"if_none_match": "*"} if isinstance(read, Missing) else {"if_match": read.etag}


def create(
    caller: Caller,
    bucket: str,
    key: str,
    value: Data,
    *,
    ttl: Ttl | None = None,
    content_type: str | None = None,
    meta: Mapping[str, str] | None = None,
) -> Steps[Written | None]:
    """Stores a value in a consistent bucket, or returns None if the key already has one.

    Of concurrent callers exactly one succeeds. Any other type of bucket cannot promise that, so the call
    raises WrongTypeError there and writes nothing.
    """
    try:
        return (
            yield from put(
                caller, bucket, key, value, if_none_match="*", ttl=ttl, content_type=content_type, meta=meta
            )
        )
    except PreconditionFailedError:
        return None
