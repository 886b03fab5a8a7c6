"""The client for Anneal, a replicated key-value server. `Client` blocks, and `AsyncClient` is for asyncio."""

from . import batch, ops
from ._async_client import AsyncClient, AsyncLock
from ._atomic import (
    AsyncAtomicWrite,
    AsyncTransaction,
    AtomicWrite,
    CommitResult,
    Transaction,
    TransactionEntry,
)
from ._buckets import Bucket, BucketProperties, BucketType
from ._client import Client, Lock
from ._delete_prefix import DeletedKeys
from ._errors import (
    AccessDeniedError,
    AnnealError,
    BatchError,
    ConflictError,
    CursorExpiredError,
    InvalidRequestError,
    LockHeldError,
    LockLostError,
    OutcomeUnknownError,
    PreconditionFailedError,
    SiblingsError,
    TooManySiblingsError,
    UnavailableError,
    WrongTypeError,
)
from ._handles import (
    AsyncConsistentBucket,
    AsyncCrdtBucket,
    AsyncLwwBucket,
    AsyncSiblingsBucket,
    ConsistentBucket,
    CrdtBucket,
    LwwBucket,
    SiblingsBucket,
)
from ._listing import Page
from ._requests import Quorum
from ._results import (
    Counted,
    Head,
    KeyDetails,
    Missing,
    Part,
    Patched,
    Read,
    Siblings,
    Value,
    Version,
    Written,
)
from ._retry import repeatable
from ._typed import Entry, EntryPage, PatchedDocument
from ._typed_watch import ValueEvent
from ._update import DELETE_KEY, UNCHANGED, Content, NoValue, Updated
from ._watch import DeleteEvent, Event, PutEvent, SyncedEvent

__all__ = [
    "DELETE_KEY",
    "UNCHANGED",
    "AccessDeniedError",
    "AnnealError",
    "AsyncAtomicWrite",
    "AsyncClient",
    "AsyncConsistentBucket",
    "AsyncCrdtBucket",
    "AsyncLock",
    "AsyncLwwBucket",
    "AsyncSiblingsBucket",
    "AsyncTransaction",
    "AtomicWrite",
    "BatchError",
    "Bucket",
    "BucketProperties",
    "BucketType",
    "Client",
    "CommitResult",
    "ConflictError",
    "ConsistentBucket",
    "Content",
    "Counted",
    "CrdtBucket",
    "CursorExpiredError",
    "DeleteEvent",
    "DeletedKeys",
    "Entry",
    "EntryPage",
    "Event",
    "Head",
    "InvalidRequestError",
    "KeyDetails",
    "Lock",
    "LockHeldError",
    "LockLostError",
    "LwwBucket",
    "Missing",
    "NoValue",
    "OutcomeUnknownError",
    "Page",
    "Part",
    "Patched",
    "PatchedDocument",
    "PreconditionFailedError",
    "PutEvent",
    "Quorum",
    "Read",
    "Siblings",
    "SiblingsBucket",
    "SiblingsError",
    "SyncedEvent",
    "TooManySiblingsError",
    "Transaction",
    "TransactionEntry",
    "UnavailableError",
    "Updated",
    "Value",
    "ValueEvent",
    "Version",
    "Written",
    "WrongTypeError",
    "batch",
    "ops",
    "repeatable",
]
