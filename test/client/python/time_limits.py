"""Checks the time limits of both Python clients against a slow fake node."""

import asyncio
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from anneal_client import AsyncClient, Client, OutcomeUnknownError, UnavailableError, _time_limit

KIB, MIB = 1024, 1024 * 1024
by_size = _time_limit.TimeLimit(None)
sizes = [0, 16 * KIB - 1, 16 * KIB, MIB - 1, 8 * MIB]
assert [by_size.of_call(None, bytes(size)) for size in sizes] == [10, 10, 11, 40, 48]
assert by_size.of_call(20, bytes(16 * KIB)) == 26

# A shorter default keeps the test short.
_time_limit._DEFAULT_SECONDS = 1
LATE_SECONDS = 3
VALUE = bytes(160 * KIB)


class Node(BaseHTTPRequestHandler):
    """Reads 4 MiB a second, and is late with each answer. The key of a get is the size of its value."""

    def do_PUT(self):
        left = int(self.headers["content-length"])
        while left > 0 and (piece := self.rfile.read(min(left, 256 * KIB))):
            left -= len(piece)
            time.sleep(1 / 16)
        time.sleep(LATE_SECONDS)
        self.send_head(0)

    def do_GET(self):
        size = int(self.path.rpartition("/")[2])
        self.send_head(size)
        time.sleep(LATE_SECONDS)
        self.wfile.write(bytes(size))

    def send_head(self, size):
        self.send_response(200)
        self.send_header("causal-context", "c")
        self.send_header("content-length", str(size))
        self.end_headers()

    def handle(self):
        with suppress(ConnectionError):
            super().handle()

    def log_message(self, *_):
        pass


class Server(ThreadingHTTPServer):
    request_queue_size = 64


server = Server(("127.0.0.1", 0), Node)
threading.Thread(target=server.serve_forever, daemon=True).start()
URL = f"http://127.0.0.1:{server.server_port}"


def blocking(timeout, method, *args):
    with Client(URL, ring_aware=False, timeout=timeout) as client:
        return getattr(client, method)("b", *args)


def awaiting(timeout, method, *args):
    async def run():
        async with AsyncClient(URL, ring_aware=False, timeout=timeout) as client:
            return await getattr(client, method)("b", *args)

    return asyncio.run(run())


def an_upload_adds_time(call):
    call(None, "put", "k", VALUE)


def a_download_adds_time(call):
    assert call(None, "get", str(len(VALUE))).value == VALUE


def a_small_value_adds_none(call):
    with pytest.raises(OutcomeUnknownError, match=r"time limit of 1 s.*`timeout`") as failure:
        call(None, "put", "k", "v")
    assert "cannot be reached" not in str(failure.value)


def the_error_names_the_grown_limit(call):
    with pytest.raises(UnavailableError, match="time limit of 2 s"):
        call(None, "get", str(16 * KIB))


def a_chosen_limit_ends_a_download(call):
    with pytest.raises(UnavailableError, match=r"time limit of 1\.5 s"):
        call(1.5, "get", str(len(VALUE)))


def a_chosen_limit_ends_an_upload_that_is_moving(call):
    start = time.monotonic()
    with pytest.raises(OutcomeUnknownError, match=r"time limit of 1\.5 s"):
        call(1.5, "put", "k", bytes(64 * MIB))
    # The whole upload would take 16 seconds.
    assert time.monotonic() - start < 10


checks = [
    an_upload_adds_time,
    a_download_adds_time,
    a_small_value_adds_none,
    the_error_names_the_grown_limit,
    a_chosen_limit_ends_a_download,
    a_chosen_limit_ends_an_upload_that_is_moving,
]
with ThreadPoolExecutor(2 * len(checks)) as pool:
    for running in [pool.submit(check, call) for check in checks for call in (blocking, awaiting)]:
        running.result()
