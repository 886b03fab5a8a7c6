"""An edit keeps what `parse` strips. The arguments are a URL and the cases of kept-fields.slow.test.ts."""

import json
import sys

from anneal_client import Client, ConsistentBucket, InvalidRequestError, SiblingsBucket

client = Client([sys.argv[1]])


def strip(data):
    if isinstance(data, dict):
        return {name: strip(part) for name, part in data.items() if not name.startswith("new")}
    return [strip(item) for item in data if item != "new"] if isinstance(data, list) else data


def is_refused(call, *args):
    try:
        call(*args)
    except InvalidRequestError as error:
        return error.code == "invalid_value"
    return False


orders = ConsistentBucket(client, "orders", parse=strip)
for stored, new, expected in json.loads(sys.argv[2]):
    client.put("orders", "py", stored)
    assert is_refused(orders.update, "py", lambda _, new=new: new) == (expected is None), stored
    assert json.loads(client.get("orders", "py").value) == json.loads(expected or stored), stored

client.put("orders", "py", '{"rate":0.12345678901234567890,"paid":false}')
assert is_refused(orders.update, "py", lambda order: order | {"paid": True})
client.put("orders", "py", '{"rate":0.10,"paid":0}')
assert orders.update("py", lambda order: order | {"paid": False})["paid"] is False

client.put("orders", "py", "not JSON")
assert is_refused(next, orders.mirror(prefix="py"))

carts = SiblingsBucket(client, "py-carts", resolve=lambda values: values[0].extend(values[1]))
carts.put("k", ["milk"])
assert is_refused(carts.put, "k", ["tea"])
assert carts.get("k").value == ["milk"]
client.close()
