"""The operations that tie a write to a read. Decision 0038 explains what they may repeat."""

from collections.abc import Callable, Mapping
from dataclasses import KW_ONLY, dataclass
from typing import Any, Literal, TypeAlias

from ._caller import Caller
from ._effects import Sleep, Steps, TakeTurn
from ._errors import AnnealError, PreconditionFailedError, not_consistent
from ._reads import get
from ._requests import Data, Quorum, Ttl, bytes_of, key_path
from ._results import Missing, Read, Siblings, Version, Written
from ._retry import Retries
from ._writes import put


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


Merge: TypeAlias = Callable[[list[Version]], Data | Content]


def update(
    caller: Caller,
    bucket: str,
    key: str,
    merge: Merge,
    *,
    ttl: Ttl | None = None,
    content_type: str | None = None,
    meta: Mapping[str, str] | None = None,
    retry_for: float = 10,
    r: Quorum | None = None,
    w: Quorum | None = None,
    sloppy: bool | None = None,
    server_timeout: float | None = None,
) -> Steps[Updated]:
    """Reads a key, passes the list of its values to `merge`, and writes the result in their place.

    `merge` is a plain function. It gets no value for a missing key, and several after concurrent writes. If
    it raises, nothing is written. It may run again, but only if its earlier result was certainly not stored.

    In a consistent bucket this is a compare-and-set, which starts again if another client was first.
    Transient errors are retried for `retry_for` seconds. Updates of one key by one client run one after the
    other, so `merge` must not update its own key. The earlier expiry and metadata are not carried over.
    """
    yield TakeTurn(key_path(bucket, key))
    retries = Retries(retry_for)
    limits: dict[str, Any] = {"sloppy": sloppy, "server_timeout": server_timeout}
    while True:
        try:
            read = yield from get(caller, bucket, key, r=r, **limits)
        except AnnealError as error:
            yield Sleep(retries.pause_after(error, may_retry=error.is_transient))
            continue
        merged = merge(_versions_of(read))
        content = merged if isinstance(merged, Content) else Content(merged)
        value = bytes_of(content.value)
        options = {
            "ttl": ttl,
            "w": w,
            "content_type": content.content_type or content_type,
            "meta": meta if content.meta is None else content.meta,
            **_basis_of(read),
            **limits,
        }
        if written := (yield from _write(caller, bucket, key, value, options, retries)):
            return Updated(**vars(written), value=value)


def _write(
    caller: Caller, bucket: str, key: str, value: bytes, options: Mapping[str, Any], retries: Retries
) -> Steps[Written | None]:
    """Returns None if the write was certainly not stored, and needs a newer read.

    A failed write is sent again with the same bytes and context, which at worst leaves two equal siblings.
    Merging again would be wrong: a write of 5 + 1 times out but is stored, the next read finds 6, and the
    next write stores 7.
    """
    while True:
        try:
            return (yield from put(caller, bucket, key, value, **options))
        except AnnealError as error:
            may_be_applied = retries.may_be_applied or error.may_be_applied
            step = _step_after(error, may_be_applied, is_conditional="context" not in options)
            yield Sleep(retries.pause_after(error, may_retry=step != "fail"))
        if step == "read":
            return None


def _step_after(
    error: AnnealError, may_be_applied: bool, *, is_conditional: bool
) -> Literal["fail", "read", "repeat"]:
    # If a compare-and-set were sent again, a 412 would not tell which client was first.
    if may_be_applied and is_conditional:
        return "fail"
    if error.code == "precondition_failed":
        return "read"
    # A newer context covers more siblings, and names no version that a restore has taken back.
    if error.code in ("too_many_siblings", "stale"):
        return "repeat" if may_be_applied else "read"
    return "repeat" if error.is_transient else "fail"


def _versions_of(read: Read) -> list[Version]:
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
    read = yield from get(caller, bucket, key)
    if isinstance(read, Siblings) or read.revision is None:
        raise not_consistent(bucket, "`create`")
    if read:
        return None
    try:
        return (
            yield from put(
                caller, bucket, key, value, if_none_match="*", ttl=ttl, content_type=content_type, meta=meta
            )
        )
    except PreconditionFailedError:
        return None
