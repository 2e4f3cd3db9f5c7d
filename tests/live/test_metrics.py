"""A Prometheus asked over HTTP: what it says, that it refuses, that nobody is there."""

from __future__ import annotations

import json
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, urlsplit

import pytest

from meshlab.live.metrics import MetricsError, query_range


class Prometheus(BaseHTTPRequestHandler):
    """Answers with what it was asked; a query that is none it refuses."""

    def do_GET(self) -> None:
        parts = urlsplit(self.path)
        asked = dict(parse_qsl(parts.query))
        refused = asked["query"] == "up{"
        body = json.dumps({"path": parts.path, "who": self.headers.get("Authorization"), **asked}).encode()
        self.send_response(400 if refused else 200)
        self.end_headers()
        self.wfile.write(b'{"error": "parse error"}' if refused else body)

    def log_message(self, *_: object) -> None: ...


@pytest.fixture
def port(monkeypatch: pytest.MonkeyPatch) -> Iterator[int]:
    monkeypatch.setenv("NO_PROXY", "127.0.0.1")
    server = ThreadingHTTPServer(("127.0.0.1", 0), Prometheus)
    threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.05}, daemon=True).start()
    yield server.server_address[1]
    server.shutdown()
    server.server_close()


def test_a_query_over_a_time_goes_out_as_prometheus_wants_it(port: int) -> None:
    url = f"http://me:horse@127.0.0.1:{port}/behind/a/prefix/"
    said = json.loads(b"".join(query_range(url, "up", 100.0, 160.5, 15.0)))
    assert said == {
        "path": "/behind/a/prefix/api/v1/query_range",
        "who": "Basic bWU6aG9yc2U=",
        "query": "up",
        "start": "100.000",
        "end": "160.500",
        "step": "15",
    }


def test_a_refusal_is_told_from_silence_and_neither_tells_the_password(port: int) -> None:
    with pytest.raises(MetricsError, match=r"HTTP 400.*parse error") as refused:
        list(query_range(f"http://me:horse@127.0.0.1:{port}", "up{", 0.0, 1.0, 1.0))
    with pytest.raises(MetricsError, match="unreachable") as nobody:
        list(query_range("http://me:horse@127.0.0.1:9", "up", 0.0, 1.0, 1.0))
    assert (refused.value.silent, nobody.value.silent) == (False, True)
    assert "horse" not in f"{refused.value} {nobody.value}"
