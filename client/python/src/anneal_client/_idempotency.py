"""The idempotency keys that make a write in a consistent bucket safe to repeat.

See docs/internals/requests.md#repeats-by-a-client.
"""

import os
import time

from ._errors import AnnealError

# How long the cluster's time from a refusal is used. The refusal of a hot key may name a time that is ahead
# of the cluster's, and that must not shift the keys of all later writes.
_OFFSET_LIFE_SECONDS = 60


class IdempotencyKeys:
    """Makes idempotency keys. A key begins with the cluster's time, or the client's until a node objects."""

    def __init__(self) -> None:
        self._offset_ms = 0
        self._forget_at = 0.0
        """When the offset is forgotten, by `time.monotonic`."""

    def next(self) -> str:
        """Returns a new UUID of version 7 (RFC 9562)."""
        offset_ms = self._offset_ms if time.monotonic() < self._forget_at else 0
        time_hex = f"{_now_ms() + offset_ms:012x}"
        random = os.urandom(9).hex()
        # The digit 7 is the version, and the digit 8 has the two bits of the variant.
        return f"{time_hex[:8]}-{time_hex[8:]}-7{random[:3]}-8{random[3:6]}-{random[6:]}"

    def learn_time_from(self, error: AnnealError) -> None:
        """Takes over the cluster's time from the error `idempotency_key_expired`."""
        cluster_time_ms = error.problem.get("clusterTimeMs")
        if isinstance(cluster_time_ms, int):
            self._offset_ms = cluster_time_ms - _now_ms()
            self._forget_at = time.monotonic() + _OFFSET_LIFE_SECONDS


def _now_ms() -> int:
    return time.time_ns() // 1_000_000
