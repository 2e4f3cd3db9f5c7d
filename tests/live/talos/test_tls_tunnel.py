"""The Talos TLS tunnel: socket cleanup, stall detection and fingerprint pinning."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import gc
import shutil
import socket
import ssl
import subprocess
import threading
import time
import warnings
from collections.abc import Coroutine, Iterator
from pathlib import Path
from typing import Any

import pytest

from meshlab.live.key_pair import load_key_pair
from meshlab.live.talos import pki, tls_tunnel
from meshlab.live.talos.fingerprint import fingerprint, parse_console_fingerprint
from meshlab.live.talos.tls_tunnel import TlsTunnel, tls_context
from support.clock import WAIT_TIMEOUT_S, until
from support.needs import format_skip_reason

LOOP_ITERATIONS = range(6)
"""Event loop iterations between connecting and closing. asyncio needs three to register a connection."""


def create_tunnel(port: int = 1) -> TlsTunnel:
    return TlsTunnel("127.0.0.1", port, tls_context(None), None)


def connect_client(proxy: TlsTunnel) -> socket.socket:
    client = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    client.settimeout(20.0)
    client.connect(proxy.target.removeprefix("unix:"))
    return client


def create_server_context() -> tuple[ssl.SSLContext, str]:
    """Return a maintenance-mode server context and its certificate fingerprint."""
    pair = pki.issue_maintenance_certificate("maintenance-service.talos.dev", addresses=["127.0.0.1"])
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.set_alpn_protocols(["h2"])
    load_key_pair(context, pair.certificate.encode(), pki.standard_key_pem(pair.key).reveal_bytes())
    return context, fingerprint(ssl.PEM_cert_to_DER_cert(pair.certificate))


async def connect_then_close(proxy: TlsTunnel, turns: int) -> socket.socket:
    """Connect a client and close the tunnel `turns` iterations later. Runs in the tunnel's loop."""
    client = connect_client(proxy)
    for _ in range(turns):
        await asyncio.sleep(0)
    proxy.close()
    for _ in range(20):  # let the scheduled close run
        await asyncio.sleep(0)
    return client


def is_closed_by_peer(client: socket.socket) -> bool:
    """Return whether the peer has closed or reset the connection."""
    with client:
        try:
            return client.recv(1) == b""
        except ConnectionResetError:
            return True


def run_in_tunnel_loop[T](work: Coroutine[Any, Any, T]) -> T:
    return asyncio.run_coroutine_threadsafe(work, tls_tunnel._SharedLoop.get()).result(WAIT_TIMEOUT_S)


def flush_tunnel_loop() -> None:
    """Wait until the loop has run all callbacks scheduled so far."""
    done = threading.Event()
    tls_tunnel._SharedLoop.get().call_soon_threadsafe(done.set)
    assert done.wait(WAIT_TIMEOUT_S)


@pytest.mark.parametrize("turns", LOOP_ITERATIONS)
def test_close_leaks_no_sockets(turns: int) -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        proxy = create_tunnel(listener.getsockname()[1])
        client = run_in_tunnel_loop(connect_then_close(proxy, turns))
        with warnings.catch_warnings(record=True) as left:
            warnings.simplefilter("always")
            gc.collect()
        assert [str(warning.message) for warning in left if "unclosed" in str(warning.message)] == []
        assert is_closed_by_peer(client), "the other end is held open"


def test_connect_failure_is_reported() -> None:
    proxy = create_tunnel()
    with connect_client(proxy) as client:
        assert client.recv(1) == b""
    assert proxy.problem.startswith("cannot connect to 127.0.0.1:1: ")
    proxy.close()


def test_timeout_state_persists_during_reconnect() -> None:
    """gRPC reconnects automatically, which must not make a timeout look like a refusal."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        proxy = TlsTunnel(
            "127.0.0.1", listener.getsockname()[1], tls_context(None), None, connect_timeout_s=0.2
        )
        with connect_client(proxy), listener.accept()[0]:
            until(lambda: proxy.timed_out, "the end of its patience")
        with connect_client(proxy), listener.accept()[0]:
            assert proxy.timed_out and "no answer" in proxy.problem
        proxy.close()


def test_tunnel_accepts_connections_after_drop() -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        proxy = create_tunnel(listener.getsockname()[1])
        first = connect_client(proxy)
        accepted, _ = listener.accept()  # its TLS hello is never answered
        proxy.drop_if_stalled(time.monotonic())
        with first, accepted:
            assert first.recv(1) == b""
        assert proxy.timed_out
        second = connect_client(proxy)
        again, _ = listener.accept()
        proxy.close()
        with second, again:
            assert second.recv(1) == b""


def test_active_connection_is_not_dropped() -> None:
    """One slow response must not abort the other calls and force new handshakes."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        proxy = create_tunnel(listener.getsockname()[1])
        with (
            connect_client(proxy) as client,
            create_server_context()[0].wrap_socket(listener.accept()[0], server_side=True) as machine,
        ):
            for word in (b"first", b"second", b"third"):
                sent_at = time.monotonic()
                machine.sendall(word)
                assert client.recv(100) == word
                proxy.drop_if_stalled(sent_at)
                flush_tunnel_loop()
                assert not proxy.timed_out
            proxy.drop_if_stalled(time.monotonic() + 1.0)
            assert client.recv(1) == b"" and proxy.timed_out
        proxy.close()


def test_socket_is_connectable_while_loop_is_busy() -> None:
    """gRPC may connect immediately, so the kernel must queue the connection."""
    clients: list[socket.socket] = []

    async def busy() -> None:
        proxy = create_tunnel()  # runs in the loop's thread, so waiting for the loop would deadlock
        clients.append(connect_client(proxy))
        proxy.close()

    run_in_tunnel_loop(busy())
    assert is_closed_by_peer(clients[0])


def test_maintenance_mode_skips_verification() -> None:
    assert tls_context(None).verify_mode is ssl.CERT_NONE


@pytest.fixture
def untrusted_server(tmp_path: Path) -> Iterator[tuple[int, str, list[bytes]]]:
    """The port, fingerprint and received data of a server with a self-signed certificate."""
    context, server_fingerprint = create_server_context()
    received: list[bytes] = []

    def listen(listener: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while True:
                caller, _ = listener.accept()
                data = b""
                with (
                    contextlib.suppress(OSError),
                    context.wrap_socket(caller, server_side=True) as connection,
                ):
                    data = connection.recv(100)
                received.append(data)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        thread = threading.Thread(target=listen, args=(listener,))
        thread.start()
        yield listener.getsockname()[1], server_fingerprint, received
        listener.shutdown(socket.SHUT_RDWR)
        thread.join(WAIT_TIMEOUT_S)


def test_fingerprint_mismatch_sends_no_data(untrusted_server: tuple[int, str, list[bytes]]) -> None:
    port, server_fingerprint, received = untrusted_server
    for pinned, expected in (("A" * 43 + "=", b""), (server_fingerprint, b"every key")):
        proxy = TlsTunnel("127.0.0.1", port, tls_context(None), None, fingerprint=pinned)
        with connect_client(proxy) as client:
            with contextlib.suppress(OSError):  # on a mismatch, the tunnel may already have closed
                client.sendall(b"every key")
            until(lambda n=expected: received and received[-1] == n, "he was told what he may know")  # type: ignore[misc]
        assert proxy.certificate_rejected == (pinned != server_fingerprint)
        assert (
            f"fingerprint is {server_fingerprint}, not {pinned}" in proxy.problem
        ) == proxy.certificate_rejected
        proxy.close()


def test_last_console_fingerprint_is_used() -> None:
    log_line = "[    9.86] [talos] server certificate issued {}\n".format
    fields = '{{"component": "controller-runtime", "fingerprint": "{}"}}'.format
    first = "B" * 43 + "="
    second = "C" * 43 + "="
    assert parse_console_fingerprint("[    4.60] [talos] this machine is reachable at:\n") == ""
    assert (
        parse_console_fingerprint(
            log_line(fields(first)) + "[   12.01] Linux version 6.12\n" + log_line(fields(second))
        )
        == second
    )


@pytest.mark.skipif(shutil.which("openssl") is None, reason=format_skip_reason("openssl"))
def test_fingerprint_matches_openssl(tmp_path: Path) -> None:
    certificate = pki.issue_maintenance_certificate("machine").certificate
    public = subprocess.run(
        ["openssl", "x509", "-pubkey", "-noout"], input=certificate.encode(), capture_output=True, check=True
    )
    der = base64.b64decode(b"".join(public.stdout.splitlines()[1:-1]))
    digest = subprocess.run(
        ["openssl", "dgst", "-sha256", "-binary"], input=der, capture_output=True, check=True
    )
    assert fingerprint(ssl.PEM_cert_to_DER_cert(certificate)) == base64.b64encode(digest.stdout).decode()
