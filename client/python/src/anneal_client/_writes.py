"""The operations that write one key with one request."""

from collections.abc import Iterable, Mapping

from ._caller import Call, Caller
from ._effects import Steps
from ._requests import (
    JSON_HEADERS,
    Data,
    Quorum,
    Ttl,
    bytes_of,
    conditions,
    headers_of,
    json_body,
    key_path,
    seconds_of,
    with_query,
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
    content_type: str | None = None,
    meta: Mapping[str, str] | None = None,
    if_match: str | None = None,
    if_none_match: str | None = None,
    w: Quorum | None = None,
    sloppy: bool | None = None,
    server_timeout: float | None = None,
) -> Steps[Written]:
    """Stores bytes, or a str as UTF-8.

    In a bucket of the default type, the value replaces only the versions that `context` covers. Without a
    context it becomes a sibling of the present value. Conditions exclude other writers only in a
    consistent bucket, and any other refuses `if_none_match` with WrongTypeError.
    Without `ttl`, the value gets the default of its bucket.
    """
    path = with_query(key_path(bucket, key), server_timeout, w=w, sloppy=sloppy, ttl=seconds_of(ttl))
    described = {f"x-meta-{name}": text for name, text in (meta or {}).items()}
    described["content-type"] = content_type or "application/octet-stream"
    headers = conditions(context, if_match, if_none_match) | headers_of(described)
    return written_of_answer(
        (
            yield from caller.call(
                Call("PUT", path, headers, bytes_of(value), server_timeout, key=(bucket, key))
            )
        )
    )


def delete(
    caller: Caller,
    bucket: str,
    key: str,
    *,
    context: str | None = None,
    if_match: str | None = None,
    if_none_match: str | None = None,
    w: Quorum | None = None,
    sloppy: bool | None = None,
    server_timeout: float | None = None,
) -> Steps[Written]:
    """Deletes the versions that `context` covers, or else all that a read finds. The key may be missing."""
    path = with_query(key_path(bucket, key), server_timeout, w=w, sloppy=sloppy)
    headers = conditions(context, if_match, if_none_match)
    return written_of_answer(
        (yield from caller.call(Call("DELETE", path, headers, None, server_timeout, key=(bucket, key))))
    )


def patch(
    caller: Caller,
    bucket: str,
    key: str,
    ops: Iterable[Op],
    *,
    context: str | None = None,
    ttl: Ttl | None = None,
    if_match: str | None = None,
    if_none_match: str | None = None,
    w: Quorum | None = None,
    sloppy: bool | None = None,
    server_timeout: float | None = None,
) -> Steps[Patched]:
    """Applies operations from the module `ops` to a document in a crdt bucket, all or none.

    With `context`, the patch removes only what that read has seen. Without `ttl`, the document keeps its
    expiry. After OutcomeUnknownError, a second call may count an increment twice.
    """
    path = with_query(key_path(bucket, key), server_timeout, w=w, sloppy=sloppy, ttl=seconds_of(ttl))
    headers = conditions(context, if_match, if_none_match) | JSON_HEADERS
    answer = yield from caller.call(
        Call("PATCH", path, headers, json_body({"ops": list(ops)}), server_timeout, key=(bucket, key))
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

    A missing key starts at 0, and only such a key gets `ttl`. After OutcomeUnknownError, a second call may
    count twice.
    """
    path = with_query(f"{key_path(bucket, key)}/increment", server_timeout, by=by, ttl=seconds_of(ttl))
    headers = conditions(None, if_match, if_none_match)
    answer = yield from caller.call(Call("POST", path, headers, None, server_timeout, key=(bucket, key)))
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
    path = with_query(f"{key_path(bucket, key)}/touch", server_timeout, ttl=seconds_of(ttl))
    headers = conditions(None, if_match, if_none_match)
    call = Call(
        "POST",
        path,
        headers,
        None,
        server_timeout,
        accepts=lambda answer: answer.code == "not_found",
        key=(bucket, key),
    )
    answer = yield from caller.call(call)
    return None if answer.status == 404 else written_of_answer(answer)
