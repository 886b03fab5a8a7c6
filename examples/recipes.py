"""The common jobs in Python. Each recipe ends with a few lines that use it."""

import math
import os
import secrets
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from datetime import UTC, datetime
from functools import lru_cache
from typing import Any
from urllib.parse import quote

from anneal_client import (
    Client,
    ConsistentBucket,
    CrdtBucket,
    LockLostError,
    LwwBucket,
    SiblingsBucket,
    Transaction,
    WrongTypeError,
    ops,
    repeatable,
)

local = "http://127.0.0.1:8801,http://127.0.0.1:8802,http://127.0.0.1:8803"
client = Client(os.environ.get("ANNEAL_NODE", local).split(","))

# Each run has users of its own, so that the file can run again on the same cluster.
run = secrets.token_hex(4)
ada, bob = f"ada-{run}", f"bob-{run}"

# --- A transfer ---
# A transaction reads and writes up to 16 keys of one `ConsistentBucket` atomically. Its function runs again
# if a key that it has read has changed, so it must have no other effects. If it raises, nothing is written. A
# transaction retries lost races for two minutes (`retry_for=`) and takes effect once, so do not mark it
# `@repeatable`.

balances = ConsistentBucket[int](client, "balances")


def transfer(source: str, target: str, amount: int) -> None:
    def move(tx: Transaction[int]) -> None:
        payer, payee = tx.get_many([source, target])
        if not payer or not payee or source == target or not 0 < amount <= payer.value:
            raise ValueError("the transfer is not possible")
        tx.put(source, payer.value - amount)
        tx.put(target, payee.value + amount)

    balances.transaction(move)


assert balances.atomic().check_missing(ada, bob).put(ada, 100).put(bob, 0).commit().ok
transfer(ada, bob, 30)


# --- A report ---
# On a `ConsistentBucket`, `get_many` of up to 16 keys is a snapshot, so it never sees half of a transfer.
# More keys are no snapshot, unless you read them in a transaction.

assert [entry.value for entry in balances.get_many([ada, bob]) if entry] == [70, 30]


# --- A change of address ---
# One key holds the address of an account, and another holds the owner of an address. A transaction changes
# both, and frees the old address.

accounts = ConsistentBucket[str](client, "accounts")


def set_email(user_id: str, email: str) -> bool:
    def change(tx: Transaction[str]) -> bool:
        old, owner = tx.get_many([f"id/{user_id}", f"email/{email}"])
        if owner:
            return owner.value == user_id
        if old:
            tx.delete(f"email/{old.value}")
        tx.put(f"id/{user_id}", email)
        tx.put(f"email/{email}", user_id)
        return True

    return accounts.transaction(change)


assert set_email(ada, f"{ada}@example.com") and not set_email(bob, f"{ada}@example.com")
assert set_email(ada, f"{ada}@example.org") and set_email(bob, f"{ada}@example.com")


# --- A unique name ---
# Of concurrent claims, exactly one succeeds. Delete the key to free the name.

names = ConsistentBucket[str](client, "names")


def claim(name: str, user_id: str) -> bool:
    def take(tx: Transaction[str]) -> bool:
        if owner := tx.get(name):
            return owner.value == user_id
        tx.put(name, user_id)
        return True

    return names.transaction(take)


def release(name: str, user_id: str) -> None:
    def free(tx: Transaction[str]) -> None:
        if (owner := tx.get(name)) and owner.value == user_id:
            tx.delete(name)

    names.transaction(free)


nickname = f"countess-{run}"
assert claim(nickname, ada) and not claim(nickname, bob)
release(nickname, ada)
assert claim(nickname, bob)


# --- A rate limit ---
# Only the first increment of a window sets the `ttl`. An increment counts once, even if its node dies. A
# retry after an outage may be counted twice, so the limiter may reject too early but never too late.

limits = ConsistentBucket[int](client, "limits")


@repeatable
def allow(user: str, limit: int) -> bool:
    return limits.increment(user, ttl=600) <= limit


assert [allow(ada, 2) for _ in range(3)] == [True, True, False]


# --- The carts of a shop ---
# These carts stay writable in a network partition, as docs/how-to/build-a-shop.md explains. A result with
# `minority` had no majority. A repeated `ops.increment` would count twice, so each line has an id that is
# chosen before the first attempt. A path is a name, or a list of names.

carts = CrdtBucket[dict[str, Any]](client, "shop-carts", r="available", w="available")
REMOVAL_MEMORY_MS = 7 * 86_400_000


def now_ms() -> int:
    return time.time_ns() // 1_000_000


def add(user: str, item: str, quantity: int) -> str:
    line_id = secrets.token_hex(16)
    repeatable(carts.patch)(user, [ops.set(["lines", line_id], {"item": item, "quantity": quantity})])
    return line_id


@repeatable
def remove(user: str, line_id: str) -> None:
    # The id is that of a line which the user has seen, even if this side of a partition has not.
    carts.patch(user, [ops.set(["removed", line_id], now_ms())])


@repeatable
def lines_of(user: str) -> dict[str, Any]:
    cart = entry.value if (entry := carts.get(user)) else {}
    return {key: line for key, line in cart.get("lines", {}).items() if key not in cart.get("removed", {})}


def clean_up(user: str) -> None:
    """Frees the space of removed lines. It raises UnavailableError if a replica is missing."""
    cart = entry.value if (entry := carts.get(user, r="all", sloppy=False)) else {}
    for line_id, removed_at in cart.get("removed", {}).items():
        drop_line = ops.delete(["lines", line_id])
        if line_id in cart.get("lines", {}):
            repeatable(carts.patch)(user, [drop_line])
        # No replica has the line any more, and no copy of its addition is still under way.
        elif now_ms() - removed_at > REMOVAL_MEMORY_MS:
            repeatable(carts.patch)(user, [drop_line, ops.delete(["removed", line_id])])


milk = add(ada, "milk", 1)
add(ada, "tea", 2)
remove(ada, milk)
clean_up(ada)
assert list(lines_of(ada).values()) == [{"item": "tea", "quantity": 2}]


# --- The sessions of a shop ---
# A session ends after half an hour without a refresh, and after a day at the latest. Only a logout writes
# `ended`, so a late refresh cannot undo it. The other side of a partition accepts the session until the
# partition has healed.

client.set_bucket("shop-sessions", type="crdt", ttl=86_400)
sessions = CrdtBucket[dict[str, Any]](client, "shop-sessions", r="available", w="available")


def prefix_of(user: str) -> str:
    # The quoting keeps the keys of the user "ada/b" out of the prefix of the user "ada".
    return quote(user, safe="") + "/"


def log_in(user: str) -> str:
    session_id, now = prefix_of(user) + secrets.token_urlsafe(), now_ms()
    login = ops.set("login", {"user": user, "endsAt": now + 86_400_000})
    repeatable(sessions.patch)(session_id, [login, ops.set("activeAt", now)])
    return session_id


@repeatable
def refresh(session_id: str) -> str | None:
    """Extends a session and returns its user, or None if it has ended."""
    session = entry.value if (entry := sessions.get(session_id)) else {}
    login, now = session.get("login"), now_ms()
    if not login or session.get("ended") or now > min(login["endsAt"], session["activeAt"] + 1_800_000):
        return None
    patched = sessions.patch(session_id, [ops.set("activeAt", now)]).document or {}
    return None if patched.get("ended") else str(login["user"])


@repeatable
def log_out(session_id: str) -> None:
    sessions.patch(session_id, [ops.set("ended", True)])


session_id = log_in(ada)
assert refresh(session_id) == ada
log_out(session_id)
assert refresh(session_id) is None


# --- The last orders ---
# Keys are listed in byte order. Put the owner first, and then a time of fixed width in UTC. An order can be
# stored after newer ones, so a listing cannot serve as a queue.

orders = LwwBucket[dict[str, str]](client, "orders")


@repeatable
def place(user: str, order_id: str, at: datetime, item: str) -> None:
    stamp = at.astimezone(UTC).isoformat(timespec="microseconds")
    orders.put(f"{prefix_of(user)}{stamp}/{order_id}", {"item": item})


@repeatable
def last_orders(user: str, count: int) -> list[Any]:
    found = orders.entries(prefix=prefix_of(user), reverse=True, limit=count)
    return [order.value for order in found]


for day, item in enumerate(["milk", "tea", "jam"], 1):
    place(ada, f"order-{day}", datetime(2030, 1, day, tzinfo=UTC), item)
assert last_orders(ada, 2) == [{"item": "jam"}, {"item": "tea"}]


# --- A listing page ---
# A listing with `details` has the size, the type, the date and the metadata of each key. It loads no large
# value, so a page of files needs no index of its own. A page may be shorter than its `limit`, and only a
# `cursor` of None marks the end. For JSON values, the `page` of a handle returns the values themselves.

client.set_bucket("files", type="lww")


def upload(user: str, name: str, content_type: str, content: bytes) -> str:
    # The key is new, and is chosen before the first attempt, so a retry does no harm.
    stamp = datetime.now(UTC).isoformat(timespec="microseconds")
    key = f"{prefix_of(user)}{stamp}/{secrets.token_hex(16)}"
    repeatable(client.put)("files", key, content, content_type=content_type, meta={"name": name})
    return key


@repeatable
def files_of(user: str, limit: int, cursor: str | None = None) -> tuple[list[dict[str, Any]], str | None]:
    """Returns a page of a user's files, the newest first, and the cursor of the next page."""
    prefix = prefix_of(user)
    page = client.page("files", prefix=prefix, reverse=True, details=True, limit=limit, cursor=cursor)
    files = [
        {
            "key": file.key,
            "name": file.meta.get("name"),
            "size": file.size,
            "type": file.content_type,
            "date": file.last_modified,
        }
        for file in page.details
    ]
    return files, page.cursor


upload(f"{ada}m", "note.txt", "text/plain", b"hello")
for name in ["a.png", "b.png", "c.png"]:
    upload(ada, name, "image/png", bytes(50_000))
newest, cursor = files_of(ada, 2)
assert [(file["name"], file["size"]) for file in newest] == [("c.png", 50_000), ("b.png", 50_000)]
assert [file["name"] for file in files_of(ada, 2, cursor)[0]] == ["a.png"]


# --- Deleting a user's keys ---
# `delete_prefix` repeats what fails, and is safe to run again. Close the account first, because later uploads
# stay. With the quorum "all", it raises an error while a replica is missing. Backups keep the files, and
# LevelDB's own files may keep the names of the keys.


def delete_files_of(user: str) -> int:
    return client.delete_prefix("files", prefix_of(user), r="all", w="all", sloppy=False).deleted


assert delete_files_of(ada) == 3
assert [len(files_of(user, 2)[0]) for user in (ada, f"{ada}m")] == [0, 1]


# --- Feature flags ---
# `mirror` yields all keys once it has loaded them, and again after each change. It survives failed nodes and
# expired cursors, and ends when the client is closed.

stored_flags = ConsistentBucket[bool](client, "flags")
flags: dict[str, bool] = {}
loaded = threading.Event()


def set_flag(name: str, is_on: bool) -> None:
    # Unlike a repeatable put, an atomic write takes effect once, so no late copy can undo a newer change.
    stored_flags.atomic().put(name, is_on).commit()


def delete_flag(name: str) -> None:
    stored_flags.atomic().delete(name).commit()


def follow_flags() -> None:
    global flags
    for state in stored_flags.mirror(on_invalid=lambda name, _: print(f"the flag {name} is not JSON")):
        flags = state
        loaded.set()


set_flag("new-checkout", True)
threading.Thread(target=follow_flags, daemon=True).start()
assert loaded.wait(60) and flags["new-checkout"]


# --- Dropping a tenant ---
# Give each tenant a bucket, and never reuse its name. A write after the drop creates the bucket again, so
# close the tenant first, and clean up after writes that were already in flight.

tenants = ConsistentBucket[str](client, "tenants")


# Each new handle asks the cluster for the type of its bucket, so the handles are kept.
@lru_cache(maxsize=10_000)
def data_of(tenant: str) -> ConsistentBucket[str]:
    return ConsistentBucket(client, f"tenant-{tenant}")


def state_of(tenant: str) -> str | None:
    state = tenants.get(tenant)
    return state.value if state else None


@repeatable
def create_tenant() -> str:
    # Each attempt has its own id, so a failed put that arrives late cannot reopen a closed tenant.
    tenant = secrets.token_hex(16)
    data_of(tenant).ready()
    tenants.put(tenant, "open")
    return tenant


@repeatable
def save(tenant: str, key: str, value: str) -> None:
    def if_open(_: str | None) -> str:
        if state_of(tenant) != "open":
            raise LookupError("the tenant is closed")
        return value

    try:
        data_of(tenant).update(key, if_open)
    except WrongTypeError as error:
        # The bucket loses its type if it is dropped meanwhile, and a late write may then give it a key.
        raise LookupError("the tenant is closed") from error


def drop_tenant(tenant: str) -> None:
    repeatable(tenants.put)(tenant, "closed")
    repeatable(client.drop_bucket)(f"tenant-{tenant}")


def sweep() -> None:
    """Drops what is left of closed tenants, after a crash or a late write. Run it daily."""
    for name in repeatable(lambda: [bucket.name for bucket in client.buckets()])():
        if name.startswith("tenant-") and repeatable(state_of)(name.removeprefix("tenant-")) == "closed":
            repeatable(client.drop_bucket)(name)


tenant = create_tenant()
save(tenant, "note", "text")
drop_tenant(tenant)
sweep()
assert list(client.keys(f"tenant-{tenant}")) == []


# --- A lock ---
# A lease can end while its holder is paused. Pass `lock.token` to the protected resource, which must refuse a
# token below the greatest that it has seen. Entering raises `LockHeldError` after `wait` seconds. `renew` and
# leaving raise `LockLostError` if the lease had ended.

locks = ConsistentBucket[object](client, "locks")
with locks.lock("invoices", ttl=60, wait=10) as lock:
    print("writing with the fencing token", lock.token)
    lock.renew()


# --- Electing a leader ---
# Every process calls `lead` with its own name. One of them works, and the others wait until it leaves, dies
# or is cut off. A leader that has lost the lock takes part in the next election. Keep each step of the work
# short, and pass the token on.


def lead(name: str, step: Callable[[int], None]) -> None:
    while True:
        term = locks.lock("leader", ttl=10, wait=math.inf, holder=name, auto_renew=True)
        with suppress(LockLostError), term as lock:
            while lock.is_held:
                step(lock.token)


leaders: list[str] = []


def note_leader_and_exit(token: int) -> None:
    leader = client.get("locks", "leader").one()
    leaders.append(leader.text() if leader else "none")
    raise SystemExit


workers = [threading.Thread(target=lead, args=(name, note_leader_and_exit)) for name in ["ada", "bob"]]
for worker in workers:
    worker.start()
for worker in workers:
    worker.join()
assert sorted(leaders) == ["ada", "bob"]


# --- Siblings ---
# A `SiblingsBucket` passes the values of concurrent writes to `resolve`, which must cope with two equal
# values: a union does, and a sum does not. `put` merges its value with the present ones, unless it names the
# entry that it replaces. `delete` can name an entry too, and then keeps later writes. `update` replaces what
# it has read.

tags = SiblingsBucket[list[str]](client, "tags", resolve=lambda values: sorted(set().union(*values)))
tea = f"tea-{run}"
tags.put(tea, ["green"])
tags.put(tea, ["hot"])
seen = tags.get(tea)
assert seen is not None and seen.value == ["green", "hot"]
tags.put(tea, ["iced"], replacing=seen)
assert tags.update(tea, lambda held: [*(held or []), "sweet"]) == ["iced", "sweet"]


client.close()
