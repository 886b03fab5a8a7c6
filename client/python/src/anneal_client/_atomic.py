"""Atomic writes and transactions on several keys of one consistent bucket."""

import random
import time
from base64 import b64encode
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Generic, TypeAlias, TypeVar

from . import _typed
from ._caller import Call, Caller
from ._effects import Sleep, Steps, T
from ._errors import AnnealError, ConflictError, PreconditionFailedError, invalid
from ._requests import JSON_HEADERS, Ttl, json_body, seconds_of, segment, with_query
from ._results import Missing, Siblings, Value
from ._retry import Retries
from ._typed import Entry, Typed, V

RETRY_SECONDS = 120
_KEYS_MAX = 16
# A writer that has lost a race pauses for up to this many times the duration of its attempt. Few writers then
# run at once, which leaves gaps in which a reader of many keys gets its snapshot. The pause shrinks with each
# further loss, because a client that paused longer after each loss would starve.
_WRITER_PAUSE_FACTOR = 48
_PAUSE_SECONDS_MAX = 8

_Check: TypeAlias = tuple[str, str | None]
"""A key with its ETag, or with None if it must have no value."""
_Writes: TypeAlias = dict[str, tuple[bytes, int | None] | None]
"""The last write of each key: its JSON and its time to live, or None for a delete."""
_Self = TypeVar("_Self", bound="_BaseAtomicWrite[Any]")


@dataclass(frozen=True)
class CommitResult:
    """If `ok` is false, the check of `key` has failed, and nothing was written."""

    ok: bool
    key: str | None = None

    def __bool__(self) -> bool:
        return self.ok


@dataclass(frozen=True)
class TransactionEntry(Generic[V]):
    """A key with the value that a transaction sees."""

    key: str
    value: V


class Attempts:
    """Sends the attempts of one commit or transaction, and pauses between them until its time is over."""

    def __init__(self, bucket: Typed[Any], seconds: float) -> None:
        self._bucket = bucket
        self._start = time.monotonic()
        self._deadline = self._start + seconds
        self._losses = 0

    def retrying(self, operation: Callable[[], Steps[T]]) -> Steps[T]:
        """Repeats an operation after transient errors that had no effect."""
        retries = Retries(self._deadline - time.monotonic())
        while True:
            try:
                return (yield from operation())
            except AnnealError as error:
                may_retry = error.is_transient and not error.may_be_applied
                yield Sleep(retries.pause_after(error, may_retry=may_retry))

    def send(self, checks: Sequence[_Check], writes: _Writes) -> Steps[None]:
        """Sends one atomic write. Raises PreconditionFailedError or ConflictError if it is refused."""
        count = len({key for key, _ in checks} | writes.keys())
        if count == 0:
            return
        if count > _KEYS_MAX:
            raise invalid(
                f"{count} keys are too many to check and write at one instant, so nothing was written: "
                f"use at most {_KEYS_MAX}. Only a transaction that writes nothing may read more, "
                f"of which at most {_KEYS_MAX} may be missing"
            )
        conditions = [
            {"key": key, "ifNoneMatch": "*"} if etag is None else {"key": key, "ifMatch": etag}
            for key, etag in checks
        ]
        body = json_body({"checks": conditions, "ops": [_operation_of(*write) for write in writes.items()]})
        until = self._deadline if writes else None

        def post(caller: Caller, name: str) -> Steps[None]:
            path = with_query(f"/atomic/{segment('bucket', name)}", bucketType="consistent")
            call = Call("POST", path, JSON_HEADERS, body, is_safe_to_retry=not writes, repeat_until=until)
            (yield from caller.call(call)).json("committed")

        yield from self.retrying(lambda: _typed.write(self._bucket, post))

    def pause_after(self, refusal: AnnealError, writes: _Writes) -> Steps[None]:
        """Pauses after a lost race. Raises ConflictError if the time is over."""
        now = time.monotonic()
        if now >= self._deadline:
            detail = f"other clients kept changing the key {refusal.problem.get('key')!r}"
            raise ConflictError("conflict", detail, 409, refusal.node, refusal.problem) from refusal
        self._losses += 1
        pause = min((now - self._start) * (_WRITER_PAUSE_FACTOR if writes else 1), _PAUSE_SECONDS_MAX)
        yield Sleep(random.uniform(0, min(pause / self._losses, (self._deadline - now) / 2)))
        self._start = time.monotonic()


def _operation_of(key: str, put: tuple[bytes, int | None] | None) -> Mapping[str, object]:
    if put is None:
        return {"op": "delete", "key": key}
    value = b64encode(put[0]).decode()
    return {"op": "put", "key": key, "value": value, "contentType": "application/json", "ttl": put[1]}


class _BaseAtomicWrite(Generic[V]):
    def __init__(self, bucket: Typed[V], run: Callable[[Steps[Any]], Any]) -> None:
        self._bucket = bucket
        self._run = run
        self._checks: list[_Check] = []
        self._writes: _Writes = {}

    def check(self: _Self, *entries: Entry[Any]) -> _Self:
        """Requires that these entries, which `get` has returned, are unchanged."""
        if not all(isinstance(entry, Entry) for entry in entries):
            raise invalid("check takes an entry from get; for a key that has no value, use check_missing")
        self._checks += [(entry.key, entry.etag) for entry in entries]
        return self

    def check_missing(self: _Self, *keys: str) -> _Self:
        """Requires that these keys have no value."""
        self._checks += [(key, None) for key in keys]
        return self

    def put(self: _Self, key: str, value: V, *, ttl: Ttl | None = None) -> _Self:
        self._writes[key] = (self._bucket.encode(key, value), seconds_of(self._bucket.ttl_or(ttl)))
        return self

    def delete(self: _Self, key: str) -> _Self:
        self._writes[key] = None
        return self

    def _commit(self, seconds: float) -> Steps[CommitResult]:
        etags = dict(self._checks)
        for key, etag in self._checks:
            # A key cannot have two ETags, so one of its checks fails.
            if etags[key] != etag:
                return CommitResult(ok=False, key=key)
        attempts = Attempts(self._bucket, seconds)
        while True:
            try:
                yield from attempts.send(list(etags.items()), self._writes)
                return CommitResult(ok=True)
            except PreconditionFailedError as error:
                return CommitResult(ok=False, key=error.problem.get("key"))
            except ConflictError as error:
                yield from attempts.pause_after(error, self._writes)


class AtomicWrite(_BaseAtomicWrite[V]):
    """Collects checks and writes on up to 16 keys. The last write of a key wins."""

    def commit(self, *, retry_for: float = RETRY_SECONDS) -> CommitResult:
        """Applies all writes if all checks hold. It retries conflicts and transient errors."""
        result: CommitResult = self._run(self._commit(retry_for))
        return result


class AsyncAtomicWrite(_BaseAtomicWrite[V]):
    """Collects checks and writes on up to 16 keys. The last write of a key wins."""

    async def commit(self, *, retry_for: float = RETRY_SECONDS) -> CommitResult:
        """Applies all writes if all checks hold. It retries conflicts and transient errors."""
        result: CommitResult = await self._run(self._commit(retry_for))
        return result


class _BaseTransaction(Generic[V]):
    def __init__(self, bucket: Typed[V], run: Callable[[Steps[Any]], Any], attempts: Attempts) -> None:
        self._bucket = bucket
        self._run = run
        self._attempts = attempts
        self._reads: dict[str, Value | None] = {}
        self._writes: _Writes = {}
        self._has_ended = False

    def put(self, key: str, value: V, *, ttl: Ttl | None = None) -> None:
        """Stores a value when the transaction commits. Like any put, it sets the expiry anew."""
        self._refuse_if_ended()
        self._writes[key] = (self._bucket.encode(key, value), seconds_of(self._bucket.ttl_or(ttl)))

    def delete(self, key: str) -> None:
        """Deletes a key when the transaction commits."""
        self._refuse_if_ended()
        self._writes[key] = None

    def _get_many(self, keys: Iterable[str]) -> Steps[list[TransactionEntry[V] | None]]:
        self._refuse_if_ended()
        listed = _typed.list_of_keys(keys)
        unread = [key for key in listed if key not in self._writes and key not in self._reads]
        for read in (yield from self._attempts.retrying(lambda: _typed.read_many(self._bucket, unread))):
            if isinstance(read, Siblings):
                raise self._bucket.retyped(read.key)
            # Another task may have read the key meanwhile, and the function must not see two values.
            self._reads.setdefault(read.key, None if isinstance(read, Missing) else read)
        return [self._entry_of(key) for key in listed]

    def _entry_of(self, key: str) -> TransactionEntry[V] | None:
        if key in self._writes:
            data = put[0] if (put := self._writes[key]) else None
        else:
            data = read.value if (read := self._reads[key]) else None
        return None if data is None else TransactionEntry(key, self._bucket.decode(key, data))

    def _end(self, *, has_raised: bool) -> Steps[bool]:
        """Checks all reads and applies the writes. After a lost race, it pauses and returns False.

        The reads of a function that has raised are checked too, because a mix of old and new values may have
        made it raise.
        """
        self._has_ended = True
        writes = {} if has_raised else self._writes
        checks = [(key, read.etag if read else None) for key, read in self._reads.items()]
        groups = [checks]
        if not writes and len(checks) > _KEYS_MAX:
            # An ETag never returns, so a key that still has it has had it since the read. A missing key may
            # have had a value meanwhile. So the missing keys are checked first and together.
            present = [check for check in checks if check[1] is not None]
            groups = [[check for check in checks if check[1] is None]]
            groups += [present[start : start + _KEYS_MAX] for start in range(0, len(present), _KEYS_MAX)]
        try:
            for group in groups:
                yield from self._attempts.send(group, writes)
        except (PreconditionFailedError, ConflictError) as refusal:
            yield from self._attempts.pause_after(refusal, writes)
            return False
        return True

    def _refuse_if_ended(self) -> None:
        if self._has_ended:
            raise invalid("the transaction has ended: finish its work in its function")


class Transaction(_BaseTransaction[V]):
    """One run of a transaction's function. It sees its own writes, and reads each key only once."""

    def get(self, key: str) -> TransactionEntry[V] | None:
        """Reads a key. Returns None if it has no value."""
        return self.get_many([key])[0]

    def get_many(self, keys: Iterable[str]) -> list[TransactionEntry[V] | None]:
        """Reads several keys. The results are in the order of the keys."""
        return list(self._run(self._get_many(keys)))


class AsyncTransaction(_BaseTransaction[V]):
    """One run of a transaction's function. It sees its own writes, and reads each key only once."""

    async def get(self, key: str) -> TransactionEntry[V] | None:
        """Reads a key. Returns None if it has no value."""
        return (await self.get_many([key]))[0]

    async def get_many(self, keys: Iterable[str]) -> list[TransactionEntry[V] | None]:
        """Reads several keys. The results are in the order of the keys."""
        return list(await self._run(self._get_many(keys)))
