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
from asyncio import sslproto
from collections.abc import Coroutine, Iterator
from pathlib import Path
from typing import Any, TypeVar

import pytest

from meshlab.live.key_pair import load_pair
from meshlab.live.listener import abort
from meshlab.live.talos import pki, tls_tunnel
from meshlab.live.talos.fingerprint import fingerprint, on_console
from meshlab.live.talos.tls_tunnel import TlsTunnel, tls_context
from support.clock import PATIENCE_S, until
from support.needs import lacking

T = TypeVar("T")
MOMENTS = range(6)
"""Event loop iterations between connecting and closing. asyncio needs three to register a connection."""


def tunnel(port: int = 1) -> TlsTunnel:
    return TlsTunnel("127.0.0.1", port, tls_context(None), None)


def caller(of: TlsTunnel) -> socket.socket:
    client = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    client.settimeout(20.0)
    client.connect(of.target.removeprefix("unix:"))
    return client


def own_tls() -> tuple[ssl.SSLContext, str]:
    """Return a maintenance-mode server context and its certificate fingerprint."""
    pair = pki.self_signed("maintenance-service.talos.dev", addresses=["127.0.0.1"])
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.set_alpn_protocols(["h2"])
    load_pair(context, pair.certificate.encode(), pki.standard_key_pem(pair.key).reveal_bytes())
    return context, fingerprint(ssl.PEM_cert_to_DER_cert(pair.certificate))


async def called_and_closed(of: TlsTunnel, turns: int) -> socket.socket:
    """Connect a client and close the tunnel `turns` iterations later. Runs in the tunnel's loop."""
    client = caller(of)
    for _ in range(turns):
        await asyncio.sleep(0)
    of.close()
    for _ in range(20):  # let the scheduled close run
        await asyncio.sleep(0)
    return client


def hung_up(made: socket.socket) -> bool:
    """Return whether the peer has closed or reset the connection."""
    with made:
        try:
            return made.recv(1) == b""
        except ConnectionResetError:
            return True


def in_the_loop(work: Coroutine[Any, Any, T]) -> T:
    return asyncio.run_coroutine_threadsafe(work, tls_tunnel._Loop.get()).result(PATIENCE_S)


def caught_up() -> None:
    """Wait until the loop has run all callbacks scheduled so far."""
    done = threading.Event()
    tls_tunnel._Loop.get().call_soon_threadsafe(done.set)
    assert done.wait(PATIENCE_S)


@pytest.mark.parametrize("turns", MOMENTS)
def test_a_closed_tunnel_leaves_no_socket_to_the_garbage_collector(turns: int) -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        proxy = tunnel(listener.getsockname()[1])
        client = in_the_loop(called_and_closed(proxy, turns))
        with warnings.catch_warnings(record=True) as left:
            warnings.simplefilter("always")
            gc.collect()
        assert [str(warning.message) for warning in left if "unclosed" in str(warning.message)] == []
        assert hung_up(client), "the other end is held open"


def test_a_caller_of_a_machine_that_is_not_there_is_hung_up_on_with_the_reason() -> None:
    proxy = tunnel()
    with caller(proxy) as client:
        assert client.recv(1) == b""
    assert proxy.problem.startswith("cannot connect to 127.0.0.1:1: ")
    proxy.close()


def test_a_machine_is_silent_until_it_answers_and_not_until_it_is_dialled_again() -> None:
    """gRPC reconnects automatically, which must not make a timeout look like a refusal."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        proxy = TlsTunnel(
            "127.0.0.1", listener.getsockname()[1], tls_context(None), None, connect_timeout_s=0.2
        )
        with caller(proxy), listener.accept()[0]:
            until(lambda: proxy.silent, "the end of its patience")
        with caller(proxy), listener.accept()[0]:
            assert proxy.silent and "no answer" in proxy.problem
        proxy.close()


def test_a_dropped_tunnel_ends_its_connections_and_takes_new_ones() -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        proxy = tunnel(listener.getsockname()[1])
        first = caller(proxy)
        accepted, _ = listener.accept()  # its TLS hello is never answered
        proxy.drop_if_silent(time.monotonic())
        with first, accepted:
            assert first.recv(1) == b""
        assert proxy.silent
        second = caller(proxy)
        again, _ = listener.accept()
        proxy.close()
        with second, again:
            assert second.recv(1) == b""


def test_a_machine_that_was_heard_meanwhile_keeps_its_connection() -> None:
    """One slow response must not abort the other calls and force new handshakes."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        proxy = tunnel(listener.getsockname()[1])
        with (
            caller(proxy) as client,
            own_tls()[0].wrap_socket(listener.accept()[0], server_side=True) as machine,
        ):
            for word in (b"first", b"second", b"third"):
                sent_at = time.monotonic()
                machine.sendall(word)
                assert client.recv(100) == word
                proxy.drop_if_silent(sent_at)
                caught_up()
                assert not proxy.silent
            proxy.drop_if_silent(time.monotonic() + 1.0)
            assert client.recv(1) == b"" and proxy.silent
        proxy.close()


def test_what_listens_needs_no_turn_of_the_loop_to_be_dialled() -> None:
    """gRPC may connect immediately, so the kernel must queue the connection."""
    clients: list[socket.socket] = []

    async def busy() -> None:
        proxy = tunnel()  # runs in the loop's thread, so waiting for the loop would deadlock
        clients.append(caller(proxy))
        proxy.close()

    in_the_loop(busy())
    assert hung_up(clients[0])


def test_no_proof_is_asked_of_a_machine_in_maintenance_mode() -> None:
    assert tls_context(None).verify_mode is ssl.CERT_NONE


@pytest.fixture
def stranger(tmp_path: Path) -> Iterator[tuple[int, str, list[bytes]]]:
    """The port, fingerprint and received data of a server with a self-signed certificate."""
    context, server_fingerprint = own_tls()
    received: list[bytes] = []

    def listen(door: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while True:
                caller, _ = door.accept()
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
        thread.join(PATIENCE_S)


def test_who_shows_another_certificate_is_told_nothing(stranger: tuple[int, str, list[bytes]]) -> None:
    port, server_fingerprint, received = stranger
    for pinned, expected in (("A" * 43 + "=", b""), (server_fingerprint, b"every key")):
        proxy = TlsTunnel("127.0.0.1", port, tls_context(None), None, fingerprint=pinned)
        with caller(proxy) as client:
            with contextlib.suppress(OSError):  # on a mismatch, the tunnel may already have closed
                client.sendall(b"every key")
            until(lambda n=expected: received and received[-1] == n, "he was told what he may know")  # type: ignore[misc]
        assert proxy.refused == (pinned != server_fingerprint)
        assert (f"fingerprint is {server_fingerprint}, not {pinned}" in proxy.problem) == proxy.refused
        proxy.close()


def test_the_last_fingerprint_on_the_console_counts() -> None:
    log_line = "[    9.86] [talos] server certificate issued {}\n".format
    fields = '{{"component": "controller-runtime", "fingerprint": "{}"}}'.format
    first = "B" * 43 + "="
    second = "C" * 43 + "="
    assert on_console("[    4.60] [talos] this machine is reachable at:\n") == ""
    assert (
        on_console(log_line(fields(first)) + "[   12.01] Linux version 6.12\n" + log_line(fields(second)))
        == second
    )


@pytest.mark.skipif(shutil.which("openssl") is None, reason=lacking("openssl"))
def test_a_fingerprint_is_what_openssl_makes_of_the_certificate(tmp_path: Path) -> None:
    certificate = pki.self_signed("machine").certificate
    public = subprocess.run(
        ["openssl", "x509", "-pubkey", "-noout"], input=certificate.encode(), capture_output=True, check=True
    )
    der = base64.b64decode(b"".join(public.stdout.splitlines()[1:-1]))
    digest = subprocess.run(
        ["openssl", "dgst", "-sha256", "-binary"], input=der, capture_output=True, check=True
    )
    assert fingerprint(ssl.PEM_cert_to_DER_cert(certificate)) == base64.b64encode(digest.stdout).decode()


def test_a_connection_of_tls_that_was_closed_twice_can_be_aborted() -> None:
    """aiohttp closes twice as it shuts down; Python 3.11.2 then raises AttributeError in `abort`."""

    async def close_twice_and_abort() -> None:
        loop = asyncio.get_running_loop()
        context = ssl.create_default_context()
        protocol = sslproto.SSLProtocol(loop, asyncio.Protocol(), context, None, server_hostname="localhost")
        transport = protocol._get_app_transport()
        transport.close()
        transport.close()
        abort(transport)

    asyncio.run(close_twice_and_abort())
