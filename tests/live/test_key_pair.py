"""Loading a certificate and key into OpenSSL from memory."""

from __future__ import annotations

import os
import resource
import ssl
from contextlib import suppress

import pytest

from fakes import pki
from meshlab.live.key_pair import load_key_pair
from meshlab.live.talos.pki import create_ca, issue


def test_pair_larger_than_pipe_buffer_loads() -> None:
    pair = pki.get_shared_ca().issue("admin", ())
    padding = b"a line between the certificates\n" * 10_000
    load_key_pair(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), pair.certificate + padding, padding + pair.key)


def test_mismatched_key_fails_without_blocking() -> None:
    authority = pki.get_shared_ca()
    first = authority.issue("one", ())
    other = authority.issue("other", ())
    with pytest.raises(ValueError, match="does not match"):
        load_key_pair(
            ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), first.certificate, other.key + b"\n" * 1_000_000
        )


@pytest.mark.parametrize("free", [0, 4], ids=["no pipe is to be had", "no pipe can be opened by its name"])
def test_descriptor_exhaustion_raises_oserror(free: int) -> None:
    pair = pki.get_shared_ca().issue("admin", ())
    longer_than_a_pipe = b"\n" * 1_000_000
    next_fd = os.dup(0)
    os.close(next_fd)
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    resource.setrlimit(resource.RLIMIT_NOFILE, (next_fd + free, hard))
    try:
        with pytest.raises(OSError, match="Too many open files"):
            load_key_pair(context, pair.certificate + longer_than_a_pipe, longer_than_a_pipe + pair.key)
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


@pytest.mark.parametrize("name", ["", "server"])
def test_certificates_pass_strict_verification(name):
    authority = create_ca("ecdsa", common_name="ca")
    pair = issue(authority, usage="server", common_name=name, names=("localhost",))
    serving = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    load_key_pair(serving, pair.certificate.encode(), pair.key.reveal_bytes())
    strict = ssl.create_default_context(cadata=authority.certificate)
    strict.verify_flags |= ssl.VERIFY_X509_STRICT
    up = ssl.MemoryBIO()
    down = ssl.MemoryBIO()
    client = strict.wrap_bio(down, up, server_hostname="localhost")
    for side in (client, serving.wrap_bio(up, down, server_side=True)) * 2:
        with suppress(ssl.SSLWantReadError):
            side.do_handshake()
    assert client.getpeercert()["subjectAltName"] == (("DNS", "localhost"),)
