"""The results of reads and writes, and how they are read from headers and from JSON."""

import json
from base64 import b64decode
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime
from email.utils import parsedate_to_datetime
from typing import TYPE_CHECKING, Any, Literal, NoReturn, TypeAlias, TypedDict, TypeVar

from ._caller import Answer
from ._errors import SiblingsError
from ._requests import OnMinority

_ValueT = TypeVar("_ValueT", bound="Value")
_DEFAULT_TYPE = "application/octet-stream"


@dataclass(frozen=True, kw_only=True)
class Marked:
    """A result that may have come from fewer replicas than a majority."""

    minority: bool = False
    """Whether the quorum `available` has found no majority. The result then promises only what `one` does."""


@dataclass(frozen=True, kw_only=True)
class _Metadata:
    """The fields that describe one stored value."""

    content_type: str
    meta: Mapping[str, str]
    """The metadata of the write, with names in lower case."""
    etag: str
    revision: int | None
    """Set only in a consistent bucket. It grows with each write of the key."""
    last_modified: datetime | None
    expires: datetime | None
    """None if the value never expires."""


@dataclass(frozen=True, kw_only=True)
class Version(_Metadata):
    """The bytes that one write has stored, with their metadata."""

    value: bytes

    def text(self) -> str:
        """Decodes the value as UTF-8."""
        return self.value.decode()

    def json(self) -> Any:
        """Parses the value as JSON."""
        return json.loads(self.value)


@dataclass(frozen=True, kw_only=True)
class Value(Version, Marked):
    """A key has exactly one value. Pass `context` to the write that replaces it."""

    key: str
    context: str | None
    """None in a consistent bucket, where `if_match=etag` ties a write to this read."""

    def one(self: _ValueT) -> _ValueT:
        """Returns the only value."""
        return self


@dataclass(frozen=True, kw_only=True)
class Part(Value):
    """The bytes at the offset `start` of a value of `size` bytes."""

    start: int
    size: int


@dataclass(frozen=True, kw_only=True)
class Head(_Metadata, Marked):
    """A key has exactly one value, of `size` bytes."""

    key: str
    context: str | None
    size: int


@dataclass(frozen=True, kw_only=True)
class KeyDetails(_Metadata, Marked):
    """A listed key without its values.

    Siblings have the attributes of the latest one, and the expiry of the one that lives longest.
    """

    key: str
    context: str | None
    size: int | None
    """The bytes of all siblings. None for a document whose stored state has more than 4 KiB."""
    siblings: int
    """The number of values, which is above 1 after concurrent writes."""


def _explain_attribute(result: object, name: str, reason: str) -> NoReturn:
    """Raises AttributeError. It gives the reason if the application has mistaken the result for a Value."""
    hint = f": {reason}" if name in ("value", "text", "json", "etag") else ""
    raise AttributeError(f"{type(result).__name__} has no attribute {name!r}{hint}")


@dataclass(frozen=True, kw_only=True)
class Siblings(Marked):
    """A key has several values after concurrent writes. One write with `context` replaces them all."""

    key: str
    context: str | None
    siblings: tuple[Version, ...]
    """Empty in the result of `head`."""

    def one(self) -> NoReturn:
        """Raises SiblingsError, because choosing one value would lose the others."""
        raise SiblingsError("siblings", f"key {self.key!r} has several values after concurrent writes")

    # A type checker would take this method to mean that every attribute exists.
    if not TYPE_CHECKING:

        def __getattr__(self, name):
            _explain_attribute(
                self, name, "the key has several values; see `siblings`, and merge with `update`"
            )


@dataclass(frozen=True, kw_only=True)
class Missing(Marked):
    """A key has no value. It is the only result of a read that counts as false."""

    key: str
    context: str | None
    deleted: bool
    revision: int | None
    """Set only in a consistent bucket, where it may be 0."""

    def one(self) -> None:
        """Returns None."""

    def __bool__(self) -> Literal[False]:
        return False

    if not TYPE_CHECKING:

        def __getattr__(self, name):
            _explain_attribute(self, name, "the key has no value")


Read: TypeAlias = Value | Siblings | Missing


@dataclass(frozen=True, kw_only=True)
class Written(Marked):
    """A write has succeeded."""

    context: str | None
    etag: str
    revision: int | None
    expires: datetime | None


@dataclass(frozen=True, kw_only=True)
class Counted(Written):
    """An increment has succeeded. `value` is the new number."""

    value: int


@dataclass(frozen=True, kw_only=True)
class Patched(Written):
    """A patch has succeeded."""

    document: dict[str, Any] | None
    """The document after the patch, or None if the node could not return it."""


def report_minority(on_minority: OnMinority | None, *results: Marked) -> None:
    """Calls the application's function for each result that has the mark."""
    for result in results:
        if result.minority and on_minority is not None:
            on_minority()


def read_of_answer(key: str, answer: Answer) -> Read:
    """Reads the response to a GET. The status is 404 for a missing key, and 300 for siblings."""
    if answer.status == 404:
        return missing_of_answer(key, answer)
    context = context_of(answer)
    if answer.status == 300:
        return read_of_json(
            key, {**answer.json("siblings"), "context": context, "minority": answer.is_minority}
        )
    return Value(
        key=key, context=context, value=answer.body, minority=answer.is_minority, **metadata_of(answer)
    )


def missing_of_answer(key: str, answer: Answer) -> Missing:
    fields = answer.json() if answer.body else {}
    fields["context"] = answer.headers.get("causal-context")
    fields["revision"] = answer.headers.get("x-revision")
    fields["deleted"] = answer.headers.get("x-deleted") == "true"
    fields["minority"] = answer.is_minority
    return missing_of_json(key, fields)


class _MetadataFields(TypedDict):
    """The keyword arguments for the fields of `_Metadata`."""

    content_type: str
    meta: Mapping[str, str]
    etag: str
    revision: int | None
    last_modified: datetime | None
    expires: datetime | None


def metadata_of(answer: Answer) -> _MetadataFields:
    """Reads the metadata of a value from the headers."""
    headers, prefix = answer.headers, "x-meta-"
    return {
        "content_type": headers.get("content-type", _DEFAULT_TYPE),
        "meta": {
            name.removeprefix(prefix): text for name, text in headers.items() if name.startswith(prefix)
        },
        "etag": headers.get("etag", "").strip('"'),
        "revision": _revision(headers.get("x-revision")),
        "last_modified": _http_date(headers.get("last-modified")),
        "expires": _http_date(headers.get("x-expires")),
    }


def context_of(answer: Answer) -> str | None:
    """Returns the context of an existing key, or None in a consistent bucket.

    Raises AnnealError if the answer has neither a context nor a revision, because a node always sends one.
    """
    if "causal-context" not in answer.headers and "x-revision" not in answer.headers:
        raise answer.unexpected()
    return answer.headers.get("causal-context")


def written_of_answer(answer: Answer) -> Written:
    metadata = metadata_of(answer)
    return Written(
        context=context_of(answer),
        etag=metadata["etag"],
        revision=metadata["revision"],
        expires=metadata["expires"],
        minority=answer.is_minority,
    )


def read_of_json(key: str, fields: Mapping[str, Any]) -> Value | Siblings:
    """Reads the form that batches, listings and watches share."""
    context = fields.get("context") or None
    minority = fields.get("minority") is True
    if "siblings" in fields:
        siblings = tuple(map(_version_of, fields["siblings"]))
        return Siblings(key=key, context=context, siblings=siblings, minority=minority)
    return Value(key=key, context=context, minority=minority, **vars(_version_of(fields)))


def missing_of_json(key: str, fields: Mapping[str, Any]) -> Missing:
    revision = _revision(fields.get("revision") or None)
    # A node sends no revision for a key that was never written. In a consistent bucket that means 0,
    # and the 404 of such a bucket is recognized by its field `applied`.
    if revision is None and "applied" in fields:
        revision = 0
    is_deleted = fields.get("deleted") is True
    return Missing(
        key=key,
        context=fields.get("context") or None,
        deleted=is_deleted,
        revision=revision,
        minority=fields.get("minority") is True,
    )


def written_of_json(fields: Mapping[str, Any]) -> Written:
    return Written(
        context=fields.get("context") or None,
        etag=(fields.get("etag") or "").strip('"'),
        revision=_revision(fields.get("revision")),
        expires=_iso_date(fields.get("expires")),
        minority=fields.get("minority") is True,
    )


def details_of_json(fields: Mapping[str, Any]) -> KeyDetails:
    return KeyDetails(
        key=fields["key"],
        context=fields.get("context") or None,
        size=fields["size"],
        siblings=fields["siblings"],
        minority=fields.get("minority") is True,
        **_metadata_of_json(fields),
    )


def _version_of(fields: Mapping[str, Any]) -> Version:
    return Version(value=b64decode(fields["value"]), **_metadata_of_json(fields))


def _metadata_of_json(fields: Mapping[str, Any]) -> _MetadataFields:
    return {
        "content_type": fields.get("contentType", _DEFAULT_TYPE),
        "meta": fields.get("meta", {}),
        "etag": fields.get("etag", "").strip('"'),
        "revision": _revision(fields.get("revision")),
        "last_modified": _iso_date(fields.get("lastModified")),
        "expires": _iso_date(fields.get("expires")),
    }


def _revision(text: str | None) -> int | None:
    return None if text is None else int(text)


def _http_date(text: str | None) -> datetime | None:
    return parsedate_to_datetime(text) if text else None


def _iso_date(text: str | None) -> datetime | None:
    return datetime.fromisoformat(text.replace("Z", "+00:00")) if text else None
