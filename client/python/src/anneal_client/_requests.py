"""Encodes the arguments of a call as its path, query, headers and body."""

import json
import math
import re
from collections.abc import Callable, Mapping
from contextlib import suppress
from datetime import timedelta
from typing import Literal, TypeAlias
from urllib.parse import quote

from ._caller import Answer, Call
from ._errors import invalid

Quorum: TypeAlias = int | Literal["one", "quorum", "all", "local_quorum", "each_quorum", "available"]
"""A number of replicas, or a name for one."""
Ttl: TypeAlias = int | timedelta
"""A time to live in seconds. The number 0 means that the value never expires."""
OnMinority: TypeAlias = Callable[[], object]
"""Is called for each answer without a majority, where the result has no room for the mark `minority`."""
Data: TypeAlias = bytes | bytearray | memoryview | str

JSON_HEADERS = {"content-type": b"application/json"}
# The encoded control characters and `#%./;?\`. A proxy that decodes them may change or refuse the path.
_FRAGILE = re.compile("%([01].|2[35EF]|3[BF]|5C)")


def utf8(what: str, text: object, code: str = "bad_parameter") -> bytes:
    if not isinstance(text, str):
        hint = "; decode it, or use its .hex()" if isinstance(text, bytes) else ""
        raise invalid(f"the {what} must be a str, not {type(text).__name__}{hint}", code)
    try:
        return text.encode()
    except UnicodeEncodeError:
        raise invalid(
            f"the {what} {text[:64]!r} has a lone surrogate, which UTF-8 cannot encode", code
        ) from None


def key_bytes(key: object) -> bytes:
    """Encodes a key as JSON carries it, where a lone surrogate may stand for a byte that is not UTF-8."""
    if isinstance(key, str):
        with suppress(UnicodeEncodeError):
            return key.encode(errors="surrogateescape")
    return utf8("key", key, "bad_key")


def segment(what: Literal["bucket", "key"], name: str) -> str:
    """Encodes a path segment. An empty one is refused, because the path would then name another resource."""
    encoded = utf8(what, name, "bad_key")
    if not encoded:
        raise invalid(f"the {what} is empty", "bad_key")
    # A URL loses the segments `.` and `..`. Once their dots are encoded, `with_query` protects them.
    return name.replace(".", "%2E") if name in (".", "..") else quote(encoded, safe="")


def key_path(bucket: str, key: str) -> str:
    return f"/kv/{segment('bucket', bucket)}/{segment('key', key)}"


def key_call(
    method: str,
    bucket: str,
    key: str,
    headers: Mapping[str, bytes],
    server_timeout: float | None,
    body: bytes | None = None,
    *,
    action: str = "",
    accepts: Callable[[Answer], bool] | None = None,
    **query: object,
) -> Call:
    """Builds a call on one key. `action` is a suffix of its path, such as `/touch`."""
    path = with_query(key_path(bucket, key) + action, server_timeout, **query)
    return Call(
        method,
        path,
        headers,
        body,
        server_timeout,
        accepts=accepts,
        key=(bucket, key),
        is_available_write=query.get("w") == "available",
    )


def read_quorum_of(r: Quorum | None, w: Quorum | None) -> Quorum | None:
    """Returns the quorum of the read before a write. An available write must not fail at its read."""
    return w if r is None and w == "available" else r


def with_query(path: str, server_timeout: float | None = None, **query: object) -> str:
    """Appends the parameters that are not None, and escapes the path if a proxy might change it.

    Many proxies decode `%2F` and resolve `..`, which would turn a delete of the key `../../buckets/orders`
    into a drop of that bucket.
    """
    if _FRAGILE.search(path):
        path = "/~" + path.replace("~", "%7E").replace("%", "~")
    if server_timeout == math.inf:
        raise invalid("server_timeout must be a finite number of seconds")
    if server_timeout is not None:
        query["timeout"] = math.ceil(server_timeout * 1000)
    pairs = [f"{name}={_parameter(name, value)}" for name, value in query.items() if value is not None]
    target = f"{path}?{'&'.join(pairs)}" if pairs else path
    # httpx has a limit of its own, and reports it with an error that is not an AnnealError.
    if len(target) > 60_000:
        raise invalid(
            f"the names in this call take {len(target)} bytes, which is too long for a URL", "bad_key"
        )
    return target


def _parameter(name: str, value: object) -> str:
    return json.dumps(value) if isinstance(value, int | float) else quote(utf8(name, value), safe="")


def seconds_of(ttl: Ttl | None) -> int | None:
    """Rounds a duration up, because 0 would mean that the value never expires."""
    if not isinstance(ttl, timedelta):
        return ttl
    if ttl <= timedelta(0):
        raise invalid(f"ttl is {ttl}: a duration must be above 0")
    return math.ceil(ttl.total_seconds())


def bytes_of(value: object) -> bytes:
    if isinstance(value, bytes | bytearray | memoryview):
        return bytes(value)
    if isinstance(value, str):
        return utf8("value", value)
    raise invalid(f"a value is bytes or a str, not {type(value).__name__}; encode it with json.dumps")


def json_body(document: object) -> bytes:
    try:
        return json.dumps(document, allow_nan=False, separators=(",", ":")).encode()
    except (TypeError, ValueError) as error:
        raise invalid(f"an argument cannot be sent as JSON: {error}") from None


def change_by_json(value: object, integer_max: float = math.inf) -> str | None:
    """Names a part of the value that JSON would change, or returns None."""
    parts, seen = [value], set()
    while parts:
        part = parts.pop()
        if type(part) is list or type(part) is dict:
            if type(part) is dict and any(type(name) is not str for name in part):
                return "a dict with a key that is not a str"
            # A value that contains itself is left to `json.dumps`, which refuses it.
            if id(part) not in seen:
                seen.add(id(part))
                parts += part.values() if type(part) is dict else part
        elif (type(part) is int and abs(part) > integer_max) or (
            type(part) is float and not math.isfinite(part)
        ):
            return f"the number {part}"
        elif part is not None and type(part) not in (str, bool, int, float):
            return f"a value of the type {type(part).__name__}"
    return None


def headers_of(given: Mapping[str, str | None]) -> dict[str, bytes]:
    """Encodes the headers that are not None as UTF-8."""
    headers = {}
    for name, text in given.items():
        if text is None:
            continue
        value = utf8(f"header {name!r}", text).strip(b"\t\n\r ")
        if not re.fullmatch(r"[\w!#$%&'*+.^`|~-]+", name, re.ASCII) or re.search(
            rb"[\0-\x08\n-\x1f\x7f]", value
        ):
            raise invalid(f"invalid character in header {name!r} with {text[:64]!r}")
        headers[name.lower()] = value
    return headers


def conditions(context: str | None, if_match: str | None, if_none_match: str | None) -> dict[str, bytes]:
    if "" in (if_match, if_none_match):
        raise invalid("a condition must be an ETag or '*'")
    return headers_of(
        {"causal-context": context or None, "if-match": if_match, "if-none-match": if_none_match}
    )
