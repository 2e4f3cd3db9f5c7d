"""HTTP GET for Prometheus queries, with a deadline and a size limit. It needs no optional dependency."""

import gzip
import os
import ssl
import time
import zlib
from collections.abc import Callable, Mapping
from http.client import HTTPException
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import BaseHandler, HTTPRedirectHandler, HTTPSHandler, Request, build_opener

from meshlab.base.errors import LiveError
from meshlab.base.messages.call_log import log_call
from meshlab.base.parsing import JSON_LIMITS

Transport = Callable[[str, Mapping[str, str], float], tuple[int, bytes]]
"""Takes a URL or path, headers and a timeout in seconds; returns status and body, or raises `OSError`."""
_CHUNK_BYTES = 1 << 16


class PrometheusError(LiveError):
    """A query failed. `status` is the HTTP status, or 0 if there was no complete response."""

    def __init__(self, message: str, status: int = 0) -> None:
        super().__init__(message)
        self.status = status

    @property
    def unresponsive(self) -> bool:
        """Whether the server did not respond, as opposed to refusing the query."""
        return not self.status


class _NoRedirects(HTTPRedirectHandler):
    """A redirect would carry the credentials to another server."""

    def redirect_request(self, *args: object, **kwargs: object) -> None:
        return None


def _create_tls_context() -> ssl.SSLContext:
    bundle = Path(os.environ.get("REQUESTS_CA_BUNDLE", ""))
    context = ssl.create_default_context(cafile=bundle if bundle.is_file() else None)
    # The default rejects CAs that curl accepts, such as one without a key usage extension.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context


def direct_get(url: str, headers: Mapping[str, str], timeout_s: float) -> tuple[int, bytes]:
    """The `Transport` for a server with a URL."""
    deadline = time.monotonic() + timeout_s
    handlers: list[BaseHandler] = [_NoRedirects()]
    if url.startswith("https:"):
        handlers.append(HTTPSHandler(context=_create_tls_context()))
    try:
        try:
            with log_call("prometheus", "GET", url) as call:
                response = build_opener(*handlers).open(
                    Request(url, headers=dict(headers)), timeout=timeout_s
                )
                call.status = response.status
        except HTTPError as error:
            response = error
        with response:
            compressed = response.headers.get("Content-Encoding") == "gzip"
            stream = gzip.GzipFile(fileobj=response, mode="rb") if compressed else response
            return response.status, read_body(stream.read1, deadline)
    except HTTPException, ValueError, EOFError, zlib.error:  # their messages may quote the URL
        raise OSError("invalid URL or HTTP response") from None


def read_body(read: Callable[[int], bytes], deadline: float) -> bytes:
    """Read a response until it ends or exceeds the size limit. `deadline` is a `time.monotonic` value."""
    limit = JSON_LIMITS.with_env_overrides().size
    body = bytearray()
    while len(body) <= limit and (chunk := read(_CHUNK_BYTES)):
        if time.monotonic() > deadline:
            raise TimeoutError("timed out")
        body += chunk
    return bytes(body)
