"""Typed handles of buckets, for `Client` and for `AsyncClient`. `_typed.py` has their operations."""

import functools
import inspect
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Coroutine, Generator, Iterator
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager, contextmanager
from typing import Any, Concatenate, Generic, ParamSpec

from . import _atomic, _typed, _typed_watch
from ._arguments import checked
from ._async_client import AsyncClient, AsyncLock
from ._atomic import AsyncAtomicWrite, AsyncTransaction, AtomicWrite, Attempts, Transaction
from ._buckets import BucketType
from ._client import Client, Lock
from ._effects import Steps, Stream, T
from ._errors import WrongTypeError, invalid
from ._requests import Quorum, Ttl
from ._retry import RETRY_SECONDS
from ._typed import Parse, Resolve, Typed, V

P = ParamSpec("P")


def _method(
    operation: Callable[Concatenate[Typed[V], P], Steps[T]],
) -> Callable[Concatenate[_Handle[V], P], T]:
    start = checked(operation)

    def method(self: _Handle[V], /, *args: P.args, **kwargs: P.kwargs) -> T:
        return self._client._run(start(self._typed, *args, **kwargs))

    functools.update_wrapper(method, operation)
    return method


def _iterator(
    operation: Callable[Concatenate[Typed[V], P], Stream[T]],
) -> Callable[Concatenate[_Handle[V], P], Generator[T]]:
    start = checked(operation)

    def method(self: _Handle[V], /, *args: P.args, **kwargs: P.kwargs) -> Generator[T]:
        return self._client._iterate(start(self._typed, *args, **kwargs))

    functools.update_wrapper(method, operation)
    return method


class _Handle(Generic[V]):
    """The methods that all types of bucket have."""

    _type: BucketType

    @checked
    def __init__(
        self,
        client: Client,
        name: str,
        *,
        parse: Parse[V] | None = None,
        ttl: Ttl | None = None,
        r: Quorum | None = None,
        w: Quorum | None = None,
    ) -> None:
        """`parse` checks each value that is read or written.

        `ttl` and the quorums `r` and `w` apply unless a call names others.
        """
        self.name = name
        self._client = client
        self._typed = Typed(caller=client._caller, name=name, type=self._type, parse=parse, ttl=ttl, r=r, w=w)

    ready = _method(_typed.ready)
    get = _method(_typed.get)
    get_many = _method(_atomic.get_many)
    entries = _iterator(_typed.entries)
    page = _method(_typed.page)
    watch = _iterator(_typed_watch.watch)
    mirror = _iterator(_typed_watch.mirror)
    delete_prefix = _method(_typed.delete_prefix)


class ConsistentBucket(_Handle[V]):
    """A bucket in which the writes of a key happen one after the other."""

    _type = "consistent"
    put = _method(_typed.put_if)
    delete = _method(_typed.delete_if)
    create = _method(_typed.create)
    update = _method(_typed.update)
    increment = _method(_typed.increment)
    touch = _method(_typed.touch)

    def atomic(self) -> AtomicWrite[V]:
        """Starts a write of up to 16 keys that takes effect all or not at all."""
        return AtomicWrite(self._typed, self._client._run)

    @checked
    def transaction(self, function: Callable[[Transaction[V]], T], *, retry_for: float = RETRY_SECONDS) -> T:
        """Runs a function that reads and writes up to 16 keys at one instant, and returns its result.

        The function runs again if a key that it has read has changed, so it must have no other effects. If it
        raises, nothing is written. A function that writes nothing may read more keys, and sees a snapshot.
        After `retry_for` seconds, it raises ConflictError. It retries transient errors for ten seconds.
        """
        attempts = Attempts(self._typed, retry_for)
        while True:
            tx = Transaction(self._typed, self._client._run, attempts)
            try:
                result = function(tx)
            except Exception:
                if self._client._run(tx._end(has_raised=True)):
                    raise
            else:
                if inspect.iscoroutine(result):
                    result.close()
                    raise invalid("an async function needs the transaction of an AsyncConsistentBucket")
                if self._client._run(tx._end(has_raised=False)):
                    return result

    @checked
    @contextmanager
    def lock(
        self, key: str, *, ttl: Ttl, wait: float = 0, holder: str | None = None, auto_renew: bool = False
    ) -> Iterator[Lock]:
        """Holds a lock, as `Client.lock` does. Its value is not JSON, so give locks a bucket of their own."""
        options: dict[str, Any] = {"ttl": ttl, "wait": wait, "holder": holder, "auto_renew": auto_renew}
        with ExitStack() as stack:
            try:
                lock = stack.enter_context(self._client.lock(self.name, key, **options))
            except WrongTypeError:
                self._client._run(_typed.ready_again(self._typed))
                lock = stack.enter_context(self._client.lock(self.name, key, **options))
            yield lock


class LwwBucket(_Handle[V]):
    """A bucket in which the last write wins. It has no `update`, which would lose concurrent changes."""

    _type = "lww"
    put = _method(_typed.put)
    delete = _method(_typed.delete)


class CrdtBucket(_Handle[V]):
    """A bucket of documents whose concurrent changes merge."""

    _type = "crdt"
    patch = _method(_typed.patch)
    delete = _method(_typed.delete)


class SiblingsBucket(_Handle[V]):
    """A bucket that keeps all concurrent writes. The handle merges them, so no key piles up siblings."""

    _type = "siblings"

    @checked
    def __init__(
        self,
        client: Client,
        name: str,
        *,
        resolve: Resolve[V],
        parse: Parse[V] | None = None,
        ttl: Ttl | None = None,
        r: Quorum | None = None,
        w: Quorum | None = None,
    ) -> None:
        """`resolve` gets the values with the oldest first, and may get one twice: a union is correct."""
        super().__init__(client, name, parse=parse, ttl=ttl, r=r, w=w)
        self._typed.resolve = resolve

    put = _method(_typed.put_merging)
    delete = _method(_typed.delete_seen)
    update = _method(_typed.update)


def _async_method(
    operation: Callable[Concatenate[Typed[V], P], Steps[T]],
) -> Callable[Concatenate[_AsyncHandle[V], P], Coroutine[Any, Any, T]]:
    start = checked(operation)

    async def method(self: _AsyncHandle[V], /, *args: P.args, **kwargs: P.kwargs) -> T:
        return await self._client._run(start(self._typed, *args, **kwargs))

    functools.update_wrapper(method, operation)
    return method


def _async_iterator(
    operation: Callable[Concatenate[Typed[V], P], Stream[T]],
) -> Callable[Concatenate[_AsyncHandle[V], P], AsyncGenerator[T]]:
    start = checked(operation)

    def method(self: _AsyncHandle[V], /, *args: P.args, **kwargs: P.kwargs) -> AsyncGenerator[T]:
        return self._client._iterate(start(self._typed, *args, **kwargs))

    functools.update_wrapper(method, operation)
    return method


class _AsyncHandle(Generic[V]):
    """The methods that all types of bucket have."""

    _type: BucketType

    @checked
    def __init__(
        self,
        client: AsyncClient,
        name: str,
        *,
        parse: Parse[V] | None = None,
        ttl: Ttl | None = None,
        r: Quorum | None = None,
        w: Quorum | None = None,
    ) -> None:
        """`parse` checks each value that is read or written.

        `ttl` and the quorums `r` and `w` apply unless a call names others.
        """
        self.name = name
        self._client = client
        self._typed = Typed(caller=client._caller, name=name, type=self._type, parse=parse, ttl=ttl, r=r, w=w)

    ready = _async_method(_typed.ready)
    get = _async_method(_typed.get)
    get_many = _async_method(_atomic.get_many)
    entries = _async_iterator(_typed.entries)
    page = _async_method(_typed.page)
    watch = _async_iterator(_typed_watch.watch)
    mirror = _async_iterator(_typed_watch.mirror)
    delete_prefix = _async_method(_typed.delete_prefix)


class AsyncConsistentBucket(_AsyncHandle[V]):
    """A bucket in which the writes of a key happen one after the other."""

    _type = "consistent"
    put = _async_method(_typed.put_if)
    delete = _async_method(_typed.delete_if)
    create = _async_method(_typed.create)
    update = _async_method(_typed.update)
    increment = _async_method(_typed.increment)
    touch = _async_method(_typed.touch)

    def atomic(self) -> AsyncAtomicWrite[V]:
        """Starts a write of up to 16 keys that takes effect all or not at all."""
        return AsyncAtomicWrite(self._typed, self._client._run)

    @checked
    async def transaction(
        self, function: Callable[[AsyncTransaction[V]], Awaitable[T]], *, retry_for: float = RETRY_SECONDS
    ) -> T:
        """Runs an async function as a transaction. See `ConsistentBucket.transaction`."""
        attempts = Attempts(self._typed, retry_for)
        while True:
            tx = AsyncTransaction(self._typed, self._client._run, attempts)
            try:
                result = await function(tx)
            except Exception:
                if await self._client._run(tx._end(has_raised=True)):
                    raise
            else:
                if await self._client._run(tx._end(has_raised=False)):
                    return result

    @checked
    @asynccontextmanager
    async def lock(
        self, key: str, *, ttl: Ttl, wait: float = 0, holder: str | None = None, auto_renew: bool = False
    ) -> AsyncIterator[AsyncLock]:
        """Holds a lock during an `async with` block. See `ConsistentBucket.lock`."""
        options: dict[str, Any] = {"ttl": ttl, "wait": wait, "holder": holder, "auto_renew": auto_renew}
        async with AsyncExitStack() as stack:
            try:
                lock = await stack.enter_async_context(self._client.lock(self.name, key, **options))
            except WrongTypeError:
                await self._client._run(_typed.ready_again(self._typed))
                lock = await stack.enter_async_context(self._client.lock(self.name, key, **options))
            yield lock


class AsyncLwwBucket(_AsyncHandle[V]):
    """A bucket in which the last write wins. It has no `update`, which would lose concurrent changes."""

    _type = "lww"
    put = _async_method(_typed.put)
    delete = _async_method(_typed.delete)


class AsyncCrdtBucket(_AsyncHandle[V]):
    """A bucket of documents whose concurrent changes merge."""

    _type = "crdt"
    patch = _async_method(_typed.patch)
    delete = _async_method(_typed.delete)


class AsyncSiblingsBucket(_AsyncHandle[V]):
    """A bucket that keeps all concurrent writes. The handle merges them, so no key piles up siblings."""

    _type = "siblings"

    @checked
    def __init__(
        self,
        client: AsyncClient,
        name: str,
        *,
        resolve: Resolve[V],
        parse: Parse[V] | None = None,
        ttl: Ttl | None = None,
        r: Quorum | None = None,
        w: Quorum | None = None,
    ) -> None:
        """`resolve` gets the values with the oldest first, and may get one twice: a union is correct."""
        super().__init__(client, name, parse=parse, ttl=ttl, r=r, w=w)
        self._typed.resolve = resolve

    put = _async_method(_typed.put_merging)
    delete = _async_method(_typed.delete_seen)
    update = _async_method(_typed.update)
