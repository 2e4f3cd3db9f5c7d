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
from meshlab.live.vault import VaultClient, VaultError
from meshlab.live.vault.transport import Dial

AUTHORITY = pki.new_authority("ecdsa", organization="vault")
TOKEN = Secret("s.canary")


class Server(ThreadingHTTPServer):
    """Responds to GET like a healthy Vault and records the tokens. It drops every POST."""

    tokens: list[str | None]
    cuts = 0
    posts = 0


class Answers(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: Server

    def do_GET(self) -> None:
        if self.server.cuts:
            self.server.cuts = self.server.cuts - 1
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
def server(tmp_path: Path) -> Iterator[Server]:
    pair = pki.issue(AUTHORITY, usage="both", common_name="vault", names=["vault-0"])
    (tmp_path / "pair.pem").write_text(pair.certificate + pair.key.reveal())
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "pair.pem")
    with Server(("127.0.0.1", 0), Answers) as fake:
        fake.tokens, fake.socket = [], context.wrap_socket(fake.socket, server_side=True)
        threading.Thread(target=fake.serve_forever, args=(0.05,), daemon=True).start()
        yield fake
        fake.shutdown()


def dial(server: Server, name: str) -> Dial:
    def connect(proven: bool) -> ssl.SSLSocket:
        context = ssl.create_default_context(cadata=AUTHORITY.certificate)
        if not proven:
            context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        return context.wrap_socket(socket.create_connection(server.server_address), server_hostname=name)

    return connect


def test_a_server_that_is_not_trusted_says_how_it_is_and_sees_no_token(server: Server) -> None:
    with VaultClient("https://vault-1:8200", token=TOKEN, dial=dial(server, "vault-1")) as client:
        assert client.health().active
        with pytest.raises(VaultError, match="no secret was sent") as caught:
            client.read("sys/mounts")
    assert (server.tokens, caught.value.kind) == ([None], "unreachable")


def test_one_that_is_gets_it_and_an_answer_that_is_lost_is_an_unknown_outcome(server: Server) -> None:
    with VaultClient("https://vault-0:8200", token=TOKEN, dial=dial(server, "vault-0")) as client:
        client.read("sys/mounts")
        with pytest.raises(VaultError) as caught:
            client.write("kv/a", {})
    assert (server.tokens, server.posts, caught.value.kind) == ([TOKEN.reveal()], 1, "unknown-outcome")


def test_a_port_that_is_not_forwarded_has_changed_nothing() -> None:
    def failing_dial(proven: bool) -> ssl.SSLSocket:
        raise KubernetesError("vault-0 port 8200: connection refused", 502)

    with (
        VaultClient("https://vault-0:8200", dial=failing_dial) as client,
        pytest.raises(VaultError) as caught,
    ):
        client.write("kv/a", {})
    assert caught.value.kind == "unreachable"


def test_a_busy_api_server_and_a_cut_connection_do_not_make_vault_silent(server: Server) -> None:
    refusals = [KubernetesError("too many requests", 429), KubernetesError("internal error", 500)]

    def busy(proven: bool) -> ssl.SSLSocket:
        if refusals:
            raise refusals.pop()
        return dial(server, "vault-0")(proven)

    server.cuts = 1
    with VaultClient("https://vault-0:8200", dial=busy) as client:
        assert client.health().active
        server.cuts = 2
        with pytest.raises(VaultError, match="no answer"):
            client.health()
