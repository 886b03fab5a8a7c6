"""The operations of a batch. Each has the meaning and the result of the client's method with its name."""

import json
from base64 import b64decode, b64encode
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Any, Generic, TypeAlias, TypeVar

from ._arguments import checked
from ._caller import Call, Caller, is_node_unavailable
from ._effects import Steps
from ._errors import AnnealError, BatchError, error_of
from ._requests import (
    JSON_HEADERS,
    Data,
    Quorum,
    Ttl,
    bytes_of,
    json_body,
    key_bytes,
    seconds_of,
    utf8,
    with_query,
)
from ._results import Counted, Patched, Read, Written, missing_of_json, read_of_json, written_of_json
from .ops import Op

__all__ = ["Operation", "delete", "get", "increment", "patch", "put", "touch"]

_T_co = TypeVar("_T_co", covariant=True)
_Fields: TypeAlias = Mapping[str, Any]


@dataclass(frozen=True)
class Operation(Generic[_T_co]):
    """One operation of a batch, and the type of its result."""

    _fields: _Fields
    _decode: Callable[[_Fields], _T_co]

    @property
    def _is_write(self) -> bool:
        return bool(self._fields["op"] != "get")


@checked
def get(bucket: str, key: str) -> Operation[Read]:
    def decode(result: _Fields) -> Read:
        return missing_of_json(key, result) if result["status"] == 404 else read_of_json(key, result)

    return Operation(_fields("get", bucket, key), decode)


@checked
def put(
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
) -> Operation[Written]:
    fields = _fields(
        "put",
        bucket,
        key,
        value=b64encode(bytes_of(value)).decode(),
        contentType=content_type,
        meta=None if meta is None else dict(meta),
        keepMeta=keep_meta or None,
        context=context,
        ttl=seconds_of(ttl),
        keepTtl=keep_ttl or None,
        ifMatch=if_match,
        ifNoneMatch=if_none_match,
    )
    return Operation(fields, written_of_json)


@checked
def delete(
    bucket: str,
    key: str,
    *,
    context: str | None = None,
    if_match: str | None = None,
    if_none_match: str | None = None,
    only_seen: bool = False,
) -> Operation[Written]:
    """With `only_seen` and a `context`, a crdt bucket refuses the delete if the key has changed.

    An lww bucket does so with every `context`. The result is then a PreconditionFailedError.
    """
    fields = _fields(
        "delete",
        bucket,
        key,
        context=context,
        ifMatch=if_match,
        ifNoneMatch=if_none_match,
        onlySeen=only_seen or None,
    )
    return Operation(fields, written_of_json)


@checked
def patch(
    bucket: str,
    key: str,
    ops: Iterable[Op],
    *,
    context: str | None = None,
    ttl: Ttl | None = None,
    keep_ttl: bool = False,
    if_match: str | None = None,
    if_none_match: str | None = None,
) -> Operation[Patched]:
    def decode(result: _Fields) -> Patched:
        document = json.loads(b64decode(result["value"])) if "value" in result else None
        return Patched(**vars(written_of_json(result)), document=document)

    fields = _fields(
        "patch",
        bucket,
        key,
        ops=list(ops),
        context=context,
        ttl=seconds_of(ttl),
        keepTtl=keep_ttl or None,
        ifMatch=if_match,
        ifNoneMatch=if_none_match,
    )
    return Operation(fields, decode)


@checked
def increment(
    bucket: str,
    key: str,
    by: int = 1,
    *,
    ttl: Ttl | None = None,
    if_match: str | None = None,
    if_none_match: str | None = None,
) -> Operation[Counted]:
    def decode(result: _Fields) -> Counted:
        return Counted(**vars(written_of_json(result)), value=int(b64decode(result["value"])))

    fields = _fields(
        "increment", bucket, key, by=str(by), ttl=seconds_of(ttl), ifMatch=if_match, ifNoneMatch=if_none_match
    )
    return Operation(fields, decode)


@checked
def touch(
    bucket: str,
    key: str,
    *,
    ttl: Ttl | None = None,
    if_match: str | None = None,
    if_none_match: str | None = None,
) -> Operation[Written | None]:
    def decode(result: _Fields) -> Written | None:
        return None if result["status"] == 404 else written_of_json(result)

    fields = _fields("touch", bucket, key, ttl=seconds_of(ttl), ifMatch=if_match, ifNoneMatch=if_none_match)
    return Operation(fields, decode)


def _fields(op: str, bucket: str, key: str, **optional: object) -> _Fields:
    """Returns an operation as JSON. The optional fields have their names in JSON, and None omits one."""
    utf8("bucket", bucket, "bad_key")
    key_bytes(key)
    given = {name: value for name, value in optional.items() if value is not None}
    return {"op": op, "bucket": bucket, "key": key, **given}


def run(
    caller: Caller,
    operations: Iterable[Operation[_T_co]],
    *,
    r: Quorum | None = None,
    w: Quorum | None = None,
    sloppy: bool | None = None,
    server_timeout: float | None = None,
) -> Steps[list[_T_co]]:
    """Runs up to 1000 operations from the module `batch` in one request, and returns their results in order.

    A batch is not atomic. If some operations fail, it raises BatchError, which has all results.
    """
    listed = list(operations)
    if not listed:
        return []
    only_reads = not any(operation._is_write for operation in listed)
    path = with_query("/kv/batch", server_timeout, r=r, w=w, sloppy=sloppy)
    body = json_body({"ops": [operation._fields for operation in listed]})
    call = Call(
        "POST",
        path,
        JSON_HEADERS,
        body,
        server_timeout,
        is_safe_to_retry=only_reads,
        is_available_write=w == "available",
    )
    answer = yield from caller.call(call)
    outcomes = answer.json("results")["results"]
    # A node that is cut off answers a batch with 200, and fails its operations.
    if only_reads and all(outcome.get("code") == "quorum_unavailable" for outcome in outcomes):
        caller.avoid(answer.node)
        answer = yield from caller.call(call)
        outcomes = answer.json("results")["results"]
    return _decode_all(caller, answer.node, listed, outcomes)


def _decode_all(
    caller: Caller, node: str, operations: list[Operation[_T_co]], outcomes: list[_Fields]
) -> list[_T_co]:
    """Decodes the outcomes that a node has sent. Raises BatchError if any operation has failed."""
    results: list[Any] = []
    may_be_applied = False
    for operation, result in zip(operations, outcomes, strict=True):
        if result["status"] < 400 or result["code"] == "not_found":
            results.append(operation._decode(result))
            may_be_applied |= operation._is_write and result["status"] < 400
        else:
            error = error_of(node, result["status"], result, is_sent_write=operation._is_write)
            results.append(error)
            may_be_applied |= error.may_be_applied
            if is_node_unavailable(error):
                caller.avoid(node)
    if failed := [result for result in results if isinstance(result, AnnealError)]:
        detail = f"{len(failed)} of {len(results)} operations failed, the first with {failed[0].code}"
        failure = BatchError("batch_failed", f"{detail}: {failed[0].detail}", 200, node)
        failure.results = results
        failure.may_be_applied = may_be_applied
        raise failure
    return results
