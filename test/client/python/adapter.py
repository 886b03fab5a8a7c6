"""Answers the calls of scenarios.ts with a Python client. Each line of input and output is one JSON value."""

import asyncio
import inspect
import json
import sys
from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack
from dataclasses import is_dataclass
from datetime import datetime

import anneal_client as anneal

IS_ASYNC = sys.argv[1] == "asyncio"


def fields_of(result):
    """As in TypeScript, a result without the mark has no field `minority`."""
    return {name: value for name, value in vars(result).items() if name != "minority" or value}


def plain(result):
    """Converts a result to the form that both languages share. Bytes become one character each."""
    if isinstance(result, bytes):
        return result.decode("latin-1")
    if isinstance(result, datetime):
        return result.isoformat()
    if isinstance(result, list | tuple):
        return [plain(item) for item in result]
    if not is_dataclass(result):
        return result
    fields = {name: plain(value) for name, value in fields_of(result).items()}
    if isinstance(result, anneal.Counted):
        fields["value"] = str(result.value)
    if isinstance(result, anneal.PutEvent):
        fields["value"] = plain(result.one().value)
    kind = type(result).__name__.lower().removesuffix("event")
    return {**fields, "kind": "value" if kind in ("part", "head") else kind}


async def settled(result):
    if inspect.isawaitable(result):
        return await result
    if isinstance(result, AsyncIterator):
        return [item async for item in result]
    return list(result) if isinstance(result, Iterator) else result


class Adapter:
    async def answer(self, method, args, options):
        match method:
            case "connect":
                self.client = (anneal.AsyncClient if IS_ASYNC else anneal.Client)(
                    args, **{"timeout": 60, **options}
                )
                return None
            case "nodes":
                return self.client.nodes
            case "start_get":
                self.task = IS_ASYNC and asyncio.create_task(self.client.get(*args))
                return IS_ASYNC
            case "cancel":
                self.task.cancel()
                await asyncio.wait([self.task])
                return None
            case "watch":
                self.events = self.client.watch(*args, **options)
                return None
            case "next":
                return await anext(self.events) if IS_ASYNC else next(self.events)
            case "lock":
                stack, lock = AsyncExitStack(), self.client.lock(*args, **options)
                try:
                    enter = stack.enter_async_context if IS_ASYNC else stack.enter_context
                    self.lock, self.held = await settled(enter(lock)), stack
                except anneal.LockHeldError:
                    return None
                return str(self.lock.token)
            case "start_lock":
                self.task = IS_ASYNC and asyncio.create_task(self.answer("lock", args, options))
                return IS_ASYNC
            case "is_held":
                return self.lock.is_held
            case "wait_until_lost":
                return await settled(self.lock.wait_until_lost())
            case "renew" | "release":
                try:
                    await settled(self.lock.renew() if method == "renew" else self.held.aclose())
                except anneal.LockLostError:
                    return False
                return True
            case "append":
                suffix = args.pop().encode()
                method = "update"
                args.append(lambda values: b"".join(sorted(v.value for v in values)) + suffix)
            case "put":
                args[2] = args[2].encode("latin-1")
            case "patch":
                args[2] = [getattr(anneal.ops, op)(*rest) for op, *rest in args[2]]
            case "delete_prefix":
                progress = []
                total = await settled(self.client.delete_prefix(*args, on_progress=progress.append))
                return [fields_of(one) for one in [*progress, total]]
            case "batch":
                args = [[getattr(anneal.batch, op)(*rest) for op, *rest in args]]
        return await settled(getattr(self.client, method)(*args, **options))


async def main():
    adapter = Adapter()
    while line := await asyncio.to_thread(sys.stdin.buffer.readline):
        try:
            result = plain(await adapter.answer(*json.loads(line)))
        except anneal.BatchError as error:
            result = [{"error": r.code} if isinstance(r, Exception) else plain(r) for r in error.results]
        except anneal.AnnealError as error:
            result = {"error": error.code, "mayBeApplied": error.may_be_applied, "message": str(error)}
        print(json.dumps(result), flush=True)


asyncio.run(main())
