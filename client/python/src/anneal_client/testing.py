"""Throw-away nodes and clusters for the tests of an application. They need the server."""

import json
import os
import shutil
import subprocess
import tempfile
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from typing import Any, Literal, TypeAlias

from ._arguments import checked
from ._client import Client

NodeId: TypeAlias = Literal["n1", "n2", "n3"]


@dataclass(frozen=True)
class TemporaryNode:
    """A running node. `redis_url` is None unless Redis was asked for."""

    url: str
    redis_url: str | None
    client: Client


class TemporaryCluster:
    """Three nodes with a network that can fail. A command that is not possible raises RuntimeError."""

    def __init__(self, urls: Mapping[NodeId, str], ask: Callable[[str], Any], clients: ExitStack) -> None:
        self.urls = urls
        """The URL of each node. A client that gets some of them does not discover the others by default."""
        self._ask = ask
        self._clients = clients
        self.client = self.client_of("n1", "n2", "n3")
        """Reaches every node, even across a cut."""

    @checked
    def client_of(self, node: NodeId, *others: NodeId) -> Client:
        """Returns a new client that reaches only these nodes. It is closed with the cluster."""
        urls = [self.urls[one] for one in (node, *others)]
        return self._clients.enter_context(Client(urls, ring_aware=False))

    @checked
    def kill(self, node: NodeId) -> None:
        """Ends a node with SIGKILL. The last running node cannot be killed."""
        self._run(f"kill {node}")

    @checked
    def revive(self, node: NodeId) -> None:
        """Starts a killed node again with its data. No node may be cut off meanwhile."""
        self._run(f"revive {node}")

    @checked
    def cut(self, node: NodeId) -> None:
        """Cuts a node off from the others, and returns when both sides have noticed."""
        self._run(f"cut {node}")

    @checked
    def slow(self, node: NodeId, round_trip: float) -> None:
        """Adds a round trip of this many seconds to the links between a node and the others."""
        self._run(f"slow {node} {round_trip * 1000:g}")

    def heal(self) -> None:
        """Ends all cuts and delays, and returns when the nodes see each other. Missed writes follow soon."""
        self._run("heal")

    def _run(self, line: str) -> None:
        if error := self._ask(line).get("error"):
            raise RuntimeError(f"{line} has failed: {error}")


@checked
@contextmanager
def temporary_node(
    *, redis: bool = False, settings: Mapping[str, object] = {}, command: Sequence[str] = ("anneal",)
) -> Iterator[TemporaryNode]:
    """Runs an empty cluster of one node on free ports during a `with` block, and then deletes its data.

    `settings` are further settings by their paths, and `command` is the server's program with its first
    arguments. The node also ends and deletes its data if this process ends, even by SIGKILL. `ANNEAL_*`
    variables do not reach it. Raises RuntimeError with the output of the node if it cannot be started.
    """
    arguments = ["start", "--temporary", *(["--redis=127.0.0.1:0"] if redis else [])]
    with _server("node", command, arguments, settings) as (addresses, _), Client(addresses["url"]) as client:
        yield TemporaryNode(addresses["url"], addresses["redisUrl"], client)


@checked
@contextmanager
def temporary_cluster(
    *, settings: Mapping[str, object] = {}, command: Sequence[str] = ("anneal",)
) -> Iterator[TemporaryCluster]:
    """Like `temporary_node`, for a cluster of three nodes. TLS and tokens are not supported."""
    with (
        _server("cluster", command, ["demo", "--temporary"], settings) as (addresses, ask),
        ExitStack() as clients,
    ):
        yield TemporaryCluster(addresses["urls"], ask, clients)


@contextmanager
def _server(
    what: str, command: Sequence[str], own_arguments: Sequence[str], settings: Mapping[str, object]
) -> Iterator[tuple[Any, Callable[[str], Any]]]:
    """Runs the server. Yields its first line of JSON, and a function that returns its answer to a line."""
    if shutil.which(command[0]) is None:
        raise RuntimeError(f"{command[0]} was not found: install the server, and put it on the PATH")
    arguments = [*command, *own_arguments]
    for path, value in settings.items():
        text = ",".join(value) if isinstance(value, list) else value
        arguments.append(f"--set={path}={text if isinstance(text, str) else json.dumps(text)}")
    inherited = {name: value for name, value in os.environ.items() if not name.startswith("ANNEAL_")}
    # The log goes to a file, because a full pipe would stop the network of a cluster. In its own session, the
    # server outlives a signal to the process group of the tests, and can clean up.
    with (
        tempfile.TemporaryFile("w+", encoding="utf-8", errors="replace") as errors,
        subprocess.Popen(
            arguments,
            env={**inherited, "ANNEAL_PARENT_PIPE": "1"},
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=errors,
            encoding="utf-8",
            start_new_session=True,
        ) as process,
    ):
        lock = threading.Lock()

        def next_line(start: str, problem: str) -> Any:
            output = ""
            for line in process.stdout or ():
                if line.startswith(start):
                    return json.loads(line)
                output += line
            errors.seek(0)
            raise RuntimeError(f"the test {what} {problem}: {(output + errors.read())[-10_000:]}")

        def ask(line: str) -> Any:
            with lock:
                # A server that has ended is reported by `next_line`.
                with suppress(BrokenPipeError):
                    print(line, file=process.stdin, flush=True)
                return next_line("{", "has ended")

        try:
            yield next_line('{"url', "did not start"), ask
        finally:
            # Closing the pipe would not be enough, because a forked process may hold it open.
            process.terminate()
            process.communicate()
