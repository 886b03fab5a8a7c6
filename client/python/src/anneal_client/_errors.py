"""The errors of the client. The class of an error tells the application what it may do next."""

from collections.abc import Mapping, Sequence
from typing import Any, ClassVar


class AnnealError(Exception):
    """A failed call.

    `code` is a code of the server, such as `quorum_unavailable`, or one of these:

    - `unreachable`: no response arrived, or not within the time limit.
    - `unexplained`: an error response had no body, as for `head`.
    - `unexpected_answer`: the response did not come from an Anneal node.
    - `siblings`, `lock_held`, `lock_lost`, `batch_failed`: see the subclasses.
    """

    advice: ClassVar[str] = ""
    may_be_applied = False
    """Whether the call was a write that may have taken effect, or may still do so."""
    minority = False
    """Whether the error had no majority. A failed condition may then rest on an old value."""
    retry_after = 0
    """The seconds that the response has asked to wait in `Retry-After`, or 0."""

    def __init__(
        self,
        code: str,
        detail: str,
        status: int = 0,
        node: str = "",
        problem: Mapping[str, Any] | None = None,
    ) -> None:
        # Pickle rebuilds an exception from these arguments, for example between worker processes.
        super().__init__(code, detail)
        self.code = code
        self.detail = detail
        self.status = status
        """The HTTP status, or 0 if there was no response."""
        self.node = node
        """The base URL of the node that was asked last."""
        self.problem: Mapping[str, Any] = problem or {}
        """All fields of the server's error."""
        self.minority = self.problem.get("minority") is True

    def __str__(self) -> str:
        return f"{self.code}: {self.detail.rstrip('.')}. {self.advice}".rstrip()

    @property
    def is_transient(self) -> bool:
        """Whether the same call may succeed later. Check `may_be_applied` before repeating a write."""
        return self.code == "unreachable" or self.status in (408, 429, 502, 503, 504)


class UnavailableError(AnnealError):
    """The cluster could not serve the call now, and the call certainly changed nothing."""

    advice = "Nothing was changed, so the call may be repeated after a pause."


class OutcomeUnknownError(AnnealError):
    """A write may have taken effect, or may still do so."""

    advice = "The write may have been applied. Repeat it only if applying it twice does no harm."
    may_be_applied = True


class InvalidRequestError(AnnealError, ValueError):
    """An argument is invalid or too large. With status 0, the client has sent nothing."""


class AccessDeniedError(AnnealError):
    """The access token is missing or invalid, or does not allow the call."""

    advice = "Pass a token that allows the call as `token`, or in ANNEAL_TOKEN."


class PreconditionFailedError(AnnealError):
    """`if_match` or `if_none_match` did not hold, and nothing was written."""

    advice = "Read the key again, or let `update` do that."


class ConflictError(AnnealError):
    """An update, an atomic write or a transaction has lost to other clients until its time was over."""

    advice = "Nothing was written. Call again, or pass a longer `retry_for`."


class WrongTypeError(AnnealError):
    """The call does not fit the type of the bucket, the field or the value."""


class TooManySiblingsError(AnnealError):
    """The key cannot take another sibling."""

    advice = "Merge the siblings with `update`."


class CursorExpiredError(AnnealError):
    """A watch may have missed a delete, or its bucket was dropped."""

    advice = "Discard what was built from the events and watch again without `since`, or use `mirror`."


class SiblingsError(AnnealError):
    """`one()` found several values."""

    advice = "Merge them with `update`, or use a bucket of the type consistent, crdt or lww."


class LockHeldError(AnnealError):
    """Another holder has the lock."""

    advice = "Try again later, or pass a longer `wait`."


class LockLostError(AnnealError):
    """The lease of a lock has ended, so another holder may have taken it."""

    advice = "Stop the protected work. Pass `auto_renew=True` or a longer `ttl`."


class BatchError(AnnealError):
    """Some operations of a batch have failed. The others have taken effect."""

    advice = "`results` has the result or the error of each operation. Do not repeat those that succeeded."
    results: Sequence[object] = ()


_CLASS_OF_CODE: Mapping[str, type[AnnealError]] = {
    "bad_key": InvalidRequestError,
    "bad_context": InvalidRequestError,
    "bad_parameter": InvalidRequestError,
    "bad_body": InvalidRequestError,
    "bad_request": InvalidRequestError,
    "value_too_large": InvalidRequestError,
    "range_not_satisfiable": InvalidRequestError,
    "headers_too_large": InvalidRequestError,
    "unauthenticated": AccessDeniedError,
    "forbidden": AccessDeniedError,
    "wrong_type": WrongTypeError,
    "bucket_not_empty": WrongTypeError,
    "too_many_siblings": TooManySiblingsError,
    "cursor_expired": CursorExpiredError,
    "conflict": ConflictError,
    "precondition_failed": PreconditionFailedError,
}


def error_of(node: str, status: int, problem: Mapping[str, Any], *, is_sent_write: bool) -> AnnealError:
    """Chooses the class for a problem. `is_sent_write` says that a write may have reached a node."""
    code = str(problem["code"])
    fields = (code, str(problem.get("detail") or problem.get("title") or code), status, node, problem)
    if is_sent_write and not _was_not_applied(code, status, problem):
        return OutcomeUnknownError(*fields)
    error = _CLASS_OF_CODE.get(code, AnnealError)(*fields)
    return UnavailableError(*fields) if error.is_transient else error


def _was_not_applied(code: str, status: int, problem: Mapping[str, Any]) -> bool:
    """Whether a failed write certainly had no effect.

    A bare 503 proves nothing, because a proxy may send it after the node has applied the write.
    """
    if "applied" in problem:
        return problem["applied"] is False
    is_from_node = code not in ("unexplained", "unexpected_answer")
    was_refused = is_from_node and 400 <= status < 500 and status != 429
    return was_refused or code == "not_ready" or problem.get("stored") is False


def as_unknown(error: AnnealError) -> OutcomeUnknownError:
    """Converts the error of a call's last request, if an earlier request may have been applied."""
    return OutcomeUnknownError(error.code, error.detail, error.status, error.node, error.problem)


def invalid(detail: str, code: str = "bad_parameter") -> InvalidRequestError:
    return InvalidRequestError(code, detail)
