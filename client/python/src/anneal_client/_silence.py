"""Tells a frozen node from a busy one. A call leaves the first, and waits for the second.

See docs/internals/requests.md#repeats-by-a-client.
"""

import math
import time
from collections.abc import Callable

from ._effects import Response, Send, Spawn, Steps

# The least time that a node may be quiet before it is probed, and the least time that it has for the probe.
_PATIENCE_SECONDS_MIN = 0.5
# On a slow network the patience is this many usual round trips, because a probe may need a TLS handshake.
_ROUND_TRIPS_OF_PATIENCE = 4
# The weight of the latest round trip in the usual one.
_SMOOTHING = 1 / 8


class SilenceDetector:
    """A node is silent if it has answered nothing for a while, and then does not answer a probe either."""

    def __init__(self) -> None:
        self._usual_round_trip = 0.0
        # When each node has last answered, was last probed, and was last found silent, by `time.monotonic`.
        self._answered_at: dict[str, float] = {}
        self._probed_at: dict[str, float] = {}
        self._silent_at: dict[str, float] = {}

    def note_answer(self, node: str) -> None:
        self._answered_at[node] = time.monotonic()

    def note_round_trip(self, seconds: float) -> None:
        self._usual_round_trip += _SMOOTHING * (seconds - self._usual_round_trip)

    def watch(self, node: str) -> Callable[[], Steps[bool]]:
        """Returns `Send.is_silent` for a request that starts now."""
        start = time.monotonic()
        probe_at = start + self._patience

        def is_silent() -> Steps[bool]:
            nonlocal probe_at
            now = time.monotonic()
            if now >= max(probe_at, self._answered_at.get(node, -math.inf) + self._patience):
                # The interval grows, so that a long poll costs only a few probes.
                probe_at = now + 2 * (now - start)
                if now >= self._probed_at.get(node, -math.inf) + self._patience:
                    self._probed_at[node] = now
                    yield Spawn(self._probe(node))
            return self._silent_at.get(node, -math.inf) > start

        return is_silent

    @property
    def _patience(self) -> float:
        return max(_PATIENCE_SECONDS_MIN, _ROUND_TRIPS_OF_PATIENCE * self._usual_round_trip)

    def _probe(self, node: str) -> Steps[None]:
        start = time.monotonic()
        response = yield Send("GET", f"{node}/livez", {}, None, self._patience, is_stream=False)
        if isinstance(response, Response):
            self.note_answer(node)
        # Only a timeout counts. A node that is stopping refuses connections, and still answers its requests.
        elif response.is_timeout and self._answered_at.get(node, -math.inf) < start:
            self._silent_at[node] = time.monotonic()
