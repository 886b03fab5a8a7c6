"""Translates between effects and httpx, for both clients.

The clients use the transports of httpx directly. `httpx.Client` would add cookies and proxies from the
environment, and would log every URL, although a key may be a secret such as a session id.
"""

import ssl
import time

import httpx

from ._effects import NoResponseError, Response, Send

FAILURES = (httpx.TransportError, OSError)
IDLE_CONNECTIONS_MAX = 64
ONE_CONNECTION = httpx.Limits(max_connections=1, keepalive_expiry=30)
_CONNECT_SECONDS_MAX = 3.0
# A node sends something on a stream every 15 seconds. A connection that is silent for this long is dead.
_SILENCE_SECONDS_MAX = 40
_READ_SECONDS_MIN = 0.001
REQUEST_SENT = "http11.receive_response_headers.started"
"""The event of a trace that follows the last byte of a request."""


class SilentNodeError(OSError):
    """Ends a request before its time limit, because its node does not answer a probe either."""

    def __init__(self) -> None:
        super().__init__("no answer in time")


class Deadline:
    """The end of the time of a request. The timeouts of httpx limit only each wait, and not their sum."""

    def __init__(self, send: Send, request: httpx.Request) -> None:
        self._send = send
        self._timeouts = request.extensions["timeout"]
        self._end = time.monotonic() + send.timeout

    def check(self) -> None:
        if time.monotonic() > self._end:
            raise TimeoutError

    def note_sent(self) -> None:
        """Gives the response only the time that an upload has left."""
        if self._send.body:
            self._timeouts["read"] = max(_READ_SECONDS_MIN, self._end - time.monotonic())

    def note_head(self, response: httpx.Response) -> None:
        """Adds the time for the body that a response announces."""
        length = response.headers.get("content-length", "")
        if self._send.extra_seconds is not None and length.isdecimal():
            added = self._send.extra_seconds(int(length))
            self._end += added
            self._timeouts["read"] += added


def request_of(send: Send) -> httpx.Request:
    # A failure to connect is reported early, because even a write may then go to another node.
    timeout = httpx.Timeout(send.timeout, connect=min(send.timeout / 2, _CONNECT_SECONDS_MAX))
    headers = [(name.encode(), value) for name, value in send.headers.items()]
    extensions = {"timeout": timeout.as_dict()}
    return httpx.Request(send.method, send.url, headers=headers, content=send.body, extensions=extensions)


def stream_of(request: httpx.Request, response: httpx.Response) -> Response:
    """Returns the head of a stream, and gives its body the longer timeout."""
    request.extensions["timeout"]["read"] = _SILENCE_SECONDS_MAX
    return response_of(response, b"")


def response_of(response: httpx.Response, body: bytes) -> Response:
    headers = {name.decode("latin-1").lower(): _text_of(value) for name, value in response.headers.raw}
    return Response(response.status_code, headers, body)


def _text_of(header: bytes) -> str:
    try:
        return header.decode()
    except UnicodeDecodeError:
        return header.decode("latin-1")


def no_response(error: Exception) -> NoResponseError:
    """Converts an error of httpx."""
    # Connecting includes the TLS handshake, and precedes the first byte of the request.
    was_sent = not isinstance(error, httpx.ConnectError | httpx.ConnectTimeout)
    is_timeout = isinstance(error, httpx.TimeoutException | TimeoutError)
    reason = "no answer in time" if is_timeout else str(error) or "the connection was closed"
    advice = _tls_advice(error)
    message = f"{advice} ({reason})" if advice else reason
    failure = NoResponseError(message, was_sent=was_sent, is_timeout=is_timeout)
    failure.__cause__ = error
    return failure


def _tls_advice(error: BaseException | None) -> str | None:
    while error is not None and not isinstance(error, ssl.SSLError):
        error = error.__cause__ or error.__context__
    if isinstance(error, ssl.SSLCertVerificationError):
        if "mismatch" in error.verify_message:
            return "its certificate does not name this host"
        if "expired" in error.verify_message or "not yet valid" in error.verify_message:
            return "its certificate is out of date; check this machine's clock, then renew the certificate"
        return "its certificate is not trusted; set ca_file or ANNEAL_CACERT to the cluster's CA file"
    reason = getattr(error, "reason", None)
    if reason in ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE", "PACKET_LENGTH_TOO_LONG"):
        return "it does not speak TLS; try http://"
    if reason == "TLSV13_ALERT_CERTIFICATE_REQUIRED":
        return "it needs a client certificate; set cert_file and key_file"
    return None
