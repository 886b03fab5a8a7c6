"""A lock with a lease and a fencing token, in one key of a consistent bucket."""

import logging
import secrets
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass

from ._caller import Caller
from ._effects import Steps
from ._errors import (
    AnnealError,
    LockHeldError,
    LockLostError,
    PreconditionFailedError,
    invalid,
    not_consistent,
)
from ._reads import get, wait_for_change
from ._requests import Ttl, seconds_of
from ._results import Siblings, Value, Written
from ._writes import delete, put, touch

_WAIT_SECONDS_MAX = 30
_log = logging.getLogger("anneal_client")


@dataclass(frozen=True)
class Lease:
    """A lock that was taken. Its operations may be repeated, and never affect a later holder."""

    caller: Caller
    bucket: str
    key: str
    ttl: int
    holder: bytes
    token: int

    def renew(self) -> Steps[None]:
        yield from self._while_held(
            lambda etag: touch(self.caller, self.bucket, self.key, ttl=self.ttl, if_match=etag)
        )

    def release(self, *, reports_loss: bool) -> Steps[None]:
        """Deletes the lock.

        An error of the cluster is only logged, because the application would mistake it for a failure of its
        work.
        """
        try:
            yield from self._while_held(
                lambda etag: delete(self.caller, self.bucket, self.key, if_match=etag)
            )
        except LockLostError:
            if reports_loss:
                raise
        except AnnealError as error:
            _log.warning("The lock %r may stay taken until its lease ends: %s", self.key, error.detail)

    def _while_held(self, write: Callable[[str], Steps[Written | None]]) -> Steps[None]:
        while True:
            # The ETag is read each time, because a renewal whose answer was lost has changed it.
            read = yield from get(self.caller, self.bucket, self.key)
            if not isinstance(read, Value) or read.value != self.holder:
                raise LockLostError("lock_lost", f"the lease of the lock {self.key!r} has ended")
            with suppress(PreconditionFailedError):
                if (yield from write(read.etag)):
                    return


def take(caller: Caller, bucket: str, key: str, ttl: Ttl, wait: float) -> Steps[Lease]:
    seconds = seconds_of(ttl)
    if seconds is None or seconds < 1:
        raise invalid("a lock needs a ttl of at least 1 second")
    deadline = time.monotonic() + wait
    holder = secrets.token_urlsafe(18).encode()
    while True:
        read = yield from get(caller, bucket, key)
        if isinstance(read, Siblings) or read.revision is None:
            raise not_consistent(bucket, "a lock")
        if isinstance(read, Value):
            left = deadline - time.monotonic()
            if left <= 0:
                raise LockHeldError("lock_held", f"another holder has the lock {key!r}")
            yield from wait_for_change(caller, bucket, key, read.etag, wait=min(left, _WAIT_SECONDS_MAX))
            continue
        with suppress(PreconditionFailedError):
            taken = yield from put(
                caller, bucket, key, holder, if_none_match="*", ttl=seconds, content_type="text/plain"
            )
            if taken.revision is None:
                raise not_consistent(bucket, "a lock")
            return Lease(caller, bucket, key, seconds, holder, taken.revision)
