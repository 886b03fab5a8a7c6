"""Deletes the keys with a prefix, in a loop over listings and batches."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, TypeAlias

from . import batch
from ._caller import Caller
from ._effects import Steps
from ._errors import AnnealError, BatchError, PreconditionFailedError, UnavailableError, as_unknown, invalid
from ._listing import KEYS_PER_PAGE, Page, page
from ._requests import Quorum, key_bytes, read_quorum_of
from ._results import KeyDetails, Marked, Written
from ._retry import repeating

# A batch with the longest keys and contexts stays below the 1 MiB that every node accepts.
_KEYS_PER_BATCH = 100
_NO_MAJORITY = (
    "some deletes have reached no majority of their replicas, so other nodes may still show those keys"
)


@dataclass(frozen=True, kw_only=True)
class DeletedKeys(Marked):
    """The keys that a delete by prefix has listed."""

    deleted: int
    spared: int
    """The keys that still have a value, because they were written after they were listed."""


OnProgress: TypeAlias = Callable[[DeletedKeys], object]


def delete_prefix(
    caller: Caller,
    bucket: str,
    prefix: str,
    *,
    on_progress: OnProgress | None = None,
    r: Quorum | None = None,
    w: Quorum | None = None,
    sloppy: bool | None = None,
    server_timeout: float | None = None,
) -> Steps[DeletedKeys]:
    """Deletes the keys with a prefix, page by page. It spares a key that is written after it was listed.

    `on_progress` gets the totals after each page. A request is repeated for 30 seconds after transient
    errors. The call is not atomic, so an error may leave some keys. Call it again to delete those.
    An answer without a majority ends it with `quorum_unavailable`, unless the call itself names `available`.
    """
    if not prefix:
        raise invalid("the prefix is empty: name one, or drop the bucket, which deletes all its keys")
    r = read_quorum_of(r, w)
    options: dict[str, Any] = {"r": r, "sloppy": sloppy, "server_timeout": server_timeout}
    total, cursor, has_begun, minority = DeletedKeys(deleted=0, spared=0), None, False, False

    def read_page(**place: Any) -> Steps[Page]:
        nonlocal minority
        read = partial(page, caller, bucket, prefix=prefix, limit=KEYS_PER_PAGE, **options, **place)
        found = yield from repeating(read)
        if found.minority and r != "available":
            # The page may lack keys. This read is not retried: the node has just found no majority.
            return (yield from read(r="quorum"))
        minority |= found.minority
        return found

    try:
        while True:
            listed = yield from read_page(cursor=cursor, details=True)
            if listed.keys:
                has_begun = True
                deletes = [_delete_of(bucket, details) for details in listed.details]
                for at in range(0, len(deletes), _KEYS_PER_BATCH):
                    if (yield from _run_all(caller, deletes[at : at + _KEYS_PER_BATCH], w=w, **options)):
                        if "available" not in (r, w):
                            raise UnavailableError("quorum_unavailable", _NO_MAJORITY, 503)
                        minority = True
                left = yield from _count_left(read_page, listed.keys, cursor)
                total = DeletedKeys(deleted=total.deleted + len(deletes) - left, spared=total.spared + left)
                if on_progress is not None:
                    on_progress(total)
            if (cursor := listed.cursor) is None:
                return replace(total, minority=minority)
    except UnavailableError as error:
        # This class promises that the call has changed nothing.
        if has_begun:
            raise as_unknown(error) from error
        raise


def _delete_of(bucket: str, listed: KeyDetails) -> batch.Operation[Written]:
    """Returns a delete that removes only the listed version, however late or often it arrives."""
    if listed.revision is None:
        return batch.delete(bucket, listed.key, context=listed.context, only_seen=True)
    return batch.delete(bucket, listed.key, if_match=listed.etag)


def _run_all(caller: Caller, deletes: list[batch.Operation[Written]], **options: Any) -> Steps[bool]:
    """Sends a batch, and repeats those of its deletes that fail with a transient error.

    It returns whether any result had no majority.
    """
    results: list[object] = []

    def attempt() -> Steps[None]:
        nonlocal deletes
        try:
            results.extend((yield from batch.run(caller, deletes, **options)))
        except BatchError as error:
            results.extend(error.results)
            # A failed condition is final: the key has changed since it was listed.
            failed = [
                (delete, result)
                for delete, result in zip(deletes, error.results, strict=True)
                if isinstance(result, AnnealError) and not isinstance(result, PreconditionFailedError)
            ]
            deletes = [delete for delete, _ in failed]
            if failed:
                raise failed[0][1] from None

    yield from repeating(attempt)
    return any(isinstance(result, Marked | AnnealError) and result.minority for result in results)


def _count_left(read_page: Callable[..., Steps[Page]], keys: Sequence[str], cursor: str | None) -> Steps[int]:
    """Counts the keys of a page that still have a value.

    The results of the deletes cannot tell: a sibling survives a delete, and a repeat may fail because of its
    first attempt. The listing starts again at the page's cursor, because a key that is not UTF-8 cannot be a
    bound in a URL.
    """
    left: set[str] = set()
    while True:
        found = yield from read_page(cursor=cursor)
        left.update(found.keys)
        is_past = bool(found.keys) and key_bytes(found.keys[-1]) >= key_bytes(keys[-1])
        if (cursor := found.cursor) is None or is_past:
            return len(left.intersection(keys))
