"""Throw-away nodes for the tests of an application. They need the server."""

import json
import os
import shutil
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass

from ._arguments import checked
from ._client import Client


@dataclass(frozen=True)
class TemporaryNode:
    """A running node. `redis_url` is None unless Redis was asked for."""

    url: str
    redis_url: str | None
    client: Client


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
    if shutil.which(command[0]) is None:
        raise RuntimeError(f"{command[0]} was not found: install the server, and put it on the PATH")
    arguments = [*command, "start", "--temporary"]
    if redis:
        arguments.append("--redis=127.0.0.1:0")
    for path, value in settings.items():
        text = ",".join(value) if isinstance(value, list) else value
        arguments.append(f"--set={path}={text if isinstance(text, str) else json.dumps(text)}")
    inherited = {name: value for name, value in os.environ.items() if not name.startswith("ANNEAL_")}
    # In its own session, the node outlives a signal to the process group of the tests, and can clean up.
    with subprocess.Popen(
        arguments,
        env={**inherited, "ANNEAL_PARENT_PIPE": "1"},
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        encoding="utf-8",
        start_new_session=True,
    ) as process:
        output = ""
        for line in process.stdout or ():
            if line.startswith('{"url"'):
                break
            output += line
        else:
            raise RuntimeError(f"the test node did not start: {output}")
        addresses = json.loads(line)
        try:
            with Client(addresses["url"]) as client:
                yield TemporaryNode(addresses["url"], addresses["redisUrl"], client)
        finally:
            # Closing the pipe would not be enough, because a forked process may hold it open.
            process.terminate()
            process.communicate()
