"""The tunnel to a Talos machine leaves no socket behind, at whatever moment it is closed."""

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
"""Turns of the tunnels' event loop between a connection's arrival and the end; asyncio takes three to know of it."""


def tunnel(port: int = 1) -> TlsTunnel:
    return TlsTunnel("127.0.0.1", port, tls_context(None), None)


def caller(of: TlsTunnel) -> socket.socket:
    made = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    made.settimeout(20.0)
    made.connect(of.target.removeprefix("unix:"))
    return made


def own_tls() -> tuple[ssl.SSLContext, str]:
    """Gives what a machine in maintenance mode listens with, and the fingerprint of its certificate."""
    pair = pki.self_signed("maintenance-service.talos.dev", addresses=["127.0.0.1"])
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.set_alpn_protocols(["h2"])
    load_pair(context, pair.certificate.encode(), pki.standard_key_pem(pair.key).reveal_bytes())
    return context, fingerprint(ssl.PEM_cert_to_DER_cert(pair.certificate))


async def called_and_closed(of: TlsTunnel, turns: int) -> socket.socket:
    """In the tunnels' own loop: a caller comes, some turns later the tunnel is closed."""
    made = caller(of)
    for _ in range(turns):
        await asyncio.sleep(0)
    of.close()
    for _ in range(20):  # the end is asked for from another thread: it comes at the next turn
        await asyncio.sleep(0)
    return made


def hung_up(made: socket.socket) -> bool:
    """Whether the other end of a connection is closed, with or without a word of goodbye."""
    with made:
        try:
            return made.recv(1) == b""
        except ConnectionResetError:
            return True


def in_the_loop(work: Coroutine[Any, Any, T]) -> T:
    return asyncio.run_coroutine_threadsafe(work, tls_tunnel._Loop.get()).result(PATIENCE_S)


def caught_up() -> None:
    """Waits until the tunnels' loop has done what it was asked before: it keeps the order."""
    done = threading.Event()
    tls_tunnel._Loop.get().call_soon_threadsafe(done.set)
    assert done.wait(PATIENCE_S)


@pytest.mark.parametrize("turns", MOMENTS)
def test_a_closed_tunnel_leaves_no_socket_to_the_garbage_collector(turns: int) -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        one = tunnel(silent.getsockname()[1])
        made = in_the_loop(called_and_closed(one, turns))
        with warnings.catch_warnings(record=True) as left:
            warnings.simplefilter("always")
            gc.collect()
        assert [str(warning.message) for warning in left if "unclosed" in str(warning.message)] == []
        assert hung_up(made), "the other end is held open"


def test_a_caller_of_a_machine_that_is_not_there_is_hung_up_on_with_the_reason() -> None:
    one = tunnel()
    with caller(one) as made:
        assert made.recv(1) == b""
    assert one.problem.startswith("cannot connect to 127.0.0.1:1: ")
    one.close()


def test_a_machine_is_silent_until_it_answers_and_not_until_it_is_dialled_again() -> None:
    """gRPC dials anew by itself: who asked in that moment was told that a machine without power had refused."""
    with socket.create_server(("127.0.0.1", 0)) as deaf:
        one = TlsTunnel("127.0.0.1", deaf.getsockname()[1], tls_context(None), None, connect_timeout_s=0.2)
        with caller(one), deaf.accept()[0]:
            until(lambda: one.silent, "the end of its patience")
        with caller(one), deaf.accept()[0]:
            assert one.silent and "no answer" in one.problem
        one.close()


def test_a_dropped_tunnel_ends_its_connections_and_takes_new_ones() -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        one = tunnel(silent.getsockname()[1])
        first = caller(one)
        held, _ = silent.accept()  # its TLS hello is never answered
        one.drop_if_silent(time.monotonic())
        with first, held:
            assert first.recv(1) == b""
        assert one.silent
        second = caller(one)
        again, _ = silent.accept()
        one.close()
        with second, again:
            assert second.recv(1) == b""


def test_a_machine_that_was_heard_meanwhile_keeps_its_connection() -> None:
    """One late answer of a busy machine ended all calls to it, and each of them then asked for a handshake."""
    with socket.create_server(("127.0.0.1", 0)) as door:
        one = tunnel(door.getsockname()[1])
        with caller(one) as made, own_tls()[0].wrap_socket(door.accept()[0], server_side=True) as machine:
            for word in (b"first", b"second", b"third"):
                asked = time.monotonic()
                machine.sendall(word)
                assert made.recv(100) == word
                one.drop_if_silent(asked)
                caught_up()
                assert not one.silent
            one.drop_if_silent(time.monotonic() + 1.0)
            assert made.recv(1) == b"" and one.silent
        one.close()


def test_what_listens_needs_no_turn_of_the_loop_to_be_dialled() -> None:
    """gRPC may dial at once; a loop that is busy is waited for by the kernel, not by a time-out of ours."""
    ours: list[socket.socket] = []

    async def busy() -> None:
        one = tunnel()  # made in the loop's own thread: nothing here may wait for that loop
        ours.append(caller(one))
        one.close()

    in_the_loop(busy())
    assert hung_up(ours[0])


def test_no_proof_is_asked_of_a_machine_in_maintenance_mode() -> None:
    assert tls_context(None).verify_mode is ssl.CERT_NONE


@pytest.fixture
def stranger(tmp_path: Path) -> Iterator[tuple[int, str, list[bytes]]]:
    """Somebody who listens with a certificate of his own: his port, his fingerprint, and what he was told."""
    context, his = own_tls()
    told: list[bytes] = []

    def listen(door: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while True:
                caller, _ = door.accept()
                said = b""
                with contextlib.suppress(OSError), context.wrap_socket(caller, server_side=True) as heard:
                    said = heard.recv(100)
                told.append(said)

    with socket.create_server(("127.0.0.1", 0)) as door:
        ear = threading.Thread(target=listen, args=(door,))
        ear.start()
        yield door.getsockname()[1], his, told
        door.shutdown(socket.SHUT_RDWR)
        ear.join(PATIENCE_S)


def test_who_shows_another_certificate_is_told_nothing(stranger: tuple[int, str, list[bytes]]) -> None:
    port, his, told = stranger
    for meant, heard in (("A" * 43 + "=", b""), (his, b"every key")):
        one = TlsTunnel("127.0.0.1", port, tls_context(None), None, fingerprint=meant)
        with caller(one) as made:
            with contextlib.suppress(OSError):  # who is not meant may be hung up on before this
                made.sendall(b"every key")
            until(lambda n=heard: told and told[-1] == n, "he was told what he may know")  # type: ignore[misc]
        assert one.refused == (meant != his)
        assert (f"fingerprint is {his}, not {meant}" in one.problem) == one.refused
        one.close()


def test_the_last_fingerprint_on_the_console_counts() -> None:
    said = "[    9.86] [talos] server certificate issued {}\n".format
    fields = '{{"component": "controller-runtime", "fingerprint": "{}"}}'.format
    first = "B" * 43 + "="
    second = "C" * 43 + "="
    assert on_console("[    4.60] [talos] this machine is reachable at:\n") == ""
    assert (
        on_console(said(fields(first)) + "[   12.01] Linux version 6.12\n" + said(fields(second))) == second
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

    async def story() -> None:
        loop = asyncio.get_running_loop()
        context = ssl.create_default_context()
        protocol = sslproto.SSLProtocol(loop, asyncio.Protocol(), context, None, server_hostname="localhost")
        transport = protocol._get_app_transport()
        transport.close()
        transport.close()
        abort(transport)

    asyncio.run(story())
