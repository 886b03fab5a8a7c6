"""Checks what only the Python client has. The argument is the URL of a node."""

import asyncio
import os
import pickle
import sys
import threading

from anneal_client import (
    Client,
    OutcomeUnknownError,
    SiblingsError,
    UnavailableError,
    WrongTypeError,
    repeatable,
)


def error_of(function):
    try:
        function()
    except Exception as error:
        return error


client = Client(sys.argv[1], timeout=60)

# Siblings cannot be used as a value, and `create` refuses a bucket that cannot keep its promise.
client.put("idioms", "k", "a")
client.put("idioms", "k", "b")
both = client.get("idioms", "k")
assert isinstance(pickle.loads(pickle.dumps(error_of(both.one))), SiblingsError)
assert "several values" in str(error_of(lambda: both.json()))
assert isinstance(error_of(lambda: client.create("idioms", "new", "v")), WrongTypeError)

# A forked child neither reads nor ends the streams of its parent.
retries = []
states = client.mirror("idioms", on_retry=retries.append)
assert list(next(states)) == ["k"]
if (child := os.fork()) == 0:
    is_missing = not client.get("idioms", "new")
    is_refused = "before a fork" in str(error_of(lambda: next(states)))
    client.close()
    os._exit(0 if is_missing and is_refused else 1)
assert os.waitpid(child, 0)[1] == 0
client.put("idioms", "new", "v")
assert any("new" in state for state in states) and retries == []

# A forked child neither holds nor releases the lock of its parent.
client.set_bucket("forked-locks", type="consistent")
try:
    with client.lock("forked-locks", "k", ttl=3600) as lock:
        if (child := os.fork()) == 0:
            sys.exit(int(lock.is_held))
        assert os.waitpid(child, 0)[1] == 0
        assert client.get("forked-locks", "k")
except SystemExit as ending:
    os._exit(ending.code)

# A mirror starts again after a drop, and ends when another thread closes the client.
client.drop_bucket("idioms")
assert {} in states
follower = threading.Thread(target=lambda: list(states))
follower.start()
client.close()
follower.join()

# A later error does not hide that an earlier attempt may have been applied.
errors = [
    WrongTypeError("wrong_type", ""),
    UnavailableError("unreachable", ""),
    OutcomeUnknownError("timeout", "", 504),
]


@repeatable
def fail():
    raise errors.pop()


assert isinstance(error_of(fail), OutcomeUnknownError) and errors == []


# An async function is repeated, also behind a lambda.
async def recover():
    if errors:
        raise errors.pop()
    return "done"


for function in (recover, lambda: recover()):
    errors.append(UnavailableError("unreachable", ""))
    assert asyncio.run(repeatable(function)()) == "done"
