"""Checks the arguments of a client, and completes them from the environment."""

import enum
import os
import re
import ssl
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Literal, TypeAlias
from urllib.parse import urlsplit

from ._arguments import checked
from ._caller import Caller
from ._idempotency import IdempotencyKeys
from ._node_table import NodeTable, RoutingMode
from ._silence import SilenceDetector
from ._time_limit import TimeLimit

File: TypeAlias = str | os.PathLike[str]
_REREAD_SECONDS = 1


class _Default(enum.Enum):
    ENVIRONMENT = enum.auto()


class BaseClient:
    """The settings and the state that both clients have."""

    @checked
    def __init__(
        self,
        nodes: str | Sequence[str],
        *,
        timeout: float | None = None,
        token: str | Callable[[], str] | _Default | None = _Default.ENVIRONMENT,
        ca_file: File | None = None,
        cert_file: File | None = None,
        key_file: File | None = None,
        ring_aware: bool | Literal["auto"] = "auto",
    ) -> None:
        """Creates a client without connecting. Raises ValueError if an argument is unusable.

        Args:
            nodes: Base URLs of nodes of one cluster, such as `http://127.0.0.1:8801`, as a list or
                separated by commas. The first is preferred.
            timeout: The seconds that one request may take, including failover. The default is 10, plus 1
                for each 16 KiB that it sends or receives, up to 30, plus 1 for each MiB.
            token: The access token, a function that returns the current one, or None for none. The default
                is ANNEAL_TOKEN, or else the file that ANNEAL_TOKEN_FILE names.
            ca_file: The authorities to trust instead of the system's. The default is ANNEAL_CACERT.
            cert_file: A client certificate. The default is ANNEAL_CLIENT_CERT.
            key_file: The key of that certificate. The default is ANNEAL_CLIENT_KEY.
            ring_aware: Whether the client also uses the other members in the region of the first node, and
                sends a call on a key straight to a replica. By default it does so if members advertise every
                one of `nodes`, so never behind a proxy.
        """
        given = nodes.split(",") if isinstance(nodes, str) else nodes
        if not given:
            raise ValueError("nodes is empty; pass at least one URL")
        if timeout is not None and not timeout > 0:
            raise ValueError(f"timeout is {timeout}: it must be above 0")
        ca_file = ca_file or os.environ.get("ANNEAL_CACERT")
        cert_file = cert_file or os.environ.get("ANNEAL_CLIENT_CERT")
        self._tls = _tls_context(ca_file, cert_file, key_file or os.environ.get("ANNEAL_CLIENT_KEY"))
        urls = [_base_url(node.strip(), "https" if ca_file or cert_file else "http") for node in given]
        mode: RoutingMode = "always" if ring_aware else "never"
        table = NodeTable(urls, "auto" if ring_aware == "auto" else mode)
        limit = TimeLimit(timeout)
        self._caller = Caller(table, SilenceDetector(), IdempotencyKeys(), limit, _token_source(token))
        self._reset()

    def _reset(self) -> None:
        """Creates the connection pool and the other state of the I/O."""
        raise NotImplementedError

    @property
    def nodes(self) -> Sequence[str]:
        """The given and the learnt base URLs, in the order of a call after the replicas of its key."""
        return self._caller.nodes


def _base_url(node: str, scheme: str) -> str:
    if "@" in node:
        raise ValueError("the URL of a node must not contain credentials; pass them as `token`")
    with suppress(ValueError):
        url = urlsplit(node if "://" in node else f"{scheme}://{node}")
        # A bare port would parse as an address: 8802 is 0.0.34.98.
        has_host = url.hostname and not url.hostname.isdigit() and url.port != 0
        if url.scheme in ("http", "https") and has_host and " " not in node:
            return f"{url.scheme}://{url.netloc}{url.path}".rstrip("/")
    raise ValueError(f"{node!r} is not the URL of a node, such as http://127.0.0.1:8801")


def _tls_context(ca_file: File | None, cert_file: File | None, key_file: File | None) -> ssl.SSLContext:
    """Loads the certificates.

    The errors quote no argument, because it may be a private key that was given in place of a path.
    """
    try:
        context = ssl.create_default_context(cafile=ca_file or None)
    except OSError as error:
        raise ValueError(f"ca_file (ANNEAL_CACERT) must name a PEM file: {error.strerror}") from None
    pair = "cert_file and key_file (ANNEAL_CLIENT_CERT and ANNEAL_CLIENT_KEY)"
    if bool(cert_file) != bool(key_file):
        raise ValueError(f"{pair} are needed together")
    if cert_file:
        try:
            context.load_cert_chain(cert_file, key_file)
        except OSError as error:
            raise ValueError(f"{pair} must name matching PEM files: {error.strerror}") from None
    return context


def _token_source(token: str | Callable[[], str] | _Default | None) -> Callable[[], str | None]:
    if callable(token):
        return lambda: _checked(token(), "the result of the function `token`")
    if token is not _Default.ENVIRONMENT:
        fixed = None if token is None else _checked(token, "the argument `token`")
    elif given := os.environ.get("ANNEAL_TOKEN"):
        fixed = _checked(given, "ANNEAL_TOKEN")
    elif path := os.environ.get("ANNEAL_TOKEN_FILE"):
        return _TokenFile(Path(path)).current
    else:
        fixed = None
    return lambda: fixed


class _TokenFile:
    """A file whose first line is a token. It may be replaced while the client runs."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._token = self._read()

    def current(self) -> str:
        if time.monotonic() - self._read_at >= _REREAD_SECONDS:
            # While the file is being replaced, the previous token may still be valid.
            with suppress(ValueError):
                self._token = self._read()
        return self._token

    def _read(self) -> str:
        self._read_at = time.monotonic()
        source = "the file that ANNEAL_TOKEN_FILE names"
        try:
            text = self._path.read_text("latin-1")
        except OSError as error:
            # The system's message quotes the path, which may be a token in the wrong variable.
            raise ValueError(f"{source} cannot be read: {error.strerror}") from None
        return _checked(text.strip().partition("\n")[0], source)


def _checked(token: str, source: str) -> str:
    """Returns the token, or raises ValueError if it is malformed.

    Without this check, the error for an invalid header would quote the token.
    """
    if not isinstance(token, str) or not re.fullmatch("[!-~]+", token.strip()):
        raise ValueError(f"{source} does not hold a token, which is ASCII text without spaces")
    return token.strip()
