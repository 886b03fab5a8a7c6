"""Checks that AsyncClient survives cancellations, other event loops and forks. The argument is a node."""

import asyncio
import gc
import os
import sys
import time

from anneal_client import AsyncClient, Client

NODE = sys.argv[1]
# The client must close its sockets itself.
gc.disable()


def open_files():
    return len(os.listdir("/dev/fd"))


async def cancel_after(turns, call, times):
    task = asyncio.ensure_future(call)
    for _ in range(turns):
        await asyncio.sleep(0)
        time.sleep(0.001)  # noqa: ASYNC251 - a response can arrive between any two turns
    for _ in range(times):
        task.cancel()
        await asyncio.sleep(0)
    await asyncio.gather(task, return_exceptions=True)


async def cancel_at_every_turn():
    accepted = []
    silent = await asyncio.start_server(lambda _, writer: accepted.append(writer), "127.0.0.1", 0)
    handshake = AsyncClient(f"https://127.0.0.1:{silent.sockets[0].getsockname()[1]}", timeout=60)
    # Routing would keep further connections, for its requests in the background.
    async with silent, handshake, AsyncClient(NODE, timeout=60, ring_aware=False) as client:
        await client.get("loops", "k")
        before = open_files()
        for turns in range(25):
            for times in (1, 3):
                await cancel_after(turns, client.get("loops", "k"), times)
                await cancel_after(turns, anext(client.watch("loops")), times)
                await cancel_after(turns, handshake.get("loops", "k"), times)
                await client.get("loops", "k")
        for writer in accepted:
            writer.close()
            await writer.wait_closed()
        assert open_files() <= before, f"{open_files() - before} more open files"


async def close_while_routing():
    before = open_files()
    for turns in range(25):
        async with AsyncClient(NODE, timeout=60) as client:
            await client.get("loops", "k")
            await cancel_after(turns, client.get("loops", "k"), 1)
    await asyncio.gather(*asyncio.all_tasks() - {asyncio.current_task()}, return_exceptions=True)
    await asyncio.sleep(0)
    assert open_files() <= before, f"{open_files() - before} more open files"


asyncio.run(cancel_at_every_turn())
asyncio.run(close_while_routing())


def is_refused(call):
    try:
        asyncio.run(call)
    except RuntimeError as error:
        return "another event loop or process" in str(error)
    return False


client = AsyncClient(NODE, timeout=60)
home = asyncio.new_event_loop()
home.run_until_complete(client.get("loops", "k"))
assert is_refused(client.put("loops", "k", "from a second loop"))
if (child := os.fork()) == 0:
    was_refused = is_refused(client.put("loops", "k", "from a child"))
    asyncio.run(client.aclose())
    os._exit(0 if was_refused else 1)
assert os.waitpid(child, 0)[1] == 0
home.run_until_complete(client.put("loops", "other", "from the first loop"))
home.run_until_complete(client.aclose())
home.close()
assert list(Client(NODE, timeout=60).keys("loops")) == ["other"]
