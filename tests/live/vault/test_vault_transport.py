"""The Vault transport sends tokens only to verified servers and retries only when that is safe."""

from __future__ import annotations

import json
import socket
import ssl
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from meshlab.live.kubernetes import KubernetesError
from meshlab.live.secret import Secret
from meshlab.live.talos import pki
from meshlab.live.vault import VaultClient, VaultError, transport
from meshlab.live.vault.transport import Dial

AUTHORITY = pki.create_ca("ecdsa", organization="vault")
TOKEN = Secret("s.canary")


class FakeVaultServer(ThreadingHTTPServer):
    """Responds to GET like a healthy Vault and records the tokens. It drops every POST."""

    tokens: list[str | None]
    gets_to_drop = 0
    posts = 0


class FakeVaultHandler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: FakeVaultServer

    def do_GET(self) -> None:
        if self.server.gets_to_drop:
            self.server.gets_to_drop = self.server.gets_to_drop - 1
            self.close_connection = True
            return
        self.server.tokens.append(self.headers.get("X-Vault-Token"))
        body = json.dumps({"initialized": True, "sealed": False, "standby": False}).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_POST(self) -> None:
        self.server.posts += 1
        self.close_connection = True

    def log_message(self, *_: object) -> None: ...


@pytest.fixture
def server(tmp_path: Path) -> Iterator[FakeVaultServer]:
    pair = pki.issue(AUTHORITY, usage="both", common_name="vault", names=["vault-0"])
    (tmp_path / "pair.pem").write_text(pair.certificate + pair.key.reveal())
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "pair.pem")
    with FakeVaultServer(("127.0.0.1", 0), FakeVaultHandler) as fake:
        fake.tokens, fake.socket = [], context.wrap_socket(fake.socket, server_side=True)
        threading.Thread(target=fake.serve_forever, args=(0.05,), daemon=True).start()
        yield fake
        fake.shutdown()


def dial(server: FakeVaultServer, name: str) -> Dial:
    def connect(verify: bool) -> ssl.SSLSocket:
        context = ssl.create_default_context(cadata=AUTHORITY.certificate)
        if not verify:
            context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        return context.wrap_socket(socket.create_connection(server.server_address), server_hostname=name)

    return connect


def test_untrusted_server_gets_no_token(server: FakeVaultServer) -> None:
    with VaultClient("https://vault-1:8200", token=TOKEN, dial=dial(server, "vault-1")) as client:
        assert client.health().active
        with pytest.raises(VaultError, match="no secret was sent") as caught:
            client.read("sys/mounts")
    assert (server.tokens, caught.value.kind) == ([None], "unreachable")


def test_lost_write_response_is_unknown_outcome(server: FakeVaultServer) -> None:
    with VaultClient("https://vault-0:8200", token=TOKEN, dial=dial(server, "vault-0")) as client:
        client.read("sys/mounts")
        with pytest.raises(VaultError) as caught:
            client.write("kv/a", {})
    assert (server.tokens, server.posts, caught.value.kind) == ([TOKEN.reveal()], 1, "unknown-outcome")


def test_failed_port_forward_is_unreachable() -> None:
    def failing_dial(verify: bool) -> ssl.SSLSocket:
        raise KubernetesError("vault-0 port 8200: connection refused", 502)

    with (
        VaultClient("https://vault-0:8200", dial=failing_dial) as client,
        pytest.raises(VaultError) as caught,
    ):
        client.write("kv/a", {})
    assert caught.value.kind == "unreachable"


def test_transient_port_forward_errors_are_retried(
    server: FakeVaultServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(transport, "RETRY_DELAYS_S", [0] * len(transport.RETRY_DELAYS_S))
    refusals = [KubernetesError("too many requests", 429), KubernetesError("internal error", 500)]

    def busy(verify: bool) -> ssl.SSLSocket:
        if refusals:
            raise refusals.pop()
        return dial(server, "vault-0")(verify)

    server.gets_to_drop = 1
    with VaultClient("https://vault-0:8200", dial=busy) as client:
        assert client.health().active
        server.gets_to_drop = 2
        with pytest.raises(VaultError, match="no answer"):
            client.health()
