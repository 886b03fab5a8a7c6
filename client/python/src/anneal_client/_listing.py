"""Lists the keys of a bucket in the order of their UTF-8 bytes."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

from ._caller import Call, Caller
from ._effects import Emit, Steps, Stream, T
from ._errors import invalid
from ._requests import OnMinority, Quorum, segment, with_query
from ._results import KeyDetails, Marked, Siblings, Value, details_of_json, read_of_json, report_minority

KEYS_PER_PAGE = 1000


@dataclass(frozen=True, kw_only=True)
class Page(Marked):
    """One page of a listing. It may be short or empty although more keys follow."""

    keys: Sequence[str]
    items: Sequence[Value | Siblings]
    """With `values=True`, one for each key. Otherwise empty."""
    details: Sequence[KeyDetails]
    """With `details=True`, one for each key. Otherwise empty."""
    cursor: str | None
    """Selects the next page. It is None on the last page."""


def page(
    caller: Caller,
    bucket: str,
    *,
    prefix: str | None = None,
    start: str | None = None,
    end: str | None = None,
    reverse: bool = False,
    limit: int | None = None,
    cursor: str | None = None,
    values: bool = False,
    details: bool = False,
    r: Quorum | None = None,
    sloppy: bool | None = None,
    server_timeout: float | None = None,
) -> Steps[Page]:
    """Returns one page of at most `limit` keys, with the cursor of the next page.

    `values` adds their values, and `details` adds what `head` tells about them. Pass only one of the two.
    """
    path = with_query(
        f"/kv/{segment('bucket', bucket)}",
        server_timeout,
        prefix=prefix,
        start=start,
        end=end,
        reverse=reverse,
        cursor=cursor,
        limit=limit,
        values=values,
        details=details or None,
        r=r,
        sloppy=sloppy,
    )
    answer = yield from caller.call(Call("GET", path, server_timeout=server_timeout))
    body = answer.json("keys", "details") if details else answer.json("keys")
    # Each key has the mark of its page, because an iteration shows no pages.
    mark = {"minority": answer.is_minority}
    return Page(
        keys=body["keys"],
        items=[read_of_json(item["key"], item | mark) for item in body.get("items", ())],
        details=[details_of_json(fields | mark) for fields in body.get("details", ())],
        cursor=body.get("cursor"),
        minority=answer.is_minority,
    )


def keys(
    caller: Caller,
    bucket: str,
    *,
    prefix: str | None = None,
    start: str | None = None,
    end: str | None = None,
    reverse: bool = False,
    limit: int | None = None,
    r: Quorum | None = None,
    sloppy: bool | None = None,
    server_timeout: float | None = None,
    on_minority: OnMinority | None = None,
) -> Stream[str]:
    """Yields up to `limit` keys in order, and fetches the pages as they are needed.

    `start` is inclusive and `end` is exclusive, also with `reverse`. A listing is not a snapshot.
    """
    return _pages(
        caller,
        bucket,
        limit,
        lambda found: found.keys,
        on_minority,
        prefix=prefix,
        start=start,
        end=end,
        reverse=reverse,
        r=r,
        sloppy=sloppy,
        server_timeout=server_timeout,
    )


def items(
    caller: Caller,
    bucket: str,
    *,
    prefix: str | None = None,
    start: str | None = None,
    end: str | None = None,
    reverse: bool = False,
    limit: int | None = None,
    r: Quorum | None = None,
    sloppy: bool | None = None,
    server_timeout: float | None = None,
    on_minority: OnMinority | None = None,
) -> Stream[Value | Siblings]:
    """Works like `keys`, but yields a `Value` or `Siblings` for each key. Both have `key` and `one()`."""
    return _pages(
        caller,
        bucket,
        limit,
        lambda found: found.items,
        on_minority,
        prefix=prefix,
        start=start,
        end=end,
        reverse=reverse,
        values=True,
        r=r,
        sloppy=sloppy,
        server_timeout=server_timeout,
    )


def details(
    caller: Caller,
    bucket: str,
    *,
    prefix: str | None = None,
    start: str | None = None,
    end: str | None = None,
    reverse: bool = False,
    limit: int | None = None,
    r: Quorum | None = None,
    sloppy: bool | None = None,
    server_timeout: float | None = None,
    on_minority: OnMinority | None = None,
) -> Stream[KeyDetails]:
    """Works like `keys`, but yields what `head` tells about each key. It reads no large value."""
    return _pages(
        caller,
        bucket,
        limit,
        lambda found: found.details,
        on_minority,
        prefix=prefix,
        start=start,
        end=end,
        reverse=reverse,
        details=True,
        r=r,
        sloppy=sloppy,
        server_timeout=server_timeout,
    )


def _pages(
    caller: Caller,
    bucket: str,
    left: int | None,
    select: Callable[[Page], Sequence[T]],
    on_minority: OnMinority | None,
    **options: Any,
) -> Stream[T]:
    if left is not None and left < 0:
        raise invalid(f"limit is {left}: it must be at least 0")
    cursor = None
    while left != 0:
        limit = min(left or KEYS_PER_PAGE, KEYS_PER_PAGE)
        found: Page = yield from page(caller, bucket, limit=limit, cursor=cursor, **options)
        report_minority(on_minority, found)
        for item in select(found):
            yield Emit(item)
        if (cursor := found.cursor) is None:
            return
        if left is not None:
            left -= len(found.keys)
