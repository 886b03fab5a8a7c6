"""Chooses the nodes for every call. No call ever waits for anything in this file."""

import json
import re
import time
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Literal, TypeAlias, TypedDict

from blake3 import blake3

from ._effects import Response, Send, Spawn, Steps

RING_VERSION = "x-ring-version"
"""In a request, the version of the ring that the client has. In a response, the node's, if it differs."""

RoutingMode: TypeAlias = Literal["always", "auto", "never"]
"""With `auto`, routing starts only once members advertise all the URLs that the user has given."""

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
    slow: bool


class _Ring(TypedDict):
    """The response to `GET /ring`."""

    version: str
    cluster: str
    members: list[_Member]
    partitions: list[list[int]]
    """For each partition, its replicas as indexes into `members`."""


@dataclass
class _Address:
    """An address that the user has given, or that a member advertises."""

    url: str
    is_avoided: bool
    """Whether the address has failed, or is new, and has not passed a check since."""
    has_answered: bool
    members: Sequence[_Member] = ()
    """The members that advertise it. A replacement may have a former member's address. A proxy has none."""
    is_cut_off: bool = False
    """Whether an avoided address still answers. Its node can then serve the quorum `available`."""
    delay: float = 0
    """For how many seconds the address was avoided the last time."""
    check_at: float = 0
    """When the address may be checked again, by `time.monotonic`."""

    @property
    def is_usable(self) -> bool:
        return not self.is_avoided and not any(member.get("slow") for member in self.members)

    def set_aside(self, *, is_cut_off: bool) -> None:
        """Avoids the address, and doubles the delay before its next check."""
        self.is_avoided = True
        self.is_cut_off = is_cut_off
        limit = _RECHECK_SECONDS if self.has_answered else _RECHECK_SILENT_SECONDS_MAX
        self.delay = min(max(2 * self.delay, _RECHECK_SECONDS), limit)
        self.check_at = time.monotonic() + self.delay


class NodeTable:
    """Keeps the given addresses and those from the ring, and tracks which of them calls can use.

    Times, and not flags, keep a fetch or a check from starting twice. A flag would stay set after a fork.
    """

    def __init__(self, given: Sequence[str], mode: RoutingMode) -> None:
        self.version = None if mode == "never" else "none"
        """The version of the ring that the client has, or None if the client never asks for the ring."""
        self._given = {url: _Address(url, is_avoided=False, has_answered=True) for url in given}
        self._learnt: dict[str, _Address] = {}
        """The addresses of the other members in the home region. It is empty while routing is off."""
        self._partitions: list[list[_Address]] = []
        """For each partition, the addresses of its replicas in the home region."""
        self._is_routing = mode == "always"
        self._cluster: str | None = None
        self._home_region: str | None = None
        """The region of the first given node."""
        self._fetch_at = 0.0

    def is_given(self, node: str) -> bool:
        return node in self._given

    def is_avoided(self, node: str) -> bool:
        address = self._find(node)
        return address is not None and address.is_avoided

    def is_answering(self, node: str) -> bool:
        """Whether a node is usable, or at least answers."""
        address = self._find(node)
        return address is None or not address.is_avoided or address.is_cut_off

    def order(self, key: tuple[str, str] | None) -> list[str]:
        """Returns the base URLs in the order in which a call tries them. `key` has a bucket and a name."""
        partitions = self._partitions
        replicas = partitions[partition_of(*key, len(partitions))] if key and partitions else []
        given = self._given.values()
        candidates = [*replicas, *filter(self._is_at_home, given), *self._learnt.values(), *given]
        preferred = [address for address in candidates if address.is_usable]
        # In a partition, a node without a majority may be the only one that the client reaches.
        cut_off = [address for address in candidates if address.is_avoided and address.is_cut_off]
        # The address that has just failed comes last, so that calls take turns when no address is usable.
        last_resort = sorted(given, key=lambda address: address.check_at)
        return list(dict.fromkeys(address.url for address in [*preferred, *cut_off, *last_resort]))

    def avoid(self, node: str) -> None:
        """Keeps calls away from a node until it has passed a check."""
        if address := self._find(node):
            address.set_aside(is_cut_off=False)

    def avoid_as_cut_off(self, node: str) -> None:
        """Like `avoid`, for a node that has missed a quorum. Calls still prefer it to silent nodes."""
        if address := self._find(node):
            address.set_aside(is_cut_off=True)

    def restore(self, node: str) -> None:
        """Makes an avoided node usable, because it has served a call. Its proxy may never pass a check on."""
        if address := self._find(node):
            address.is_avoided = False

    def start_checks(self) -> Steps[None]:
        """Starts the checks that are due. A client with one address has no choice, and checks nothing."""
        addresses = [*self._given.values(), *self._learnt.values()]
        if len(addresses) == 1:
            return
        for address in addresses:
            if address.is_avoided and time.monotonic() >= address.check_at:
                address.check_at = time.monotonic() + _REQUEST_SECONDS
                yield Spawn(self._check(address))

    def learn_from(self, node: str, response: Response, credentials: dict[str, bytes]) -> Steps[None]:
        """Fetches the ring in the background if the response says that it has changed."""
        has_changed = response.headers.get(RING_VERSION, self.version) != self.version
        if self.version is not None and has_changed and time.monotonic() >= self._fetch_at:
            self._fetch_at = time.monotonic() + _REFETCH_AFTER_FAILURE_SECONDS
            yield Spawn(self._fetch(node, credentials))

    def _find(self, node: str) -> _Address | None:
        return self._given.get(node) or self._learnt.get(node)

    def _is_at_home(self, address: _Address) -> bool:
        """An address that no member advertises counts as one of the home region."""
        return all(member["region"] == self._home_region for member in address.members)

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
                self._adopt(ring, node, response.headers.get("x-coordinator"))
            else:
                self.avoid(node)
            self._fetch_at = time.monotonic() + _REFETCH_SECONDS
        yield from self.start_checks()

    def _adopt(self, ring: _Ring, node: str, source_id: str | None) -> None:
        """Takes over a ring that the member with the id `source_id` has sent from the address `node`."""
        members_at: dict[str | None, list[_Member]] = {}
        for member in ring["members"]:
            for http in {member["http"], member.get("shared", member["http"])}:
                members_at.setdefault(self._url_of(http), []).append(member)
        if ring["cluster"] != self._cluster:
            self._learnt = {}
        self._cluster, self.version = ring["cluster"], ring["version"]
        given = list(self._given.values())
        for address in given:
            address.members = members_at.get(address.url, [])
        source = next((member for member in ring["members"] if member["id"] == source_id), None)
        # Only the answer tells which member is behind a proxy. The checks then fail while it is slow.
        if source and source.get("slow") and node not in members_at:
            self.avoid(node)
        # The client keeps the first region that it learns. A cluster without regions may get them later.
        entry = given[0].members[0] if given[0].members else source
        if entry and not self._home_region:
            self._home_region = entry["region"]
        if all(address.members for address in given):
            self._is_routing = True
        if self._is_routing:
            self._learn_addresses(ring, members_at)

    def _learn_addresses(self, ring: _Ring, members_at: dict[str | None, list[_Member]]) -> None:
        """Gives each partition the addresses of its replicas in the home region.

        A known address keeps its state. A new one must pass a check first.
        """
        members = ring["members"]
        urls = [self._url_of(member["http"]) for member in members]
        holders = {index for replicas in ring["partitions"] for index in replicas}
        addresses: dict[str, _Address] = {}
        for index in sorted(holders):
            url = urls[index]
            if url is None or members[index]["region"] != self._home_region:
                continue
            addresses[url] = self._find(url) or _Address(url, is_avoided=True, has_answered=False)
            addresses[url].members = members_at[url]
        self._learnt = {url: address for url, address in addresses.items() if url not in self._given}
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
        """Makes an address usable if the expected node answers there, and is neither cut off nor slow.

        The request never has the access token, because a stranger may have the address.
        """
        response = yield Send(
            "GET", f"{address.url}/readyz?quorum", {}, None, _REQUEST_SECONDS, is_stream=False
        )
        is_expected = isinstance(response, Response) and self._is_expected_at(address, response)
        address.has_answered |= is_expected
        if is_expected and response.status == 200:
            address.is_avoided = False
        elif address.is_avoided:
            address.set_aside(is_cut_off=is_expected)

    def _is_expected_at(self, address: _Address, response: Response) -> bool:
        """Any node may answer at a given address. At a learnt one, only the member that advertises it may."""
        node_id = response.headers.get("x-coordinator")
        if address.url in self._given:
            return node_id is not None
        is_member = any(member["id"] == node_id for member in address.members)
        return is_member and response.headers.get("x-cluster-id") == self._cluster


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
