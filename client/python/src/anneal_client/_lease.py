"""A lock with a lease and a fencing token, in one key of a consistent bucket.

The key has the name of the holder as its value, and a random id in its metadata. The client repeats a write
whose answer is lost. If the outcome stays unknown even so, the id lets a lease recognise its key later.

Taking needs two writes: a claim that expires soon, and a renewal that gives it the whole lease. No condition
can stop a delayed claim that arrives after the caller has given up, so it must not block the lock for long.
A delayed renewal names an ETag, and any later write stops it.
"""

import logging
import os
import secrets
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any

from ._caller import Caller
from ._effects import Sleep, Steps, T
from ._errors import AnnealError, LockHeldError, LockLostError, PreconditionFailedError, invalid
from ._reads import get, wait_for_change
from ._requests import Ttl, seconds_of
from ._results import Value
from ._writes import delete, put, touch

_WAIT_SECONDS_MAX = 30
_CLAIM_SECONDS = 5
_RETRY_SECONDS = 0.2
_RETRIES_MIN = 2
_POLL_SECONDS = 0.05
# An automatic renewal may take this part of the lease, and at least the shortest time limit.
_RENEWAL_PART = 0.3
_SHORTEST_LIMIT_SECONDS = 1
# The part of a lease that its holder relies on. The rest allows for late threads and for clocks that run at
# different rates.
_TRUSTED_PART = 0.9
_log = logging.getLogger("anneal_client")


class Lease:
    """The state and the operations of a lock. They may be repeated, and never affect a later holder."""

    token = 0
    """The fencing token. It is greater than that of every earlier holder, and a renewal keeps it."""
    # When the trusted part of the lease ends, by `time.monotonic`. It is None until the lock is taken.
    _end: float | None = None
    _has_ended = False
    # The ETag from the latest confirmed renewal. It is None until the lock is taken.
    _etag: str | None = None
    # The id of the process that has claimed the lock. A forked child does not inherit the lock.
    _claimant: int | None = None

    def __init__(
        self, run: Callable[..., Any], caller: Caller, bucket: str, key: str, ttl: Ttl, holder: str | None
    ) -> None:
        self._ttl = seconds_of(ttl) or 0
        if self._ttl < 1:
            raise invalid("a lock needs a ttl of at least 1 second")
        self._run = run
        self._caller = caller
        self._bucket = bucket
        self._key = key
        self._id = secrets.token_urlsafe(18)
        self.holder = holder or self._id
        """The name of the holder. It is the value of the key, so any client can read or watch it."""

    @property
    def is_held(self) -> bool:
        """False once the lock is lost or released.

        A lock counts as lost when nine tenths of its lease have passed without a confirmed renewal. That is
        before another client can take it, even if no node answers.
        """
        has_expired = self._end is None or time.monotonic() >= self._end
        if has_expired or self._caller.is_closed or self._claimant != os.getpid():
            self._has_ended = True
        return not self._has_ended

    def _take(self, wait: float) -> Steps[None]:
        deadline = time.monotonic() + wait
        return _retrying(lambda: self._claim(deadline), deadline)

    def _claim(self, deadline: float) -> Steps[None]:
        """Reads the key until it is free, and then takes it. Raises LockHeldError at the deadline."""
        while self._end is None:
            read = yield from get(self._caller, self._bucket, self._key)
            with suppress(PreconditionFailedError):
                # A bucket that is not consistent has no revisions, and refuses the claim.
                if not isinstance(read, Value) or read.revision is None:
                    self._claimant = os.getpid()
                    claim = yield from put(
                        self._caller,
                        self._bucket,
                        self._key,
                        self.holder,
                        if_none_match="*",
                        ttl=_CLAIM_SECONDS,
                        content_type="text/plain",
                        meta={"lease": self._id},
                    )
                    yield from self._extend(self._caller, claim.etag)
                elif read.meta.get("lease") == self._id:
                    # An earlier attempt has failed after its claim.
                    yield from self._extend(self._caller, read.etag)
                elif (left := min(deadline - time.monotonic(), _WAIT_SECONDS_MAX)) > 0:
                    yield from wait_for_change(self._caller, self._bucket, self._key, read.etag, wait=left)
                else:
                    holder = read.value.decode(errors="replace")
                    raise LockHeldError("lock_held", f"{holder!r} holds the lock {read.key!r}")

    def _renew(self) -> Steps[None]:
        yield from _retrying(lambda: self._renew_once(self._caller))
        if self._has_ended:
            raise self._lost()

    def _keep_renewing(self) -> Steps[None]:
        # A silent node must not use up the lease.
        caller = self._caller.within(max(_SHORTEST_LIMIT_SECONDS, self._ttl * _RENEWAL_PART))
        pause = self._ttl / 3
        while not (yield from self._wait_until_lost(pause)):
            pause = _RETRY_SECONDS
            with suppress(AnnealError):
                yield from self._renew_once(caller)
                pause = self._ttl / 3

    def _wait_until_lost(self, seconds: float) -> Steps[bool]:
        deadline = time.monotonic() + seconds
        while self.is_held and time.monotonic() < deadline:
            yield Sleep(_POLL_SECONDS)
        return self._has_ended

    def _release(self) -> Steps[bool]:
        """Deletes the lock, or the claim of an attempt that has failed.

        Returns whether the lock was still held. An error of the cluster is only logged, because the
        application would mistake it for a failure of its work.
        """
        was_held = self.is_held
        self._has_ended = True
        # A cancelled attempt must not wait long for a node that is silent.
        caller = self._caller if self._end is not None else self._caller.within(_SHORTEST_LIMIT_SECONDS)

        def remove(etag: str) -> Steps[bool]:
            yield from delete(caller, self._bucket, self._key, if_match=etag)
            return True

        try:
            if self._claimant == os.getpid():
                was_held &= yield from _retrying(lambda: self._while_own(caller, remove))
        except AnnealError as error:
            _log.warning("The lock %r may stay taken until its lease ends: %s", self._key, error.detail)
        return was_held

    def _renew_once(self, caller: Caller) -> Steps[None]:
        if not (self.is_held and (yield from self._while_own(caller, partial(self._extend, caller)))):
            self._has_ended = True

    def _extend(self, caller: Caller, etag: str) -> Steps[bool]:
        """Gives the key the whole lease. Returns False if the key is gone."""
        # The lease counts from before the request, because the node may have started it at any time since.
        end = time.monotonic() + self._ttl * _TRUSTED_PART
        written = yield from touch(caller, self._bucket, self._key, ttl=self._ttl, if_match=etag)
        if time.monotonic() >= end:
            raise AnnealError("timeout", "the lease had ended when the node answered; use a longer ttl", 504)
        if written is None:
            return False
        # The token is the revision of the first renewal, which has taken the lock.
        if self._end is None and written.revision is not None:
            self.token = written.revision
        self._etag = written.etag
        self._end = end
        return True

    def _while_own(self, caller: Caller, write: Callable[[str], Steps[bool]]) -> Steps[bool]:
        """Writes the key if it still belongs to this lease. Returns whether it has done so."""
        etag = self._etag
        while True:
            with suppress(PreconditionFailedError):
                if etag is not None and (yield from write(etag)):
                    return True
            # The key has changed or is gone. The change may be an own write whose outcome has stayed unknown.
            read = yield from get(caller, self._bucket, self._key)
            if not isinstance(read, Value) or read.meta.get("lease") != self._id:
                return False
            etag = read.etag

    def _lost(self) -> LockLostError:
        return LockLostError("lock_lost", f"the lease of the lock {self._key!r} has ended")


def _retrying(attempt: Callable[[], Steps[T]], deadline: float = 0) -> Steps[T]:
    """Repeats an operation after transient errors until the deadline, and at least twice."""
    retries = 0
    while True:
        try:
            return (yield from attempt())
        except AnnealError as error:
            if not error.is_transient or (retries >= _RETRIES_MIN and time.monotonic() >= deadline):
                raise
        retries += 1
        yield Sleep(_RETRY_SECONDS)
