"""The rule of all edits: a write that is based on a read keeps what it does not name."""

from collections.abc import Mapping, Sequence
from typing import Any

from ._requests import Ttl
from ._results import Version


def oldest_first(versions: Sequence[Version]) -> list[Version]:
    return sorted(versions, key=lambda one: one.last_modified.timestamp() if one.last_modified else 0)


def edit_of(
    versions: Sequence[Version],
    *,
    ttl: Ttl | None,
    ttl_if_new: Ttl | None,
    content_type: str | None = None,
    meta: Mapping[str, str] | None = None,
) -> Mapping[str, Any]:
    """Returns the arguments of a put that replaces these values.

    The node keeps the expiry and the metadata. It must read the key for that, so the put asks for it only if
    there is something to keep. The copies in the put apply only if the values expire or are deleted before it
    arrives.
    """
    latest = oldest_first(versions)[-1] if versions else None
    return {
        "content_type": content_type or (latest and latest.content_type),
        "meta": (latest and latest.meta) if meta is None else meta,
        "keep_meta": meta is None and any(version.meta for version in versions),
        **(_kept_expiry_of(versions, ttl_if_new) if ttl is None else {"ttl": ttl}),
    }


def _kept_expiry_of(versions: Sequence[Version], if_new: Ttl | None) -> Mapping[str, Any]:
    if not versions:
        return {"ttl": if_new}
    if any(version.expires is None for version in versions):
        return {"ttl": 0}
    return {"keep_ttl": True, "ttl": max(1, *map(_lifetime_seconds_of, versions))}


def _lifetime_seconds_of(version: Version) -> int:
    """Returns the whole seconds from the write of a value to its expiry, or 0 if either is unknown."""
    if version.expires is None or version.last_modified is None:
        return 0
    return int((version.expires - version.last_modified).total_seconds())
