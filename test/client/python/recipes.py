"""Runs examples/recipes.py, which comes on stdin, and then races its recipes with unlucky writes."""

import itertools
import sys
import types
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from datetime import UTC, datetime

from anneal_client import AnnealError, Client, ConsistentBucket, CrdtBucket, LwwBucket, OutcomeUnknownError

recipes = types.ModuleType("recipes")
exec(sys.stdin.read(), vars(recipes))
checker = Client(recipes.client.nodes)
turns = itertools.count()
late_writes = []


class Unlucky:
    """Wraps a client or a handle. Of every five writes, one loses its answer, and one is applied later."""

    def __init__(self, wrapped):
        self._wrapped = wrapped

    def __getattr__(self, name):
        method = getattr(self._wrapped, name)
        if name not in ("put", "create", "update", "patch", "increment", "touch", "delete", "drop_bucket"):
            return method

        def write(*args, **kwargs):
            turn = next(turns) % 5
            if turn == 0:
                method(*args, **kwargs)
            # A late update would read again, which a late request does not.
            elif turn == 2 and name != "update":
                late_writes.append(lambda: method(*args, **kwargs))
            else:
                return method(*args, **kwargs)
            raise OutcomeUnknownError("unreachable", "the answer was lost")

        return write

    def deliver_late_writes(self):
        while late_writes:
            with suppress(AnnealError):
                late_writes.pop()()


for name, value in list(vars(recipes).items()):
    if isinstance(value, ConsistentBucket | CrdtBucket | LwwBucket):
        # The client of the recipes is closed by now.
        handle = type(value)(
            checker,
            value.name,
            **{option: getattr(value._typed, option) for option in ("parse", "ttl", "r", "w")},
        )
        setattr(recipes, name, Unlucky(handle))
recipes.client = Unlucky(checker)
recipes.data_of = lambda tenant: Unlucky(ConsistentBucket(checker, f"tenant-{tenant}"))


def race(*actions):
    """Runs the actions at once, and then their late writes. An action that raises LookupError gives None."""

    def run(action):
        with suppress(LookupError):
            return action[0](*action[1:])

    with ThreadPoolExecutor(len(actions)) as pool:
        results = list(pool.map(run, actions))
    recipes.client.deliver_late_writes()
    return results


for session in race(*[(recipes.log_in, "ada")] * 5):
    race((recipes.refresh, session), (recipes.log_out, session), (recipes.refresh, session))
    assert recipes.refresh(session) is None

won = race(*[(recipes.claim, "raced", str(user)) for user in range(6)])
assert [str(user) for user in range(6) if won[user]] == [checker.get("names", "raced").json()]

assert sum(race(*[(recipes.allow, "raced", 5)] * 10)) <= 5

milks = race(*[(recipes.add, "raced", "milk", 1)] * 5)
race(*[(recipes.remove, "raced", milk) for milk in milks], *[(recipes.add, "raced", "tea", 2)] * 5)
race((recipes.clean_up, "raced"))
assert list(recipes.lines_of("raced").values()) == [{"item": "tea", "quantity": 2}] * 5

race(*[(recipes.place, "raced", "o", datetime(2030, 1, day, tzinfo=UTC), day) for day in range(1, 7)])
assert recipes.last_orders("raced", 9) == [{"item": day} for day in range(6, 0, -1)]

uploaded = race(*[(recipes.upload, "raced", "a.txt", "text/plain", b"abc")] * 6)
assert [file["key"] for file in recipes.files_of("raced", 9)[0]] == sorted(uploaded, reverse=True)
race(*[(recipes.delete_files_of, "raced")] * 3)
assert recipes.files_of("raced", 9) == ([], None)

gone, kept = race((recipes.create_tenant,), (recipes.create_tenant,))
race(*[(recipes.save, tenant, str(key), "x") for tenant in (gone, kept) for key in range(3)])
race((recipes.drop_tenant, gone), *[(recipes.save, gone, f"racing-{key}", "x") for key in range(5)])
# The list of buckets comes from counters, which may lag behind a write.
while list(checker.keys(f"tenant-{gone}")):
    recipes.sweep()
assert list(checker.keys(f"tenant-{kept}")) == ["0", "1", "2"]
