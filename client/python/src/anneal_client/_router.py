"""Chooses the replicas of a key for a call (decision 0082). No call ever waits for anything in this file."""

import json
import re
import time
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Literal, TypedDict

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
_HOST_AND_PORT = re.compile(r"([\w.-]+|\[[\da-fA-F:.]+\]):\d{1,5}", re.ASCII)
_LOOPBACK = re.compile(r"//(localhost|127(\.\d+){3}|0\.0\.0\.0|\[::1?\])([:/]|$)")


class _RequiredMember(TypedDict):
    id: str
    http: str
    region: str


class _Member(_RequiredMember, total=False):
    shared: str
    """The address that all processes of the member's host share, if it differs from `http`."""


class _Ring(TypedDict):
    """The response to `GET /ring`."""

    version: str
    cluster: str
    members: list[_Member]
    partitions: list[list[int]]
    """For each partition, its replicas as indexes into `members`."""


@dataclass
class _Address:
    """A member's advertised address."""

    url: str
    is_usable: bool
    has_answered: bool
    ids: Sequence[str] = ()
    """The members that advertise it. A replacement may have the address of a former member."""
    delay: float = 0
    """For how many seconds the address was avoided the last time."""
    check_at: float = 0
    """When the address may be checked again, by `time.monotonic`."""

    def set_aside(self) -> None:
        """Avoids the address, and doubles the delay before its next check."""
        self.is_usable = False
        limit = _RECHECK_SECONDS if self.has_answered else _RECHECK_SILENT_SECONDS_MAX
        self.delay = min(max(2 * self.delay, _RECHECK_SECONDS), limit)
        self.check_at = time.monotonic() + self.delay


class Router:
    """Keeps a copy of the ring, and tracks which of the members' addresses the client can use.

    In the mode `auto`, routing starts only once members advertise all the URLs that the user has given.
    Times, and not flags, keep a fetch or a check from starting twice. A flag would stay set after a fork.
    """

    def __init__(self, given: Sequence[str], mode: Literal["always", "auto"]) -> None:
        self.version = "none"
        self._given = given
        self._is_on = mode == "always"
        self._cluster: str | None = None
        self._region: str | None = None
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
        response = yield Send("GET", f"{node}/ring", credentials, None, _REQUEST_SECONDS, is_stream=False)
        if not isinstance(response, Response):
            return
        # Calls work without the ring, so any other body is ignored.
        with suppress(ValueError, LookupError, TypeError):
            ring = json.loads(response.body)
            # Another cluster may have taken over a member's address.
            # Only the user's own addresses say which cluster is meant.
            if ring["cluster"] == self._cluster or node in self._given:
                self._adopt(ring, response.headers.get("x-coordinator"))
            else:
                self.avoid(node)
            self._fetch_at = time.monotonic() + _REFETCH_SECONDS

    def _adopt(self, ring: _Ring, source: str | None) -> None:
        """Takes over a ring that the member with the id `source` has sent."""
        members = ring["members"]
        by_url = {self._url_of(member["shared"]): member for member in members if "shared" in member}
        by_url.update((self._url_of(member["http"]), member) for member in members)
        known = self._addresses if ring["cluster"] == self._cluster else {}
        self._cluster, self.version = ring["cluster"], ring["version"]
        if all(url in by_url for url in self._given):
            self._is_on = True
        if not self._is_on:
            return
        if self._region is None:
            by_id: dict[str | None, _Member] = {member["id"]: member for member in members}
            entry = by_url.get(self._given[0]) or by_id[source]
            self._region = entry["region"]
        self._assign_addresses(ring, known)

    def _assign_addresses(self, ring: _Ring, known: dict[str, _Address]) -> None:
        """Gives each partition the addresses of its replicas in the client's region.

        An address in `known` keeps its state. A new one is usable at once only if the user has given it.
        """
        members = ring["members"]
        urls = [self._url_of(member["http"]) for member in members]
        holders = {index for replicas in ring["partitions"] for index in replicas}
        addresses: dict[str, _Address] = {}
        for index in holders:
            url = urls[index]
            if url is None or members[index]["region"] != self._region:
                continue
            is_given = url in self._given
            address = known.get(url) or _Address(url, is_usable=is_given, has_answered=is_given)
            address.ids = [members[i]["id"] for i, other in enumerate(urls) if other == url]
            addresses[url] = address
        self._addresses = addresses
        self._partitions = [
            [addresses[url] for index in replicas if (url := urls[index]) and url in addresses]
            for replicas in ring["partitions"]
        ]

    def _url_of(self, http: str) -> str | None:
        """Returns the base URL of an address, spelled as the user did, or None if calls must not use it.

        The scheme is the user's, so a ring cannot turn TLS off. A loopback address of a remote cluster would
        name a process on the client's own machine.
        """
        scheme = "https" if any(url.startswith("https:") for url in self._given) else "http"
        url = f"{scheme}://{http}"
        is_foreign = _LOOPBACK.search(url) and not any(map(_LOOPBACK.search, self._given))
        if is_foreign or not _HOST_AND_PORT.fullmatch(http):
            return None
        return next((given for given in self._given if _numeric(given) == _numeric(url)), url)

    def _check(self, address: _Address) -> Steps[None]:
        """Makes an address usable if the expected member answers there, and is not cut off.

        The request never has the access token, because a stranger may have the address.
        """
        response = yield Send(
            "GET", f"{address.url}/readyz?quorum", {}, None, _REQUEST_SECONDS, is_stream=False
        )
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
    digest = blake3(_length_prefixed(bucket) + _length_prefixed(key)).digest(2)
    position = int.from_bytes(digest, "big")
    return position * partitions // 2**16


def _length_prefixed(name: str) -> bytes:
    """Encodes a name as UTF-8, after its length as a varint of protobuf."""
    encoded = name.encode()
    prefix = bytearray()
    rest = len(encoded)
    while rest >= 0x80:
        prefix.append((rest & 0x7F) | 0x80)
        rest >>= 7
    prefix.append(rest)
    return bytes(prefix) + encoded
