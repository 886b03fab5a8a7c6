"""The operations that write one key with one request."""

from collections.abc import Iterable, Mapping
from typing import Any

from ._buckets import BucketType
from ._caller import Caller
from ._effects import Steps
from ._errors import invalid
from ._requests import (
    JSON_HEADERS,
    Data,
    Quorum,
    Ttl,
    bytes_of,
    conditions,
    headers_of,
    json_body,
    key_call,
    seconds_of,
)
from ._results import Counted, Patched, Written, written_of_answer
from .ops import Op


def put(
    caller: Caller,
    bucket: str,
    key: str,
    value: Data,
    *,
    context: str | None = None,
    ttl: Ttl | None = None,
    keep_ttl: bool = False,
    content_type: str | None = None,
    meta: Mapping[str, str] | None = None,
    keep_meta: bool = False,
    if_match: str | None = None,
    if_none_match: str | None = None,
    bucket_type: BucketType | None = None,
    r: Quorum | None = None,
    w: Quorum | None = None,
    sloppy: bool | None = None,
    server_timeout: float | None = None,
) -> Steps[Written]:
    """Stores bytes, or a str as UTF-8.

    In a bucket of the default type, the value replaces only the versions that `context` covers. Without a
    context it becomes a sibling of the present value. Conditions exclude other writers only in a
    consistent bucket, and any other refuses `if_none_match` with WrongTypeError.
    Without `ttl`, the value gets the default of its bucket. With `keep_ttl`, a key that has a value keeps its
    expiry instead, and with `keep_meta` its metadata, for which a consistent key needs its ETag in
    `if_match`. With `bucket_type`, a bucket of another type refuses the write with WrongTypeError.
    """
    described = {f"x-meta-{name}": text for name, text in (meta or {}).items()}
    if len({name.lower() for name in described}) < len(described) or any(
        text != text.strip("\t\n\r ") for text in described.values()
    ):
        raise invalid("a header would change `meta`: give each name once, and no white space around its text")
    described["content-type"] = content_type or "application/octet-stream"
    headers = conditions(context, if_match, if_none_match) | headers_of(described)
    query: dict[str, Any] = {"w": w, "sloppy": sloppy, "ttl": seconds_of(ttl)}
    query |= {"keepTtl": keep_ttl or None, "keepMeta": keep_meta or None}
    call = key_call(
        "PUT", bucket, key, headers, server_timeout, bytes_of(value), r=r, bucketType=bucket_type, **query
    )
    return written_of_answer((yield from caller.call(call)))


def delete(
    caller: Caller,
    bucket: str,
    key: str,
    *,
    context: str | None = None,
    if_match: str | None = None,
    if_none_match: str | None = None,
    bucket_type: BucketType | None = None,
    r: Quorum | None = None,
    w: Quorum | None = None,
    sloppy: bool | None = None,
    server_timeout: float | None = None,
) -> Steps[Written]:
    """Deletes the versions that `context` covers, or else all that a read finds. The key may be missing.

    An lww bucket raises PreconditionFailedError if the key was written after the read of `context`.
    """
    headers = conditions(context, if_match, if_none_match)
    call = key_call(
        "DELETE", bucket, key, headers, server_timeout, r=r, w=w, sloppy=sloppy, bucketType=bucket_type
    )
    return written_of_answer((yield from caller.call(call)))


def patch(
    caller: Caller,
    bucket: str,
    key: str,
    ops: Iterable[Op],
    *,
    context: str | None = None,
    ttl: Ttl | None = None,
    keep_ttl: bool = False,
    if_match: str | None = None,
    if_none_match: str | None = None,
    r: Quorum | None = None,
    w: Quorum | None = None,
    sloppy: bool | None = None,
    server_timeout: float | None = None,
) -> Steps[Patched]:
    """Applies operations from the module `ops` to a document in a crdt bucket, all or none.

    With `context`, the patch removes only what that read has seen. Without `ttl`, the document keeps its
    expiry. With `keep_ttl`, only a new document gets `ttl`. After OutcomeUnknownError, a second call may
    count an increment twice.
    """
    headers = conditions(context, if_match, if_none_match) | JSON_HEADERS
    answer = yield from caller.call(
        key_call(
            "PATCH",
            bucket,
            key,
            headers,
            server_timeout,
            json_body({"ops": list(ops)}),
            r=r,
            w=w,
            sloppy=sloppy,
            ttl=seconds_of(ttl),
            keepTtl=keep_ttl or None,
        )
    )
    return Patched(
        **vars(written_of_answer(answer)), document=None if answer.status == 204 else answer.json()
    )


def increment(
    caller: Caller,
    bucket: str,
    key: str,
    by: int = 1,
    *,
    ttl: Ttl | None = None,
    if_match: str | None = None,
    if_none_match: str | None = None,
    server_timeout: float | None = None,
) -> Steps[Counted]:
    """Adds to a number of 64 bits in a consistent bucket.

    A missing key starts at 0, and only such a key gets `ttl`. One call counts once, even if the client has
    to repeat it. After OutcomeUnknownError, a second call may count twice.
    """
    headers = conditions(None, if_match, if_none_match)
    answer = yield from caller.call(
        key_call(
            "POST", bucket, key, headers, server_timeout, action="/increment", by=by, ttl=seconds_of(ttl)
        )
    )
    return Counted(**vars(written_of_answer(answer)), value=int(answer.body))


def touch(
    caller: Caller,
    bucket: str,
    key: str,
    *,
    ttl: Ttl | None = None,
    if_match: str | None = None,
    if_none_match: str | None = None,
    server_timeout: float | None = None,
) -> Steps[Written | None]:
    """Sets the expiry of a key in a consistent bucket, by default to the bucket's `ttl`.

    It returns None if the key has no value. Unlike a put, it cannot bring back a deleted key.
    """
    call = key_call(
        "POST",
        bucket,
        key,
        conditions(None, if_match, if_none_match),
        server_timeout,
        action="/touch",
        accepts=lambda answer: answer.code == "not_found",
        ttl=seconds_of(ttl),
    )
    answer = yield from caller.call(call)
    return None if answer.status == 404 else written_of_answer(answer)
