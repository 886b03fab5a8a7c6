"""Repeats a function of the application after transient errors."""

import asyncio
import functools
import inspect
import math
import random
import time
from collections.abc import Awaitable, Callable
from typing import Any, TypeVar, cast

from ._effects import Sleep, Steps, T
from ._errors import AnnealError, ConflictError, as_unknown, invalid

F = TypeVar("F", bound=Callable[..., Any])
RETRY_SECONDS = 120
"""How long an update, an atomic write and a transaction retry lost races by default."""
_OUTAGE_SECONDS = 10
_REPEAT_SECONDS = 30
_FIRST_PAUSE_SECONDS = 0.05
_LONGEST_PAUSE_SECONDS = 1.0
_ATTEMPTS_REMEMBERED = 24
_PAUSE_GROWTH = 24
_PAUSE_FACTOR_MAX = 144
_RACE_PAUSE_SECONDS_MAX = 8


class Retries:
    """Chooses the pauses between attempts, and remembers whether any attempt may have been applied."""

    def __init__(self, seconds: float) -> None:
        self._deadline = time.monotonic() + seconds
        self._pause = _FIRST_PAUSE_SECONDS / 2
        self.may_be_applied = False

    def pause_after(self, error: AnnealError, *, may_retry: bool) -> float:
        """Returns the seconds to wait before the next attempt, or raises if there is none."""
        self.may_be_applied |= error.may_be_applied
        wait = error.retry_after if error.status == 429 else 0
        if may_retry and time.monotonic() + wait < self._deadline:
            self._pause = min(2 * self._pause, _LONGEST_PAUSE_SECONDS)
            return random.uniform(0, self._pause) + wait
        if self.may_be_applied and not error.may_be_applied:
            raise as_unknown(error) from error
        raise error


class UpdateRetries(Retries):
    """Uses its time limit only for lost races. An outage ends the call after ten seconds."""

    def __init__(self, seconds: float) -> None:
        super().__init__(seconds)
        self._outage_ends = math.inf

    def pause_after(self, error: AnnealError, *, may_retry: bool) -> float:
        now = time.monotonic()
        is_outage = error.is_transient and error.code not in ("conflict", "stale")
        self._outage_ends = min(self._outage_ends, now + _OUTAGE_SECONDS) if is_outage else math.inf
        return super().pause_after(error, may_retry=may_retry and now < self._outage_ends)


class Backoff:
    """Chooses the pause after a lost race, as a multiple of the duration of the lost attempt.

    The multiple is 1 where conflicts are rare. It grows with the recent losses on the same key, because the
    attempts of many writers on a busy key only delay the winner.
    """

    def __init__(self) -> None:
        # The latest attempts: the key on which each has lost, or None for a commit.
        self._recent: tuple[object, ...] = ()

    def note(self, lost_key: object = None) -> None:
        self._recent = (*self._recent, lost_key)[-_ATTEMPTS_REMEMBERED:]

    def longest_pause(self, key: object, attempt_seconds: float, losses: int) -> float:
        factor: int = min(_PAUSE_GROWTH ** self._recent.count(key), _PAUSE_FACTOR_MAX)
        self.note(key)
        # A call that has lost often pauses less, because the winner starts its next call at once.
        return min(attempt_seconds * factor, _RACE_PAUSE_SECONDS_MAX) / losses


def kept_losing(refusal: AnnealError, key: object) -> ConflictError:
    """Returns the error of an update or a transaction that has lost every race until its time was over."""
    detail = f"other clients kept changing the key {key!r}"
    return ConflictError("conflict", detail, 409, refusal.node, {**refusal.problem, "key": key})


def repeating(attempt: Callable[[], Steps[T]]) -> Steps[T]:
    """Repeats an operation of the client by the rule of `repeatable`."""
    retries = Retries(_REPEAT_SECONDS)
    while True:
        try:
            return (yield from attempt())
        except AnnealError as error:
            yield Sleep(retries.pause_after(error, may_retry=error.is_transient))


def repeatable(function: F) -> F:
    """Marks a plain or async function as safe to run twice, and repeats it after transient errors.

    It does so for 30 seconds, also after OutcomeUnknownError, and then raises the last error.
    """
    if not callable(function):
        raise invalid(f"repeatable takes a function, not {type(function).__name__}")

    def blocking(*args: Any, **kwargs: Any) -> Any:
        attempt = functools.partial(function, *args, **kwargs)
        retries = Retries(_REPEAT_SECONDS)
        while True:
            try:
                result = attempt()
            except AnnealError as error:
                time.sleep(retries.pause_after(error, may_retry=error.is_transient))
            else:
                # A lambda around an async call is a plain function, but fails only when it is awaited.
                return _await_repeating(result, attempt) if inspect.iscoroutine(result) else result

    async def awaiting(*args: Any, **kwargs: Any) -> Any:
        return await blocking(*args, **kwargs)

    wrapper = awaiting if inspect.iscoroutinefunction(function) else blocking
    return cast(F, functools.update_wrapper(wrapper, function))


async def _await_repeating(pending: Awaitable[Any], attempt: Callable[[], Awaitable[Any]]) -> Any:
    retries = Retries(_REPEAT_SECONDS)
    while True:
        try:
            return await pending
        except AnnealError as error:
            await asyncio.sleep(retries.pause_after(error, may_retry=error.is_transient))
        pending = attempt()
