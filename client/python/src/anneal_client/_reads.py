"""The operations that read one key."""

import math
import re
import time

from ._caller import Answer, Call, Caller
from ._effects import Steps
from ._errors import invalid
from ._requests import Quorum, headers_of, key_call, key_path, with_query
from ._results import (
    Head,
    Missing,
    Part,
    Read,
    Siblings,
    Value,
    context_of,
    metadata_of,
    missing_of_answer,
    read_of_answer,
)

# A frozen node looks like a node that waits, so a longer wait takes several requests.
_WAIT_SECONDS_MAX = 30


def get(
    caller: Caller,
    bucket: str,
    key: str,
    *,
    context: str | None = None,
    r: Quorum | None = None,
    sloppy: bool | None = None,
    server_timeout: float | None = None,
) -> Steps[Read]:
    """Reads a key, and returns `Value`, `Siblings` or `Missing`.

    `one()` on the result gives the `Value` or None, and raises SiblingsError for siblings. With `context`,
    the result is at least as new as the read or write that returned the context.
    """
    headers = headers_of({"causal-context": context})
    answer = yield from caller.call(
        key_call("GET", bucket, key, headers, server_timeout, accepts=_is_read, r=r, sloppy=sloppy)
    )
    return read_of_answer(key, answer)


def get_range(
    caller: Caller,
    bucket: str,
    key: str,
    start: int,
    end: int | None = None,
    *,
    if_range: str | None = None,
    sibling: str | None = None,
    context: str | None = None,
    r: Quorum | None = None,
    sloppy: bool | None = None,
    server_timeout: float | None = None,
) -> Steps[Part | Siblings | Missing]:
    """Reads the bytes `value[start:end]`. A negative `start` without `end` selects the last bytes.

    `if_range` is the ETag of the parts that were read earlier. If the value has changed since, the result
    is the whole new value. A key with siblings returns them whole, unless `sibling` is the ETag of one.
    """
    if end is None:
        span = f"{start}" if start < 0 else f"{start}-"
    elif 0 <= start < end:
        span = f"{start}-{end - 1}"
    else:
        raise invalid(f"[{start}:{end}] is not a range of at least one byte")
    quoted = None if if_range is None else f'"{if_range}"'
    headers = headers_of({"causal-context": context, "range": f"bytes={span}", "if-range": quoted})
    answer = yield from caller.call(
        key_call(
            "GET", bucket, key, headers, server_timeout, accepts=_is_read, r=r, sloppy=sloppy, sibling=sibling
        )
    )
    read = read_of_answer(key, answer)
    if not isinstance(read, Value):
        return read
    position = re.fullmatch(r"bytes (\d+)-\d+/(\d+)", answer.headers.get("content-range", ""))
    offset, size = map(int, position.groups()) if position else (0, len(read.value))
    return Part(**vars(read), start=offset, size=size)


def head(
    caller: Caller,
    bucket: str,
    key: str,
    *,
    context: str | None = None,
    r: Quorum | None = None,
    sloppy: bool | None = None,
    server_timeout: float | None = None,
) -> Steps[Head | Siblings | Missing]:
    """Reads the size and the metadata of a value, without its bytes."""

    def accepts(answer: Answer) -> bool:
        # The response has no body, so a header tells a missing key from an unknown route.
        return answer.status == 300 or (answer.status == 404 and "x-replicas" in answer.headers)

    headers = headers_of({"causal-context": context})
    answer = yield from caller.call(
        key_call("HEAD", bucket, key, headers, server_timeout, accepts=accepts, r=r, sloppy=sloppy)
    )
    if answer.status == 404:
        return missing_of_answer(key, answer)
    if answer.status == 300:
        return Siblings(key=key, context=context_of(answer), siblings=(), minority=answer.is_minority)
    size = int(answer.headers.get("content-length", 0))
    return Head(
        key=key, context=context_of(answer), size=size, minority=answer.is_minority, **metadata_of(answer)
    )


def wait_for_change(
    caller: Caller, bucket: str, key: str, etag: str | None, *, wait: float = 30, r: Quorum | None = None
) -> Steps[Read | None]:
    """Waits until a key has another ETag or no value, and returns it like `get`.

    If `etag` is None, it waits until the key has a value. It returns None if that has not happened after
    `wait` seconds.
    """

    def accepts(answer: Answer) -> bool:
        return answer.status == 304 or _is_read(answer)

    def call_for(seconds: int) -> Call:
        path = with_query(key_path(bucket, key), r=r, wait=seconds)
        return Call(
            "GET", path, headers, None, seconds, accepts=accepts, remainder=remainder, key=(bucket, key)
        )

    def remainder() -> Call:
        return call_for(max(1, math.ceil(end - time.monotonic())))

    headers = headers_of({"if-none-match": "*" if etag is None else f'"{etag}"'})
    while True:
        seconds = math.ceil(min(wait, _WAIT_SECONDS_MAX))
        end = time.monotonic() + seconds
        answer = yield from caller.call(call_for(seconds))
        if answer.status != 304:
            return read_of_answer(key, answer)
        wait -= _WAIT_SECONDS_MAX
        if wait <= 0:
            return None


def _is_read(answer: Answer) -> bool:
    return answer.status == 300 or (answer.status == 404 and answer.code == "not_found")
