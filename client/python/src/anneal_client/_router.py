"""Chooses the replicas of a key for a call (decision 0082). No call ever waits for anything in this file."""

import json
import re
import time
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from blake3 import blake3

from ._effects import Response, Send, Spawn, Steps

RING_VERSION = "x-ring-version"
"""In a request, the version of the ring that the client has. In a response, the node's, if it differs."""

_REQUEST_SECONDS = 5
# The least time between two fetches. Nodes disagree on the ring for a moment after each change.
_REFETCH_SECONDS = 1
_REFETCH_AFTER_FAILURE_SECONDS = 15
_RECHECK_SECONDS = 2
# The delay doubles up to this limit for an address that has never answered. It may be one of another network.
_RECHECK_SILENT_SECONDS_MAX = 600
_LOOPBACK = re.compile(r"//(localhost|127(\.\d+){3}|0\.0\.0\.0|\[::1?\])([:/]|$)")


@dataclass
class _Address:
    """A member's advertised address."""

    url: str
    is_usable: bool
    has_answered: bool
    ids: Sequence[str] = ()
    """The members that advertise it. A replacement may have the address of a former member."""
    delay: float = 0
    check_at: float = 0

    def set_aside(self) -> None:
        self.is_usable = False
        limit = _RECHECK_SECONDS if self.has_answered else _RECHECK_SILENT_SECONDS_MAX
        self.delay = min(2 * self.delay or _RECHECK_SECONDS, limit)
        self.check_at = time.monotonic() + self.delay


class Router:
    """Unless `is_forced`, routing starts only if members advertise all the URLs that the user has given.

    Times, and not flags, keep a fetch or a check from starting twice. A flag would stay set after a fork.
    """

    def __init__(self, given: Sequence[str], is_forced: bool) -> None:
        self.version = "none"
        self._given = given
        self._is_on = is_forced
        self._cluster = None
        self._region = None
        self._fetch_at = 0.0
        self._addresses: dict[str, _Address] = {}
        self._partitions: list[list[_Address]] = []
        """For each partition, the addresses of its replicas in the client's region."""

    @property
    def members(self) -> list[str]:
        """The base URLs of all usable members."""
        return [url for url, address in self._addresses.items() if address.is_usable]

    def choose_replicas(self, bucket: str, key: str) -> Steps[list[str]]:
        """Returns the base URLs of the key's usable replicas, the best first, and starts the due checks."""
        partitions = self._partitions
        replicas = partitions[partition_of(bucket, key, len(partitions))] if partitions else []
        for address in replicas:
            if not address.is_usable and time.monotonic() >= address.check_at:
                address.check_at = time.monotonic() + _REQUEST_SECONDS
                yield Spawn(self._check(address))
        return [address.url for address in replicas if address.is_usable]

    def avoid(self, node: str) -> None:
        """Keeps calls away from a node until it has passed another check."""
        if (address := self._addresses.get(node)) and address.is_usable:
            address.set_aside()

    def learn_from(self, node: str, response: Response, credentials: dict[str, bytes]) -> Steps[None]:
        """Fetches the ring in the background if the response says that it has changed."""
        has_changed = response.headers.get(RING_VERSION, self.version) != self.version
        if has_changed and time.monotonic() >= self._fetch_at:
            self._fetch_at = time.monotonic() + _REFETCH_AFTER_FAILURE_SECONDS
            yield Spawn(self._fetch(node, credentials))

    def _fetch(self, node: str, credentials: dict[str, bytes]) -> Steps[None]:
        response = yield Send("GET", f"{node}/ring", credentials, None, _REQUEST_SECONDS, False)
        if not isinstance(response, Response):
            return
        # Calls work without the ring, so any other body is ignored.
        with suppress(ValueError, LookupError, TypeError):
            ring = json.loads(response.body)
            # Another cluster may have taken over a member's address. Only the user's say which is meant.
            if ring["cluster"] == self._cluster or node in self._given:
                self._adopt(ring, response.headers.get("x-coordinator"))
            else:
                self.avoid(node)
            self._fetch_at = time.monotonic() + _REFETCH_SECONDS

    def _adopt(self, ring: Any, source: str | None) -> None:
        members = ring["members"]
        urls = [self._url_of(member["http"]) for member in members]
        by_url = {self._url_of(member.get("shared", "")): member for member in members}
        by_url.update(zip(urls, members, strict=True))
        known = self._addresses if ring["cluster"] == self._cluster else {}
        self._cluster, self.version = ring["cluster"], ring["version"]
        self._is_on |= all(url in by_url for url in self._given)
        if not self._is_on:
            return
        if self._region is None:
            entry = by_url.get(self._given[0]) or {member["id"]: member for member in members}[source]
            self._region = entry["region"]
        addresses = {}
        for index in {index for replicas in ring["partitions"] for index in replicas}:
            if (url := urls[index]) and members[index]["region"] == self._region:
                is_given = url in self._given
                address = addresses[url] = known.get(url) or _Address(url, is_given, is_given)
                address.ids = [members[i]["id"] for i, other in enumerate(urls) if other == url]
        self._addresses = addresses
        self._partitions = [
            [addresses[urls[i]] for i in replicas if urls[i] in addresses] for replicas in ring["partitions"]
        ]

    def _url_of(self, http: str) -> str:
        """Returns the base URL of an address, spelled as the user did, or "" if calls must not use it.

        The scheme is the user's, so a ring cannot turn TLS off. A loopback address of a remote cluster would
        name a process on the client's own machine.
        """
        scheme = "https" if any(url.startswith("https:") for url in self._given) else "http"
        url = f"{scheme}://{http}"
        is_foreign = _LOOPBACK.search(url) and not any(map(_LOOPBACK.search, self._given))
        if is_foreign or not re.fullmatch(r"([\w.-]+|\[[\da-fA-F:.]+\]):\d{1,5}", http, re.ASCII):
            return ""
        return next((given for given in self._given if _numeric(given) == _numeric(url)), url)

    def _check(self, address: _Address) -> Steps[None]:
        """Makes an address usable if the expected member answers there, and is not cut off.

        The request never has the access token, because a stranger may have the address.
        """
        response = yield Send("GET", f"{address.url}/readyz?quorum", {}, None, _REQUEST_SECONDS, False)
        is_member = (
            isinstance(response, Response)
            and response.headers.get("x-cluster-id") == self._cluster
            and response.headers.get("x-coordinator") in address.ids
        )
        address.has_answered |= is_member
        address.is_usable = is_member and response.status == 200
        if not address.is_usable:
            address.set_aside()


def _numeric(url: str) -> str:
    return url.replace("//localhost:", "//127.0.0.1:")


def partition_of(bucket: str, key: str, partitions: int) -> int:
    """Returns the partition of a key, as a node computes it. `partitions` is a power of two up to 65,536."""
    data = bytearray()
    for name in bucket.encode(), key.encode():
        rest = len(name)
        while rest >= 128:
            data.append(rest & 127 | 128)
            rest >>= 7
        data += bytes([rest]) + name
    return int.from_bytes(blake3(data).digest(2), "big") * partitions >> 16
