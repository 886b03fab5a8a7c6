"""Atomic writes and transactions on several keys of one consistent bucket."""

import random
import time
from base64 import b64encode
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Generic, TypeAlias, TypeVar, overload

from . import _typed, batch
from ._arguments import checked
from ._caller import Answer, Call, Caller
from ._edit import edit_of
from ._effects import Sleep, Steps, T
from ._errors import AnnealError, ConflictError, PreconditionFailedError, WrongTypeError, invalid
from ._requests import JSON_HEADERS, OnMinority, Quorum, Ttl, json_body, seconds_of, segment, with_query
from ._results import Missing, Read, Siblings, Value, report_minority
from ._retry import RETRY_SECONDS, UpdateRetries, kept_losing
from ._typed import Entry, Typed, V

_KEYS_MAX = 16
# `get_many` starts no further attempt at a snapshot after this time.
_SNAPSHOT_SECONDS = 10


@dataclass(frozen=True)
class _Put:
    """The JSON of a value, and what its put names."""

    data: bytes
    ttl: int | None
    content_type: str | None
    meta: Mapping[str, str] | None


_Check: TypeAlias = tuple[str, str | None]
"""A key with its ETag, or with None if it must have no value."""
_Writes: TypeAlias = dict[str, _Put | None]
"""The last write of each key. None is a delete."""
_Reads: TypeAlias = dict[str, Value | None]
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
        # The operations share these retries, so that the check after a failed read does not wait again.
        self._retries = UpdateRetries(seconds)
        self.prefetched: _Reads = {}
        """A snapshot from which the next run of a transaction reads."""

    def retrying(self, operation: Callable[[], Steps[T]]) -> Steps[T]:
        """Repeats an operation after transient errors that had no effect, for ten seconds."""
        while True:
            try:
                result = yield from operation()
            except AnnealError as error:
                may_retry = error.is_transient and not error.may_be_applied
                yield Sleep(self._retries.pause_after(error, may_retry=may_retry))
            else:
                self._retries = UpdateRetries(self._deadline - time.monotonic())
                return result

    def send(self, checks: Sequence[_Check], writes: _Writes, found: _Reads) -> Steps[None]:
        """Sends one atomic write, whose puts edit the values in `found`.

        Raises PreconditionFailedError or ConflictError if it is refused.
        """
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
        ops = [_operation_of(self._bucket, key, put, found.get(key)) for key, put in writes.items()]
        body = json_body({"checks": conditions, "ops": ops})
        try:
            (yield from self.retrying(lambda: self._post(body, is_write=bool(writes)))).json("committed")
            self._bucket.backoff.note()
        except WrongTypeError as error:
            if writes or error.problem.get("bucketType") != "siblings":
                raise
            # Checks alone give the bucket no type. Until it has one, it has no keys.
            self._bucket.has_type, self._bucket.seen_type = False, None
            yield from _typed.check_type(self._bucket)
            if present := [key for key, etag in checks if etag is not None]:
                problem = {"key": present[0]}
                raise PreconditionFailedError(
                    "precondition_failed", error.detail, 412, error.node, problem
                ) from error

    def pause_after(self, refusal: AnnealError) -> Steps[None]:
        """Pauses after a lost race. Raises ConflictError if the time is over."""
        now, key = time.monotonic(), str(refusal.problem.get("key"))
        if now >= self._deadline:
            raise kept_losing(refusal, key) from refusal
        self._losses += 1
        pause = self._bucket.backoff.longest_pause(key, now - self._start, self._losses)
        yield Sleep(random.uniform(0.5, 1) * min(pause, (self._deadline - now) / 2))
        self._start = time.monotonic()

    def prepare_next_run(self, refusal: AnnealError, only_read: Sequence[str]) -> Steps[None]:
        """Pauses after a run of a transaction has lost. If it has only read, the next run gets a snapshot."""
        fits = 0 < len(only_read) <= _KEYS_MAX
        # A function that reads new keys on each run loses in spite of its snapshots.
        if not fits or self.prefetched or time.monotonic() >= self._deadline:
            yield from self.pause_after(refusal)
        # The next run may choose other keys, so the snapshot also has the earlier keys that fit.
        keys = list(dict.fromkeys([*only_read, *self.prefetched]))[:_KEYS_MAX]
        self.prefetched = (yield from self.retrying(lambda: self.snapshot(keys))) if fits else {}

    def confirm(self, reads: _Reads) -> Steps[None]:
        """Proves that any number of reads were a snapshot. Raises as `send` does."""
        checks = _checks_of(reads)
        groups = [checks]
        if len(checks) > _KEYS_MAX:
            # An ETag never returns, so a key that still has it has had it since the read. A missing key may
            # have had a value meanwhile. So the missing keys are checked first and together.
            present = [check for check in checks if check[1] is not None]
            groups = [[check for check in checks if check[1] is None]]
            groups += [present[start : start + _KEYS_MAX] for start in range(0, len(present), _KEYS_MAX)]
        for group in groups:
            yield from self.send(group, {}, {})

    def _post(self, body: bytes, *, is_write: bool) -> Steps[Answer]:
        def post(caller: Caller, name: str) -> Steps[Answer]:
            path = with_query(f"/atomic/{segment('bucket', name)}", bucketType="consistent")
            until = self._deadline if is_write else None
            return caller.call(
                Call("POST", path, JSON_HEADERS, body, is_safe_to_retry=not is_write, repeat_until=until)
            )

        return _typed.write(self._bucket, post) if is_write else post(self._bucket.caller, self._bucket.name)

    def snapshot(self, keys: Sequence[str]) -> Steps[_Reads]:
        """Reads up to 16 different keys at one instant."""
        while True:
            try:
                return (yield from self._try_snapshot(keys))
            except (PreconditionFailedError, ConflictError) as refusal:
                yield from self.pause_after(refusal)

    def _try_snapshot(self, keys: Sequence[str]) -> Steps[_Reads]:
        try:
            answer = yield from self._post(json_body({"gets": keys}), is_write=False)
        except AnnealError as error:
            # The bucket may not have its type yet.
            if error.code != "wrong_type":
                raise
            reads = yield from _read(self._bucket, keys)
            yield from self.confirm(reads)
            return reads
        results = zip(keys, answer.json("results")["results"], strict=True)
        return _reads_of(
            self._bucket, [batch.get(self._bucket.name, key)._decode(result) for key, result in results]
        )


def get_many(
    bucket: Typed[V],
    keys: Iterable[str],
    *,
    snapshot: bool = True,
    r: Quorum | None = None,
    sloppy: bool | None = None,
    on_minority: OnMinority | None = None,
) -> Steps[list[Entry[V] | None]]:
    """Reads several keys. The results are in the order of the keys.

    In a consistent bucket, up to 16 different keys are a snapshot. More keys raise InvalidRequestError,
    unless `snapshot` is False.
    """
    listed = list(keys)
    different = list(dict.fromkeys(listed))
    if bucket.type == "consistent" and snapshot and len(different) > _KEYS_MAX:
        advice = f"read at most {_KEYS_MAX}, read them in a transaction, or pass snapshot=False"
        raise invalid(f"{len(different)} keys are too many for one snapshot: {advice}")
    if bucket.type == "consistent" and 1 < len(different) <= _KEYS_MAX:
        reads = yield from Attempts(bucket, _SNAPSHOT_SECONDS).snapshot(different)
        return [None if read is None else bucket.entry_of(read) for read in map(reads.get, listed)]
    found = yield from _typed.read_many(bucket, listed, r=bucket.r_or(r), sloppy=sloppy)
    report_minority(on_minority, *found)
    return [None if isinstance(read, Missing) else bucket.entry_of(read) for read in found]


def _read(bucket: Typed[Any], keys: Sequence[str]) -> Steps[_Reads]:
    return _reads_of(bucket, (yield from _typed.read_many(bucket, keys)))


def _reads_of(bucket: Typed[Any], found: Sequence[Read]) -> _Reads:
    reads: _Reads = {}
    for read in found:
        if isinstance(read, Siblings):
            raise bucket.retyped(read.key)
        reads[read.key] = None if isinstance(read, Missing) else read
    return reads


def _checks_of(reads: _Reads) -> list[_Check]:
    return [(key, read.etag if read else None) for key, read in reads.items()]


def _operation_of(bucket: Typed[Any], key: str, put: _Put | None, old: Value | None) -> Mapping[str, object]:
    """Returns a write as JSON. A put keeps what it does not name of the value `old`."""
    if put is None:
        return {"op": "delete", "key": key}
    olds = [old] if old else []
    edit = edit_of(olds, ttl=put.ttl, ttl_if_new=bucket.ttl, content_type=put.content_type)
    return {
        "op": "put",
        "key": key,
        "value": b64encode(bucket.with_untouched(key, put.data, olds)).decode(),
        "contentType": edit["content_type"] or "application/json",
        "ttl": seconds_of(edit["ttl"]),
        **({"keepTtl": True} if "keep_ttl" in edit else {}),
        # The cluster keeps the metadata by itself.
        **({} if put.meta is None else {"meta": dict(put.meta)}),
    }


class _BaseAtomicWrite(Generic[V]):
    def __init__(self, bucket: Typed[V], run: Callable[[Steps[Any]], Any]) -> None:
        self._bucket = bucket
        self._run = run
        self._checks: list[_Check] = []
        self._writes: _Writes = {}

    @overload
    def check(self: _Self, *entries: Entry[Any]) -> _Self: ...
    @overload
    def check(self: _Self, key: str, found: Entry[Any] | None, /) -> _Self: ...
    def check(self: _Self, *entries: object) -> _Self:
        """Requires that these entries, which `get` has returned, are unchanged.

        `check(key, bucket.get(key))` also takes a get that has found nothing. The key must then stay missing.
        """
        match entries:
            case (str(key), None):
                return self.check_missing(key)
            case (str(key), Entry() as found) if found.key == key:
                entries = (found,)
        checks = [(entry.key, entry.etag) for entry in entries if isinstance(entry, Entry)]
        if len(checks) < len(entries):
            advice = "if that may have found nothing, call check(key, bucket.get(key)) or check_missing(key)"
            raise invalid(f"check takes entries from get: {advice}")
        self._checks += checks
        return self

    @checked
    def check_missing(self: _Self, *keys: str) -> _Self:
        """Requires that these keys have no value."""
        self._checks += [(key, None) for key in keys]
        return self

    @checked
    def put(
        self: _Self,
        key: str,
        value: V,
        *,
        ttl: Ttl | None = None,
        content_type: str | None = None,
        meta: Mapping[str, str] | None = None,
    ) -> _Self:
        """Stores a value. A key whose entry is checked keeps what the arguments do not name."""
        self._writes[key] = _Put(self._bucket.encode(key, value), seconds_of(ttl), content_type, meta)
        return self

    @checked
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
        # A check has only the ETag. If this read finds another value, the check fails.
        edited = [key for key, etag in etags.items() if etag is not None and self._writes.get(key)]
        found = (yield from attempts.retrying(lambda: _read(self._bucket, edited))) if edited else {}
        while True:
            try:
                yield from attempts.send(list(etags.items()), self._writes, found)
                return CommitResult(ok=True)
            except PreconditionFailedError as error:
                return CommitResult(ok=False, key=error.problem.get("key"))
            except ConflictError as error:
                yield from attempts.pause_after(error)


class AtomicWrite(_BaseAtomicWrite[V]):
    """Collects checks and writes on up to 16 keys. The last write of a key wins."""

    @checked
    def commit(self, *, retry_for: float = RETRY_SECONDS) -> CommitResult:
        """Applies all writes if all checks hold. It retries conflicts and transient errors."""
        result: CommitResult = self._run(self._commit(retry_for))
        return result


class AsyncAtomicWrite(_BaseAtomicWrite[V]):
    """Collects checks and writes on up to 16 keys. The last write of a key wins."""

    @checked
    async def commit(self, *, retry_for: float = RETRY_SECONDS) -> CommitResult:
        """Applies all writes if all checks hold. It retries conflicts and transient errors."""
        result: CommitResult = await self._run(self._commit(retry_for))
        return result


class _BaseTransaction(Generic[V]):
    def __init__(self, bucket: Typed[V], run: Callable[[Steps[Any]], Any], attempts: Attempts) -> None:
        self._bucket = bucket
        self._run = run
        self._attempts = attempts
        self._snapshot = attempts.prefetched
        self._reads: _Reads = {}
        self._writes: _Writes = {}
        self._has_ended = False

    @checked
    def put(
        self,
        key: str,
        value: V,
        *,
        ttl: Ttl | None = None,
        content_type: str | None = None,
        meta: Mapping[str, str] | None = None,
    ) -> None:
        """Stores a value at the commit. A key that was read keeps what the arguments do not name."""
        self._refuse_if_ended()
        self._writes[key] = _Put(self._bucket.encode(key, value), seconds_of(ttl), content_type, meta)

    @checked
    def delete(self, key: str) -> None:
        """Deletes a key when the transaction commits."""
        self._refuse_if_ended()
        self._writes[key] = None

    def _get_many(self, keys: Iterable[str]) -> Steps[list[TransactionEntry[V] | None]]:
        self._refuse_if_ended()
        listed = list(keys)
        unread = [key for key in listed if key not in self._writes and key not in self._reads]
        absent = [key for key in unread if key not in self._snapshot]
        found = self._snapshot | (yield from self._attempts.retrying(lambda: _read(self._bucket, absent)))
        for key in unread:
            # Another task may have read the key meanwhile, and the function must not see two values.
            self._reads.setdefault(key, found[key])
        return [self._entry_of(key) for key in listed]

    def _entry_of(self, key: str) -> TransactionEntry[V] | None:
        if key in self._writes:
            data = put.data if (put := self._writes[key]) else None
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
        try:
            if writes:
                yield from self._attempts.send(_checks_of(self._reads), writes, self._reads)
            elif not self._reads.keys() <= self._snapshot.keys():
                yield from self._attempts.confirm(self._reads)
        except (PreconditionFailedError, ConflictError) as refusal:
            yield from self._attempts.prepare_next_run(refusal, [] if writes else list(self._reads))
            return False
        return True

    def _refuse_if_ended(self) -> None:
        if self._has_ended:
            raise invalid("the transaction has ended: finish its work in its function")


class Transaction(_BaseTransaction[V]):
    """One run of a transaction's function. It sees its own writes, and reads each key only once."""

    @checked
    def get(self, key: str) -> TransactionEntry[V] | None:
        """Reads a key. Returns None if it has no value."""
        return self.get_many([key])[0]

    @checked
    def get_many(self, keys: Iterable[str]) -> list[TransactionEntry[V] | None]:
        """Reads several keys. The results are in the order of the keys."""
        return list(self._run(self._get_many(keys)))


class AsyncTransaction(_BaseTransaction[V]):
    """One run of a transaction's function. It sees its own writes, and reads each key only once."""

    @checked
    async def get(self, key: str) -> TransactionEntry[V] | None:
        """Reads a key. Returns None if it has no value."""
        return (await self.get_many([key]))[0]

    @checked
    async def get_many(self, keys: Iterable[str]) -> list[TransactionEntry[V] | None]:
        """Reads several keys. The results are in the order of the keys."""
        return list(await self._run(self._get_many(keys)))
