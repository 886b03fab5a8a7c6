"""The rule of all edits: a write that is based on a read keeps what it does not name."""

from collections.abc import Mapping, Sequence
from typing import Any

from ._requests import Ttl
from ._results import Version


def oldest_first(versions: Sequence[Version]) -> list[Version]:
    return sorted(versions, key=lambda one: one.last_modified.timestamp() if one.last_modified else 0)


def kept_meta_of(versions: Sequence[Version]) -> Mapping[str, str]:
    """Returns the metadata of all siblings. The latest one wins where they differ."""
    return {name: text for version in oldest_first(versions) for name, text in version.meta.items()}


def expiry_of(versions: Sequence[Version], named: Ttl | None, if_new: Ttl | None) -> Mapping[str, Any]:
    """Returns the arguments of a put that set or keep the expiry. Only the cluster knows the time left."""
    if named is not None:
        return {"ttl": named}
    if not versions:
        return {"ttl": if_new}
    if any(version.expires is None for version in versions):
        return {"ttl": 0}
    # The time to live applies only if the values expire or are deleted before the write arrives.
    return {"keep_ttl": True, "ttl": max(1, *map(_lifetime_seconds_of, versions))}


def _lifetime_seconds_of(version: Version) -> int:
    """Returns the whole seconds from the write of a value to its expiry, or 0 if either is unknown."""
    if version.expires is None or version.last_modified is None:
        return 0
    return int((version.expires - version.last_modified).total_seconds())
