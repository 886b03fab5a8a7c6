"""Sends a call to the preferred node, and fails over to the others where that is safe."""

import json
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from ._effects import NoResponseError, Response, Send, Sleep, Steps
from ._errors import AnnealError, error_of
from ._router import RING_VERSION, Router

# The client waits this much longer than the server, so that the server's error reaches the application.
_GRACE_SECONDS = 5
# The time that a request and its answer are allowed on the network.
_TRANSIT_SECONDS = 1
_ATTEMPT_SECONDS_MIN = 0.001
# The default of the server's `http.defaultTimeoutMs`.
_SERVER_DEFAULT_SECONDS = 5
# The errors of a node that may be cut off from its peers, or may have left the cluster.
_DUE_TO_NODE = ("quorum_unavailable", "unauthenticated", "unexpected_answer")


@dataclass(frozen=True)
class Answer(Response):
    """The response of a node to a call."""

    node: str
    is_write: bool

    def json(self, *fields: str) -> dict[str, Any]:
        """Parses the body. Checks only that the named fields exist."""
        parsed = object_of(self.body)
        if parsed is None or not all(name in parsed for name in fields):
            raise self.unexpected()
        return parsed

    @property
    def code(self) -> object:
        """The field `code` of the body, or None if the body has none."""
        return (object_of(self.body) or {}).get("code")

    def error(self) -> AnnealError:
        """Returns the error that a refusal stands for, also if it comes from a proxy."""
        if isinstance(self.code, str):
            return error_of(self.node, self.status, self.json(), is_sent_write=self.is_write)
        return self.unexpected() if self.body else self._error("unexplained", "an empty body")

    def unexpected(self) -> AnnealError:
        return self._error("unexpected_answer", f"a body that is not an Anneal response: {self.body[:200]!r}")

    def _error(self, code: str, what: str) -> AnnealError:
        problem = {"code": code, "detail": f"{self.node} answered {self.status} with {what}"}
        return error_of(self.node, self.status, problem, is_sent_write=self.is_write)


def object_of(text: bytes) -> dict[str, Any] | None:
    """Returns None unless the text is a JSON object."""
    try:
        parsed = json.loads(text)
    except ValueError:
        return None
    return parsed if isinstance(parsed, dict) else None


def unreachable(node: str, failure: NoResponseError, *, is_write: bool) -> AnnealError:
    problem = {"code": "unreachable", "detail": f"{node} cannot be reached: {failure}"}
    error = error_of(node, 0, problem, is_sent_write=is_write and failure.was_sent)
    error.__cause__ = failure.__cause__
    return error


@dataclass(frozen=True)
class Call:
    """What a method of the client asks of a node. It may take several attempts."""

    method: str
    path: str
    headers: Mapping[str, bytes] = field(default_factory=dict)
    body: bytes | None = None
    server_timeout: float | None = None
    """How many seconds the server may take."""
    only_reads: bool = False
    """Whether the call changes nothing, although its method is neither GET nor HEAD."""
    is_stream: bool = False
    """Whether the body is left open for `Receive`."""
    accepts: Callable[[Answer], bool] | None = None
    """Accepts responses other than 2xx."""
    remainder: Callable[[], "Call"] | None = None
    """For a call that waits: returns the call for the next node, with the time that is left."""
    key: tuple[str, str] | None = None
    """The bucket and the key of a call that any replica of the key serves best."""

    @property
    def is_write(self) -> bool:
        return not self.only_reads and self.method not in ("GET", "HEAD")


class Caller:
    """The nodes of a cluster, and the rules for choosing among them. Threads may share it."""

    def __init__(
        self, nodes: Sequence[str], timeout: float, token: Callable[[], str | None], router: Router | None
    ) -> None:
        self.nodes = tuple(nodes)
        """The base URLs, in the order in which calls try them. A node that fails moves to the end."""
        self.is_closed = False
        self._timeout = timeout
        self._token = token
        self._router = router

    def within(self, seconds: float) -> "Caller":
        """Returns a caller for the same nodes whose calls take at most this long."""
        return Caller(self.nodes, min(seconds, self._timeout), self._token, self._router)

    def avoid(self, node: str) -> None:
        """Makes later calls prefer another node."""
        if self._router:
            self._router.avoid(node)
        nodes = self.nodes
        if node in nodes:
            self.nodes = (*(other for other in nodes if other != node), node)

    def call(self, call: Call) -> Steps[Answer]:
        """Returns an accepted answer, or raises AnnealError. It resends only what was not applied."""
        answer = yield from self._fail_over(call)
        if "x-cut-off" not in answer.headers:
            return answer
        # The records of a node that is cut off may be outdated, so the next node is asked too.
        self.avoid(answer.node)
        return (yield from self._fail_over(call))

    def _fail_over(self, call: Call) -> Steps[Answer]:
        """Tries the replicas of the key, then the given nodes, and then the other members, each once."""
        if self.is_closed:
            raise RuntimeError("the client is closed; create a new one")
        seconds = self._timeout
        if call.server_timeout is not None:
            seconds = max(seconds, call.server_timeout + _GRACE_SECONDS)
        deadline = time.monotonic() + seconds
        given = self.nodes
        replicas: list[str] = []
        others: list[str] = []
        if self._router and call.key:
            replicas = yield from self._router.choose_replicas(*call.key)
            others = self._router.members
        tried: list[str] = []
        errors: list[AnnealError] = []
        while untried := [node for node in dict.fromkeys([*replicas, *given, *others]) if node not in tried]:
            node = untried[0]
            tried.append(node)
            try:
                return (yield from self._ask_within_rate(node, call, deadline, nodes_left=len(untried) - 1))
            except AnnealError as error:
                # The router may have chosen a node that is cut off or has left. The user's nodes then decide.
                if replicas and given[0] not in tried and error.code in _DUE_TO_NODE:
                    replicas = []
                elif not is_node_unavailable(error):
                    raise
                # Other members are asked only while no node has answered, so a refusal is not multiplied.
                if error.code != "unreachable":
                    others = []
                # Later calls avoid this node, even if this call cannot be sent again.
                self.avoid(node)
                if error.may_be_applied:
                    raise
                errors.append(error)
            if time.monotonic() >= deadline:
                break
            call = call.remainder() if call.remainder else call
        # A refusal by a node says more than a connection error.
        refusals = [error for error in errors if error.code != "unreachable"]
        raise refusals[-1] if refusals else errors[-1]

    def _ask_within_rate(self, node: str, call: Call, deadline: float, nodes_left: int) -> Steps[Answer]:
        """Asks a node. Over the token's rate, it waits as the node says and asks again, while it has time."""
        while True:
            left = max(_ATTEMPT_SECONDS_MIN, deadline - time.monotonic())
            may_try_another = nodes_left > 0 and not call.is_write
            seconds = _attempt_seconds(call, left) if may_try_another else left
            try:
                return (yield from self._ask(node, call, seconds))
            except AnnealError as error:
                has_time = 0 < error.retry_after < deadline - time.monotonic() - _TRANSIT_SECONDS
                if error.status != 429 or error.may_be_applied or not has_time:
                    raise
                yield Sleep(error.retry_after)
                if self.is_closed:
                    raise
            call = call.remainder() if call.remainder else call

    def _ask(self, node: str, call: Call, seconds: float) -> Steps[Answer]:
        """Makes one request. Raises AnnealError unless the call accepts the answer."""
        token = self._token()
        credentials = {} if token is None else {"authorization": f"Bearer {token}".encode()}
        # The node then refuses `if_none_match` in a bucket where several claims could win, also in a batch.
        headers = {**call.headers, **credentials, "prefer": b"handling=strict"}
        router = self._router if call.key else None
        if router:
            headers[RING_VERSION] = router.version.encode()
        try:
            response = yield Send(call.method, node + call.path, headers, call.body, seconds, call.is_stream)
        except BaseException:
            # The call was cancelled. That counts against the node, because it is often a shorter timeout.
            self.avoid(node)
            raise
        if isinstance(response, NoResponseError):
            raise unreachable(node, response, is_write=call.is_write)
        if router:
            yield from router.learn_from(node, response, credentials)
        answer = Answer(response.status, response.headers, response.body, node, call.is_write)
        if 200 <= answer.status < 300 or (call.accepts is not None and call.accepts(answer)):
            return answer
        error = answer.error()
        if (wait := answer.headers.get("retry-after", "")).isdecimal():
            error.retry_after = int(wait)
        raise error


def _attempt_seconds(call: Call, left: float) -> float:
    """Returns the time limit of one attempt of a read.

    It leaves time for another node, but lets the server use its whole timeout if that fits.
    """
    answered = (call.server_timeout or _SERVER_DEFAULT_SECONDS) + _TRANSIT_SECONDS
    return max(left / 2, answered) if answered < left else left / 2


def is_node_unavailable(error: AnnealError) -> bool:
    """Whether another node may be able to serve the call.

    A node that is cut off cannot tell that from a failure of its peers, so a missed quorum counts. So does
    the error page of a proxy.
    """
    return error.code == "unreachable" or (error.status in (502, 503, 504) and error.code != "bucket_dropped")
