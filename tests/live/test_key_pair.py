"""Loading a certificate and key into OpenSSL from memory."""

from __future__ import annotations

import os
import resource
import ssl
from contextlib import suppress

import pytest

from fakes import pki
from meshlab.live.key_pair import load_pair
from meshlab.live.talos.pki import issue, new_authority


def test_a_pair_longer_than_any_pipe_is_taken_whole() -> None:
    pair = pki.authority().issue("admin", ())
    padding = b"a line between the certificates\n" * 10_000
    load_pair(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), pair.certificate + padding, padding + pair.key)


def test_a_key_of_another_certificate_is_refused_and_holds_nobody_up() -> None:
    authority = pki.authority()
    first = authority.issue("one", ())
    other = authority.issue("other", ())
    with pytest.raises(ValueError, match="does not match"):
        load_pair(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), first.certificate, other.key + b"\n" * 1_000_000)


@pytest.mark.parametrize("free", [0, 4], ids=["no pipe is to be had", "no pipe can be opened by its name"])
def test_too_many_open_files_are_not_blamed_on_the_pair(free: int) -> None:
    pair = pki.authority().issue("admin", ())
    longer_than_a_pipe = b"\n" * 1_000_000
    next_fd = os.dup(0)
    os.close(next_fd)
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    resource.setrlimit(resource.RLIMIT_NOFILE, (next_fd + free, hard))
    try:
        with pytest.raises(OSError, match="Too many open files"):
            load_pair(context, pair.certificate + longer_than_a_pipe, longer_than_a_pipe + pair.key)
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


@pytest.mark.parametrize("name", ["", "server"])
def test_issued_certificates_pass_the_strict_verification_of_python_3_13(name):
    authority = new_authority("ecdsa", common_name="ca")
    pair = issue(authority, usage="server", common_name=name, names=("localhost",))
    serving = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    load_pair(serving, pair.certificate.encode(), pair.key.reveal_bytes())
    strict = ssl.create_default_context(cadata=authority.certificate)
    strict.verify_flags |= ssl.VERIFY_X509_STRICT
    up = ssl.MemoryBIO()
    down = ssl.MemoryBIO()
    client = strict.wrap_bio(down, up, server_hostname="localhost")
    for side in (client, serving.wrap_bio(up, down, server_side=True)) * 2:
        with suppress(ssl.SSLWantReadError):
            side.do_handshake()
    assert client.getpeercert()["subjectAltName"] == (("DNS", "localhost"),)
