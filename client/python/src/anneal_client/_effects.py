"""The boundary between the logic of the client and its I/O.

Every operation is a generator that yields effects and receives their outcomes. `Client` performs the
effects by blocking, and `AsyncClient` by awaiting, so both run the same logic.
"""

from collections.abc import Callable, Generator, Mapping
from dataclasses import dataclass
from typing import Any, Generic, TypeAlias, TypeVar

T = TypeVar("T")
U = TypeVar("U")
SILENCE_POLL_SECONDS = 0.05


@dataclass(frozen=True)
class Send:
    """Sends a request. The outcome is a `Response` or a `NoResponseError`."""

    method: str
    url: str
    headers: Mapping[str, bytes]
    body: bytes | None
    timeout: float
    is_stream: bool
    """Whether the body of a 200 response is left for `Receive`. `timeout` then ends with the headers."""
    is_silent: Callable[[], Steps[bool]] | None = None
    """Runs every `SILENCE_POLL_SECONDS` until the response begins. If it returns True, the request fails."""
    extra_seconds: Callable[[int], float] | None = None
    """Gets the announced length of the response's body, and returns the time that it adds to `timeout`."""


@dataclass(frozen=True)
class Receive:
    """Reads from the open stream. The outcome is a chunk, None at the end, or a `NoResponseError`."""


@dataclass(frozen=True)
class Sleep:
    """Closes the open stream, if any, and waits."""

    seconds: float


@dataclass(frozen=True)
class TakeTurn:
    """Waits for the other operations of this client that have the same name, and excludes later ones.

    An operation has one turn at a time, so this ends its previous one.
    """

    name: str


@dataclass(frozen=True)
class Spawn:
    """Starts another operation in the background, and does not wait for it."""

    steps: Steps[None]


@dataclass(frozen=True)
class Emit(Generic[T]):
    """Passes an item to the application's loop."""

    item: T


@dataclass(frozen=True)
class Response:
    status: int
    headers: Mapping[str, str]
    """The names are in lower case."""
    body: bytes


class NoResponseError(Exception):
    """A request got no complete response. If `was_sent` is false, it certainly reached no node."""

    def __init__(self, reason: str, *, was_sent: bool, is_timeout: bool = False) -> None:
        super().__init__(reason)
        self.was_sent = was_sent
        self.is_timeout = is_timeout


Effect: TypeAlias = Send | Receive | Sleep | TakeTurn | Spawn
Steps: TypeAlias = Generator[Effect, Any, T]
"""An operation with one result."""
Stream: TypeAlias = Generator[Effect | Emit[T], Any]
"""An operation that emits many items."""


def mapped(stream: Stream[T], convert: Callable[[T], U | None]) -> Stream[U]:
    """Passes the effects of a stream on, and converts its items. It drops an item that becomes None."""
    outcome = None
    while True:
        try:
            effect = stream.send(outcome)
        except StopIteration:
            return
        if isinstance(effect, Emit):
            item = convert(effect.item)
            outcome = None if item is None else (yield Emit(item))
        else:
            outcome = yield effect
