"""Follows the changes of a bucket, across failures of nodes."""

import json
import logging
import random
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from typing import TypeAlias

from ._caller import Call, Caller, unreachable
from ._effects import Emit, NoResponseError, Receive, Sleep, Stream, T
from ._errors import AnnealError, CursorExpiredError, error_of, invalid
from ._requests import segment, with_query
from ._results import Siblings, Value, read_of_json

_PAUSE_SECONDS_MIN = 0.1
_PAUSE_SECONDS_MAX = 5.0
_log = logging.getLogger("anneal_client")


@dataclass(frozen=True, kw_only=True)
class PutEvent:
    """A key has a value."""

    key: str
    etag: str
    cursor: str
    read: Value | Siblings | None
    """The values of the key, or None if the watch has `values=False`."""

    def one(self) -> Value:
        """Returns the only value, or raises SiblingsError."""
        if self.read is None:
            raise invalid("the event has no value, because the watch has values=False")
        return self.read.one()


@dataclass(frozen=True, kw_only=True)
class DeleteEvent:
    """A key was deleted or has expired."""

    key: str
    cursor: str


@dataclass(frozen=True, kw_only=True)
class SyncedEvent:
    """The watch has caught up. It comes after the present keys, and again after each reconnection."""

    cursor: str


Event: TypeAlias = PutEvent | DeleteEvent | SyncedEvent
OnRetry: TypeAlias = Callable[[AnnealError], object]


def watch(
    caller: Caller,
    bucket: str,
    *,
    prefix: str | None = None,
    values: bool = True,
    initial: bool = True,
    since: str | None = None,
    on_retry: OnRetry | None = None,
) -> Stream[Event]:
    """Yields a PutEvent for each present key, then a SyncedEvent, then an event for each change or expiry.

    An event may repeat, and intermediate values may be skipped. `initial=False` leaves out the present keys.
    `since` is the cursor of an event of an earlier watch with the same bucket and prefix.

    If its node fails, the watch calls `on_retry` and continues on another node. It ends when the client is
    closed. It raises CursorExpiredError if it may have missed a delete, or the bucket was dropped.
    """
    query = {"prefix": prefix, "values": values, "initial": initial}
    return _Watch(caller, bucket, query, since, on_retry).follow(lambda event: event)


def mirror(
    caller: Caller, bucket: str, *, prefix: str | None = None, on_retry: OnRetry | None = None
) -> Stream[dict[str, Value | Siblings]]:
    """Yields a new dict of all keys with the prefix: once it has them all, and then after each change.

    It continues after failures of nodes, expired cursors and drops, and ends when the client is closed. Each
    change copies the dict, so this suits small sets of keys such as settings.
    """
    state: dict[str, Value | Siblings] = {}
    is_complete = False

    def apply(event: Event) -> dict[str, Value | Siblings] | None:
        """Applies an event. Returns a copy of the state, or None until the watch has caught up once."""
        nonlocal is_complete
        if isinstance(event, SyncedEvent):
            is_complete = True
        elif isinstance(event, PutEvent) and event.read is not None:
            state[event.key] = event.read
        else:
            state.pop(event.key, None)
        return dict(state) if is_complete else None

    while not caller.is_closed:
        query = {"prefix": prefix, "values": True}
        try:
            yield from _Watch(caller, bucket, query, since=None, on_retry=on_retry).follow(apply)
        except CursorExpiredError:
            state, is_complete = {}, False
            yield Sleep(random.uniform(0, _PAUSE_SECONDS_MIN))


@dataclass
class _Watch:
    """One watch, across all its connections."""

    caller: Caller
    bucket: str
    query: Mapping[str, object]
    since: str | None
    """The cursor at which the next connection continues."""
    on_retry: OnRetry | None
    pause: float = 0
    """The longest pause before the last reconnection, in seconds. An event resets it."""

    def follow(self, convert: Callable[[Event], T | None]) -> Stream[T]:
        """Emits each converted event, and reconnects after transient errors. A None is left out."""
        while not self.caller.is_closed:
            try:
                yield from self._read_stream(convert)
            except AnnealError as error:
                if self.caller.is_closed:
                    return
                if not error.is_transient:
                    raise
                self.caller.avoid(error.node)
                _log.info("The watch of bucket %r reconnects: %s", self.bucket, error.detail)
                if self.on_retry is not None:
                    self.on_retry(error)
                # The jitter keeps the watchers of a failed node from arriving at the next one together.
                self.pause = min(max(2 * self.pause, _PAUSE_SECONDS_MIN), _PAUSE_SECONDS_MAX)
                yield Sleep(random.uniform(self.pause / 2, self.pause))

    def _read_stream(self, convert: Callable[[Event], T | None]) -> Stream[T]:
        path = with_query(f"/watch/{segment('bucket', self.bucket)}", None, **self.query, since=self.since)
        answer = yield from self.caller.call(Call("GET", path, is_stream=True))
        if answer.status != 200 or not answer.headers.get("content-type", "").startswith("text/event-stream"):
            raise answer.unexpected()
        parser = _EventParser()
        while not self.caller.is_closed:
            chunk = yield Receive()
            if not isinstance(chunk, bytes):
                failure = chunk or NoResponseError("the stream has ended", was_sent=True)
                raise unreachable(answer.node, failure, is_write=False)
            for fields in parser.feed(chunk):
                event = _event_of(answer.node, fields)
                if "id" in fields:
                    self.since = fields["id"]
                    self.pause = 0
                if event is not None and (item := convert(event)) is not None:
                    yield Emit(item)


class _EventParser:
    """Splits a stream of server-sent events.

    A node sends each field of an event on one line, which ends with LF. An empty line ends the event.
    """

    def __init__(self) -> None:
        self._line = bytearray()
        self._fields: dict[str, str] = {}

    def feed(self, chunk: bytes) -> Iterator[dict[str, str]]:
        """Yields the fields of each event that the chunk completes."""
        *line_ends, unfinished = chunk.split(b"\n")
        for line_end in line_ends:
            line = self._line + line_end
            self._line.clear()
            if line:
                name, _, text = line.decode().partition(": ")
                self._fields[name] = text
            else:
                fields, self._fields = self._fields, {}
                yield fields
        self._line += unfinished


def _event_of(node: str, fields: Mapping[str, str]) -> Event | None:
    """Returns None for an event that only moves the cursor. Raises the problem of an `error` event."""
    kind, cursor = fields.get("event"), fields.get("id", "")
    if kind == "synced":
        return SyncedEvent(cursor=cursor)
    if kind not in ("put", "delete", "error"):
        return None
    data = json.loads(fields["data"])
    if kind == "error":
        raise error_of(node, data["status"], data, is_sent_write=False)
    if kind == "delete":
        return DeleteEvent(key=data["key"], cursor=cursor)
    read = read_of_json(data["key"], data) if "value" in data or "siblings" in data else None
    return PutEvent(key=data["key"], etag=data["etag"], cursor=cursor, read=read)
