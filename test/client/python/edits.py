"""The attempts of the table in test/edits. Each line of stdin asks for one, or for a list of methods."""

import copy
import dataclasses
import json
import sys

import anneal_client as anneal
from anneal_client import batch, ops

client = anneal.Client([sys.argv[1]])
ADDRESS = "1 Main Street"
EDITED, OTHER = json.dumps({"count": 2, "address": ADDRESS}), '{"count":2}'
COUNT = [ops.increment("count")]
REFUSALS = ("wrong_type", "invalid_value", "bad_parameter", "bad_body", "lock_held")


@dataclasses.dataclass
class Counted:
    count: int


CHANGED = Counted(2)


def hold(lock):
    with lock:
        pass


def put_in_batch(bucket, key):
    try:
        client.batch([batch.put(bucket, key, OTHER, context=client.get(bucket, key).context)])
    except anneal.BatchError as error:
        raise error.results[0] from None


def put_after_get(handle, key, copy_of):
    entry = copy_of(handle.get(key))
    if isinstance(handle, anneal.LwwBucket):
        try:
            handle.put(key, CHANGED, if_match=entry.etag)
        except TypeError:
            return False
    elif isinstance(handle, anneal.SiblingsBucket):
        handle.put(key, CHANGED, replacing=entry)
    else:
        handle.put(key, CHANGED, if_match=entry.etag)
    return True


def forget_return(handle, key):
    type(handle)(client, handle.name, **options_of(type(handle))).update(key, lambda old: old.update(count=2))


def options_of(kind):
    return {"resolve": lambda values: values[-1]} if kind is anneal.SiblingsBucket else {}


ON_CLIENT = {
    "client.put": lambda bucket, key: client.put(bucket, key, OTHER, context=client.get(bucket, key).context),
    "client.batch": put_in_batch,
    "client.update": lambda bucket, key: client.update(bucket, key, lambda _: EDITED),
    "client.patch": lambda bucket, key: client.patch(bucket, key, COUNT),
    "client.increment": client.increment,
    "client.touch": client.touch,
    "client.delete": client.delete,
    "client.delete_prefix": client.delete_prefix,
    "client.lock": lambda bucket, key: hold(client.lock(bucket, key, ttl=60)),
    "client.create": lambda bucket, key: client.create(bucket, key, OTHER) is not None,
}
ON_HANDLE = {
    "handle.put": lambda handle, key: handle.put(key, CHANGED),
    "handle.put (after a get)": lambda handle, key: put_after_get(handle, key, copy.copy),
    "handle.put (after a get, copied)": lambda handle, key: put_after_get(handle, key, dataclasses.replace),
    "handle.update": lambda handle, key: handle.update(key, lambda _: CHANGED),
    "handle.update (without a return)": forget_return,
    "handle.patch": lambda handle, key: handle.patch(key, COUNT),
    "handle.increment": lambda handle, key: handle.increment(key),
    "handle.touch": lambda handle, key: handle.touch(key),
    "handle.delete": lambda handle, key: handle.delete(key),
    "handle.delete_prefix": lambda handle, key: handle.delete_prefix(key),
    "handle.create": lambda handle, key: handle.create(key, CHANGED),
    "handle.lock": lambda handle, key: hold(handle.lock(key, ttl=60)),
    "handle.transaction, tx.put (after a get)": lambda handle, key: handle.transaction(
        lambda tx: (tx.get(key), tx.put(key, CHANGED))
    ),
    "handle.atomic, atomic.put, atomic.commit (after a get)": lambda handle, key: (
        handle.atomic().check(handle.get(key)).put(key, CHANGED).commit()
    ),
    "handle.transaction, tx.put": lambda handle, key: handle.transaction(lambda tx: tx.put(key, CHANGED)),
    "handle.atomic, atomic.put": lambda handle, key: handle.atomic().put(key, CHANGED).commit(),
    "handle.transaction, tx.delete": lambda handle, key: handle.transaction(lambda tx: tx.delete(key)),
    "handle.atomic, atomic.delete": lambda handle, key: handle.atomic().delete(key).commit(),
}
HANDLES = ("Siblings", "Lww", "Crdt", "Consistent")
CLASSES = {
    "client": {"client": ["Client"]},
    "handle": {
        "handle": [f"{name}Bucket" for name in HANDLES],
        "atomic": ["AtomicWrite"],
        "tx": ["Transaction"],
    },
}


def methods_of(group):
    """The asynchronous classes run the same operations, so they must have no other names."""
    return [
        f"py:{prefix}.{method}"
        for prefix, names in CLASSES[group].items()
        for name in names
        for kind in (name, f"Async{name}")
        for method in dir(getattr(anneal, kind))
        if not method.startswith("_") and method != "aclose"
    ]


def attempt(name, bucket_type, bucket, key):
    call, subject = ON_CLIENT.get(name), bucket
    if call is None:
        kind = getattr(anneal, f"{bucket_type.title()}Bucket")
        # Like a model of pydantic, this `parse` strips the fields that it does not know.
        subject = kind(client, bucket, parse=lambda data: Counted(data["count"]), ttl=600, **options_of(kind))
        call = ON_HANDLE[name]
        if not hasattr(subject, name.split()[0].removeprefix("handle.").rstrip(",")):
            return "no such method"
    try:
        return "refused" if call(subject, key) is False else "done"
    except anneal.AnnealError as error:
        if error.code in REFUSALS:
            return "refused"
        raise


for line in sys.stdin:
    request = json.loads(line)
    print(json.dumps(methods_of(*request) if len(request) == 1 else attempt(*request)), flush=True)
