"""Runs a turn through the Python client. The plan and the result are those of the generator in Go."""

import asyncio
import base64
import json
import os
import random
import sys
import time
from collections import Counter

from anneal_client import AsyncClient, AsyncConsistentBucket, SyncedEvent, batch, ops

plan = json.loads(sys.argv[1])
bucket, keys, size = plan["bucket"], plan["keys"], plan["valueBytes"]
limit, lanes = plan["keysPerBatch"], plan["inFlight"]
client = AsyncClient([f"http://{address}" for address in plan["addresses"]])
handle = AsyncConsistentBucket(client, bucket)


def name(number):
    return f"key-{number:010}"


def expect(is_right):
    if not is_right:
        raise ValueError("wrong_answer")


async def get(key):
    found = (await client.get(bucket, key)).one()
    expect(len(found.value) == size)
    return found


async def put(key):
    await client.put(bucket, key, os.urandom(size))


async def update(key):
    await client.put(bucket, key, os.urandom(size), context=(await get(key)).context)


async def put_delete(key):
    await put(key)
    await client.delete(bucket, key)


async def batch_put(_):
    numbers = random.sample(range(keys), limit)
    await client.batch(batch.put(bucket, name(n), os.urandom(size)) for n in numbers)


async def batch_get(_):
    numbers = random.sample(range(keys), limit)
    found = await client.batch(batch.get(bucket, name(n)) for n in numbers)
    expect(all(len(read.one().value) == size for read in found))


async def list_keys(_):
    found = client.keys(bucket, start=name(random.randint(0, keys - limit)), limit=limit)
    expect(len([key async for key in found]) == limit)


async def list_values(_):
    found = client.items(bucket, start=name(random.randint(0, keys - limit)), limit=limit)
    expect([len(item.one().value) async for item in found] == [size] * limit)


async def watch(_):
    seen, events = set(), client.watch(bucket)
    async for event in events:
        if isinstance(event, SyncedEvent):
            break
        seen.add(event.key)
    await events.aclose()
    expect(len(seen) == limit)


async def atomic(key):
    text = base64.b64encode(os.urandom(size))[:size].decode()
    expect((await handle.atomic().put(f"a-{key}", text).put(f"b-{key}", text).commit()).ok)


operate = {
    "get": get,
    "put": put,
    "update": update,
    "put-delete": put_delete,
    "batch-put": batch_put,
    "batch-get": batch_get,
    "list": list_keys,
    "range": list_values,
    "watch": lambda key: asyncio.wait_for(watch(key), 120),
    "atomic": atomic,
    "patch": lambda key: client.patch(bucket, key, [ops.increment(["count"])]),
}[plan["operation"]]
latencies, errors = Counter(), Counter()


async def drive(lane, end):
    while (sent := time.perf_counter()) < end:
        try:
            await operate(name(lane + lanes * random.randrange(keys // lanes)))
            latencies[round((time.perf_counter() - sent) * 1e6)] += 1
        except Exception as error:
            errors[str(error) or type(error).__name__] += 1


async def main():
    async with client:
        # The clock starts once the client has connected.
        await asyncio.gather(*(client.get(bucket, f"missing-{lane}") for lane in range(lanes)))
        start, cpu = time.perf_counter(), time.process_time()
        end = start + plan["durationMs"] / 1000
        await asyncio.gather(*(drive(lane, end) for lane in range(lanes)))
        result = {
            "latencies": latencies,
            "errors": errors,
            "elapsedMs": (time.perf_counter() - start) * 1000,
            "cpuMicros": (time.process_time() - cpu) * 1e6,
        }
    print(json.dumps(result))


asyncio.run(main())
