"""The watch and the mirror of a typed handle."""

import math
from dataclasses import dataclass
from typing import Generic

from . import _watch
from ._effects import Sleep, Steps, Stream, mapped
from ._errors import AnnealError, CursorExpiredError, InvalidRequestError
from ._results import Siblings, Value
from ._retry import Retries
from ._typed import OnInvalid, Typed, V, check_type
from ._watch import DeleteEvent, Event, OnRetry, PutEvent, SyncedEvent


@dataclass(frozen=True, kw_only=True)
class ValueEvent(Generic[V]):
    """A key of a handle has a value."""

    key: str
    value: V
    cursor: str


def watch(
    bucket: Typed[V],
    *,
    prefix: str | None = None,
    initial: bool = True,
    since: str | None = None,
    on_retry: OnRetry | None = None,
    on_invalid: OnInvalid | None = None,
) -> Stream[ValueEvent[V] | DeleteEvent | SyncedEvent]:
    """Yields a ValueEvent for each present key, then a SyncedEvent, then an event for each change.

    The client's `watch` has the rules. It treats an invalid value as `entries` does.
    """

    may_restart = False

    def convert(event: Event) -> ValueEvent[V] | DeleteEvent | SyncedEvent | None:
        nonlocal may_restart
        may_restart &= isinstance(event, SyncedEvent)
        if not isinstance(event, PutEvent):
            return event
        assert event.read is not None
        try:
            return ValueEvent(key=event.key, value=bucket.entry_of(event.read).value, cursor=event.cursor)
        except InvalidRequestError as error:
            if on_invalid is None:
                raise
            on_invalid(event.key, error)
            return None

    while True:
        yield from _check_type_once_reachable(bucket)
        # The first write gives a bucket its type, which expires the cursors. The watch then goes on.
        may_restart = since is None and not bucket.has_type and bucket.seen_type != bucket.type
        events = _watch.watch(
            bucket.caller, bucket.name, prefix=prefix, initial=initial, since=since, on_retry=on_retry
        )
        try:
            return (yield from mapped(events, convert))
        except CursorExpiredError:
            if not may_restart:
                raise
            initial = True


def mirror(
    bucket: Typed[V], *, prefix: str | None = None, on_invalid: OnInvalid | None = None
) -> Stream[dict[str, V]]:
    """Yields all values by their keys once it has loaded them, and again after each change.

    It treats an invalid value as `entries` does.
    """
    yield from _check_type_once_reachable(bucket)
    previous: dict[str, Value | Siblings] = {}

    def convert(state: dict[str, Value | Siblings]) -> dict[str, V]:
        nonlocal previous
        values = {}
        for key, read in state.items():
            try:
                values[key] = bucket.entry_of(read).value
            except InvalidRequestError as error:
                if on_invalid is None:
                    raise
                if previous.get(key) != read:
                    on_invalid(key, error)
        previous = state
        return values

    yield from mapped(_watch.mirror(bucket.caller, bucket.name, prefix=prefix), convert)


def _check_type_once_reachable(bucket: Typed[V]) -> Steps[None]:
    retries = Retries(math.inf)
    while not bucket.caller.is_closed:
        try:
            yield from check_type(bucket)
            break
        except AnnealError as error:
            yield Sleep(retries.pause_after(error, may_retry=error.is_transient))
