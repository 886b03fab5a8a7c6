"""Sends a call to the best node for it, and fails over to the others where that is safe."""

import json
import random
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Literal

from ._effects import NoResponseError, Response, Send, Sleep, Steps
from ._errors import AnnealError, error_of
from ._idempotency import IdempotencyKeys
from ._node_table import RING_VERSION, NodeTable
from ._silence import SilenceDetector
from ._time_limit import TimeLimit

# The time that a request and its answer are allowed on the network.
_TRANSIT_SECONDS = 1
_ATTEMPT_SECONDS_MIN = 0.001
# The default of the server's `http.defaultTimeoutMs`.
_SERVER_DEFAULT_SECONDS = 5
# The errors of a node that may have left the cluster.
_FORMER_MEMBER_CODES = ("unauthenticated", "unexpected_answer")
# After this many refusals a call tries only given nodes, so that the members do not multiply a refusal.
_REFUSALS_MAX = 3
# After this many refused idempotency keys a write goes without one, so that a hot key cannot starve it.
_REFUSED_KEYS_MAX = 2
# A write is repeated for this long while all nodes refuse it. That outlasts a takeover, but no lost quorum.
_TAKEOVER_SECONDS = 3
# The bounds of the pause before a repeated write goes round the nodes again.
_ROUND_PAUSE_SECONDS_MIN = 0.05
_ROUND_PAUSE_SECONDS_MAX = 0.5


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

    @property
    def is_minority(self) -> bool:
        """Whether the quorum `available` has found no majority for this response."""
        return "x-minority" in self.headers

    @property
    def has_receipt(self) -> bool:
        """Whether an error is the recorded outcome of a write, which every attempt with its key gets."""
        return (object_of(self.body) or {}).get("receipt") is True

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
    return _unanswered(node, f"cannot be reached: {failure}", failure, is_write=is_write)


def _out_of_time(node: str, seconds: float, failure: NoResponseError, *, is_write: bool) -> AnnealError:
    limit = f"the call has a time limit of {seconds:g} s, which the client's argument `timeout` sets"
    return _unanswered(node, f"gave no answer in time: {limit}", failure, is_write=is_write)


def _unanswered(node: str, what: str, failure: NoResponseError, *, is_write: bool) -> AnnealError:
    problem = {"code": "unreachable", "detail": f"{node} {what}"}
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
    is_safe_to_retry: bool = False
    """Whether the call is treated like a read, because it does no harm if a node gets it twice."""
    is_stream: bool = False
    """Whether the body is left open for `Receive`."""
    accepts: Callable[[Answer], bool] | None = None
    """Accepts responses other than 2xx."""
    remainder: Callable[[], Call] | None = None
    """For a call that waits: returns the call for the next node, with the time that is left."""
    key: tuple[str, str] | None = None
    """The bucket and the key of a call that any replica of the key serves best."""
    attempt: Literal["first", "repeat"] | None = None
    """For a write with an idempotency key: whether an earlier attempt with the key may have had an effect."""
    repeat_until: float | None = None
    """For an atomic write: until when an unknown outcome is repeated, even while all nodes refuse it."""
    is_available_write: bool = False
    """A write with the quorum `available` fails early at a silent node, so the next one can avoid it."""

    @property
    def is_write(self) -> bool:
        return not self.is_safe_to_retry and self.method not in ("GET", "HEAD")

    @property
    def supports_receipt(self) -> bool:
        """Whether the call is a put, a delete, an increment, a touch or an atomic write."""
        is_key_write = self.key is not None and self.method in ("PUT", "DELETE", "POST")
        return is_key_write or self.repeat_until is not None

    def as_first_attempt(self, idempotency_key: str) -> Call:
        """Adds an idempotency key. A bucket that is not consistent ignores that of a first attempt."""
        headers = {**self.headers, "idempotency-key": idempotency_key.encode()}
        return replace(self, headers=headers, attempt="first")

    def is_accepted(self, answer: Answer) -> bool:
        if 200 <= answer.status < 300:
            return True
        # A refusal without a receipt does not keep the first attempt from arriving and taking effect.
        if self.attempt == "repeat" and not answer.has_receipt:
            return False
        return self.accepts is not None and self.accepts(answer)


class _Route:
    """The way of one call through the table. It follows the table's order, and asks a node once a round."""

    def __init__(self, table: NodeTable, key: tuple[str, str] | None, seconds: float) -> None:
        self.seconds = seconds
        self.deadline = time.monotonic() + seconds
        self.refusals: list[AnnealError] = []
        """The errors that were not failures to connect."""
        self._table = table
        self._key = key
        self._preferred = next(filter(table.is_given, table.order(None)))
        self.node = table.order(key)[0]
        """The base URL of the node that gets the current attempt."""
        self._tried = {self.node}
        self._pause = _ROUND_PAUSE_SECONDS_MIN

    @property
    def is_choice_of_ring(self) -> bool:
        """Whether the ring has led the call past the given node that the client prefers."""
        return self._preferred not in self._tried

    @property
    def is_at_last_node(self) -> bool:
        return not self._untried()

    @property
    def has_answering_node_left(self) -> bool:
        return any(map(self._table.is_answering, self._untried()))

    @property
    def has_other_node(self) -> bool:
        return len(self._tried) > 1 or not self.is_at_last_node

    def note_failure(self, error: AnnealError) -> None:
        if error.code != "unreachable":
            self.refusals.append(error)

    def advance(self) -> bool:
        """Moves to the next node. Returns False if there is none."""
        untried = self._untried()
        if untried:
            self.node = untried[0]
            self._tried.add(self.node)
        return bool(untried)

    def start_next_round(self) -> Steps[None]:
        """Pauses, and then starts again with the node that is the best by then."""
        yield Sleep(random.uniform(self._pause / 2, self._pause))
        self._pause = min(2 * self._pause, _ROUND_PAUSE_SECONDS_MAX)
        self._tried.clear()
        self.refusals.clear()
        self.advance()

    def _untried(self) -> list[str]:
        untried = [node for node in self._table.order(self._key) if node not in self._tried]
        return untried if len(self.refusals) < _REFUSALS_MAX else list(filter(self._table.is_given, untried))


class Caller:
    """Sends calls to the nodes of a cluster. Threads may share it."""

    def __init__(
        self,
        table: NodeTable,
        silence: SilenceDetector,
        idempotency_keys: IdempotencyKeys,
        limit: TimeLimit,
        token: Callable[[], str | None],
    ) -> None:
        self.is_closed = False
        self._table = table
        self._silence = silence
        self._idempotency_keys = idempotency_keys
        self._limit = limit
        self._token = token

    @property
    def nodes(self) -> tuple[str, ...]:
        """The base URLs, in the order in which a call without a key tries them."""
        return tuple(self._table.order(None))

    def within(self, seconds: float) -> Caller:
        """Returns a caller for the same nodes whose calls take at most this long."""
        limit = self._limit.at_most(seconds)
        return Caller(self._table, self._silence, self._idempotency_keys, limit, self._token)

    def avoid(self, node: str) -> None:
        """Makes later calls prefer another node."""
        self._table.avoid(node)

    def call(self, call: Call) -> Steps[Answer]:
        """Returns an accepted answer, or raises AnnealError. No write is applied twice."""
        answer = yield from self._fail_over(call)
        if "x-cut-off" not in answer.headers:
            return answer
        # The records of a node that is cut off may be outdated, so the next node is asked too.
        self.avoid(answer.node)
        return (yield from self._fail_over(call))

    def _fail_over(self, call: Call) -> Steps[Answer]:
        """Tries one node after another, until one accepts the call or the call must not be sent again."""
        if self.is_closed:
            raise RuntimeError("the client is closed; create a new one")
        route = _Route(self._table, call.key, self._limit.of_call(call.server_timeout, call.body))
        refused_keys = 0
        while True:
            has_key = call.supports_receipt and refused_keys < _REFUSED_KEYS_MAX
            sent = call.as_first_attempt(self._idempotency_keys.next()) if has_key else call
            try:
                return (yield from self._ask_within_rate(route, sent))
            except AnnealError as error:
                if has_key and error.code == "idempotency_key_expired" and not error.may_be_applied:
                    self._idempotency_keys.learn_time_from(error)
                    refused_keys += 1
                elif not self._avoid_if_at_fault(route, error):
                    raise
                elif has_key and _may_have_receipt(error):
                    return (yield from self._repeat(route, replace(sent, attempt="repeat"), error))
                elif error.may_be_applied:
                    raise
                elif time.monotonic() >= route.deadline or not route.advance():
                    # A refusal by a node says more than a connection error.
                    failure = route.refusals[-1] if route.refusals else error
                    break
            call = call.remainder() if call.remainder else call
        raise failure

    def _repeat(self, route: _Route, call: Call, unknown: AnnealError) -> Steps[Answer]:
        """Repeats a write whose first attempt has ended with `unknown`, until a node has its receipt.

        An error without a receipt says nothing about the first attempt, so the call then raises `unknown`.
        """
        repeat_until = call.repeat_until or 0
        route.deadline = max(route.deadline, repeat_until)
        give_up_at = time.monotonic() + _TAKEOVER_SECONDS
        while True:
            if not route.advance():
                if time.monotonic() >= max(give_up_at, repeat_until):
                    break
                yield from route.start_next_round()
            if time.monotonic() >= route.deadline or self.is_closed:
                break
            try:
                return (yield from self._ask_within_rate(route, call))
            except AnnealError as error:
                if error.problem.get("receipt") is True:
                    raise error from None
                if not self._avoid_if_at_fault(route, error):
                    break
                if error.may_be_applied:
                    give_up_at = time.monotonic() + _TAKEOVER_SECONDS
        raise unknown

    def _avoid_if_at_fault(self, route: _Route, error: AnnealError) -> bool:
        """Avoids the route's node if the error may be its fault. Returns whether it has done so."""
        route.note_failure(error)
        # The ring may be outdated, so the node that the user prefers decides whether such an error is final.
        may_have_left = route.is_choice_of_ring and error.code in _FORMER_MEMBER_CODES
        is_due_to_node = is_node_unavailable(error) or may_have_left
        # Later calls avoid this node, even if this call cannot be sent again.
        if error.code == "quorum_unavailable":
            self._table.avoid_as_cut_off(route.node)
        elif is_due_to_node:
            self.avoid(route.node)
        return is_due_to_node

    def _ask_within_rate(self, route: _Route, call: Call) -> Steps[Answer]:
        """Asks a node. Over the token's rate, it waits as the node says and asks again, while it has time."""
        while True:
            try:
                return (yield from self._ask(route, call))
            except AnnealError as error:
                has_time = 0 < error.retry_after < route.deadline - time.monotonic() - _TRANSIT_SECONDS
                if error.status != 429 or error.may_be_applied or not has_time:
                    raise
                yield Sleep(error.retry_after)
                if self.is_closed:
                    raise
            call = call.remainder() if call.remainder else call

    def _ask(self, route: _Route, call: Call) -> Steps[Answer]:
        """Makes one request to the route's node. Raises AnnealError unless the call accepts the answer."""
        yield from self._table.start_checks()
        node = route.node
        token = self._token()
        credentials = {} if token is None else {"authorization": f"Bearer {token}".encode()}
        headers = {**call.headers, **credentials}
        if call.attempt == "first":
            headers["prefer"] = b"first-attempt"
        if self._table.version is not None:
            headers[RING_VERSION] = self._table.version.encode()
        start = time.monotonic()
        left = max(_ATTEMPT_SECONDS_MIN, route.deadline - start)
        is_safe_to_resend = not call.is_write or call.attempt == "repeat"
        may_try_another = is_safe_to_resend and not route.is_at_last_node
        seconds = _attempt_seconds(call, left) if may_try_another else left
        # A silent node may only be paused. A write with a key can come back to it, but a read cannot.
        may_give_up = may_try_another or call.is_available_write
        may_leave_silent_node = (
            route.has_other_node if call.attempt else may_give_up and route.has_answering_node_left
        )
        is_silent = self._silence.watch(node) if may_leave_silent_node else None
        is_last_resort = self._table.is_avoided(node)
        url = node + call.path
        added = 0.0

        def extra_seconds(size: int) -> float:
            nonlocal added
            added = self._limit.of_transfer(size)
            return added

        try:
            response = yield Send(
                call.method, url, headers, call.body, seconds, call.is_stream, is_silent, extra_seconds
            )
        except BaseException:
            # The call was cancelled. That counts against the node, because it is often a shorter timeout.
            self.avoid(node)
            raise
        if isinstance(response, NoResponseError):
            if response.is_timeout and response.was_sent:
                raise _out_of_time(node, route.seconds + added, response, is_write=call.is_write)
            raise unreachable(node, response, is_write=call.is_write)
        self._silence.note_answer(node)
        # The time of a call that waits for a change says nothing about the network.
        if call.remainder is None:
            self._silence.note_round_trip(time.monotonic() - start)
        yield from self._table.learn_from(node, response, credentials)
        answer = Answer(response.status, response.headers, response.body, node, call.is_write)
        if call.is_accepted(answer):
            if is_last_resort:
                self._table.restore(node)
            return answer
        error = answer.error()
        error.minority |= answer.is_minority
        if (wait := answer.headers.get("retry-after", "")).isdecimal():
            error.retry_after = int(wait)
        raise error


def _attempt_seconds(call: Call, left: float) -> float:
    """Returns the time limit of one attempt of a call that is safe to send again.

    It leaves time for another node, but lets the server use its whole timeout if that fits.
    """
    answered = (call.server_timeout or _SERVER_DEFAULT_SECONDS) + _TRANSIT_SECONDS
    return max(left / 2, answered) if answered < left else left / 2


def _may_have_receipt(error: AnnealError) -> bool:
    """Whether a write has an unknown outcome that a repeat may find out.

    Only the errors of a consistent bucket have the field `applied`, so any other error of a node shows a
    bucket that keeps no receipts.
    """
    is_from_node = error.code not in ("unreachable", "unexplained", "unexpected_answer")
    return error.may_be_applied and (not is_from_node or "applied" in error.problem)


def is_node_unavailable(error: AnnealError) -> bool:
    """Whether another node may be able to serve the call.

    A node that is cut off cannot tell that from a failure of its peers, so a missed quorum counts. So does
    the error page of a proxy.
    """
    return error.code == "unreachable" or (error.status in (502, 503, 504) and error.code != "bucket_dropped")
