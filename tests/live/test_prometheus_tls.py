"""Tests of the certificates that a Prometheus query accepts."""

from __future__ import annotations

import ssl
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from fakes.pki import InMemoryCA
from meshlab.prometheus.transport import direct_get
from support.clock import WAIT_TIMEOUT_S

HOMEMADE_CA = InMemoryCA(key_usage=False)


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(204)
        self.end_headers()


@pytest.fixture
def url(tmp_path):
    pair = HOMEMADE_CA.issue("prometheus", hosts=("127.0.0.1",))
    (tmp_path / "server.pem").write_bytes(pair.certificate + pair.key)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "server.pem")
    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield f"https://127.0.0.1:{server.server_port}/"
        server.shutdown()


@pytest.mark.parametrize("variable", ["REQUESTS_CA_BUNDLE", "SSL_CERT_FILE"])
def test_ca_without_key_usage_is_accepted(url, variable, tmp_path, monkeypatch):
    (tmp_path / "ca.pem").write_bytes(HOMEMADE_CA.certificate)
    monkeypatch.delenv("REQUESTS_CA_BUNDLE", raising=False)
    monkeypatch.setenv(variable, str(tmp_path / "ca.pem"))
    assert direct_get(url, {}, WAIT_TIMEOUT_S) == (204, b"")


def test_other_ca_is_refused(url, tmp_path, monkeypatch):
    (tmp_path / "ca.pem").write_bytes(InMemoryCA().certificate)
    monkeypatch.setenv("REQUESTS_CA_BUNDLE", str(tmp_path / "ca.pem"))
    with pytest.raises(OSError) as raised:
        direct_get(url, {}, WAIT_TIMEOUT_S)
    assert isinstance(raised.value.reason, ssl.SSLCertVerificationError)
