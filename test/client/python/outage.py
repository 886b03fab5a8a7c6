"""Checks how long the Python client retries. A fake node answers, and each pause takes one second."""

import json
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from anneal_client import Client, ConflictError, ConsistentBucket, OutcomeUnknownError, UnavailableError

OUTAGE = {"status": 503, "code": "quorum_unavailable", "applied": False}
CONFLICT = {"status": 409, "code": "conflict", "applied": False}
now = 0


def sleep(_):
    global now
    now += 1


class Node(BaseHTTPRequestHandler):
    def answer(self):
        request = self.rfile.read(int(self.headers.get("content-length", 0)))
        body = problem
        if self.path.startswith("/buckets/"):
            body = {"type": "consistent", "ttl": None, "r": None, "w": None, "keys": 0, "bytes": 0}
        elif self.path.startswith("/kv/listable?"):
            body = {"keys": ["k"], "details": [{"key": "k", "size": 1, "siblings": 1, "context": "c"}]}
        elif self.path.startswith("/kv/batch") and b"readable" in request:
            body = {"results": [{"status": 404, "code": "not_found"}]}
        self.send_response(body.get("status", 200))
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    do_GET = do_POST = do_PATCH = answer  # noqa: N815

    def log_message(self, *_):
        pass


server = ThreadingHTTPServer(("127.0.0.1", 0), Node)
threading.Thread(target=server.serve_forever, daemon=True).start()
time.monotonic = lambda: now
client = Client(f"http://127.0.0.1:{server.server_port}", ring_aware=False)
client._closed.wait = sleep
bucket = ConsistentBucket(client, "b")
commit = bucket.atomic().put("k", 1).commit

for call, failure, error, seconds in [
    (lambda: bucket.update("k", lambda _: 1), OUTAGE, UnavailableError, 10),
    (lambda: bucket.transaction(lambda tx: [tx.get("readable"), tx.get("k")]), OUTAGE, UnavailableError, 10),
    (lambda: client.delete_prefix("b", "k"), OUTAGE, UnavailableError, 30),
    (lambda: client.delete_prefix("listable", "k"), OUTAGE, OutcomeUnknownError, 30),
    (commit, OUTAGE, UnavailableError, 10),
    (commit, OUTAGE | {"applied": "unknown"}, OutcomeUnknownError, 120),
    (commit, CONFLICT, ConflictError, 120),
]:
    problem, start = failure, now
    with pytest.raises(error):
        call()
    assert now - start == seconds, (error, now - start)
client.close()
