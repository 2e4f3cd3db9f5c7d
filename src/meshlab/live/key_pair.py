"""A certificate and its private key for OpenSSL, out of memory: whenever the process dies, no disk has seen the key."""

from __future__ import annotations

import errno
import os
import ssl
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress


def load_pair(context: ssl.SSLContext, certificate: bytes, key: bytes) -> None:
    """Loads a PEM pair into a context.

    Python's ssl takes names of files only. These are pipes, which live in the kernel and are never written out; Linux
    and macOS alike name them in /dev/fd.

    Raises
    ------
    ValueError
        The texts are no pair.
    OSError
        There are too many open files, say.
    """
    try:
        with _named(certificate) as public, _named(key) as private:
            context.load_cert_chain(public, private)
    except OSError as error:
        # Where the texts are at fault, ssl raises its own kind, or tells that nobody can seek in a pipe.
        if isinstance(error, ssl.SSLError) or error.errno == errno.ESPIPE:
            raise ValueError("the certificate does not match the private key") from None
        raise


@contextmanager
def _named(data: bytes) -> Iterator[str]:
    """Gives a name under which some bytes can be read once."""
    reading, writing = os.pipe()
    # A pipe may hold as little as a page, so somebody writes while OpenSSL reads.
    writer = threading.Thread(target=_write, args=(writing, data), name="key-pair", daemon=True)
    writer.start()
    try:
        yield f"/dev/fd/{reading}"
    finally:
        os.close(reading)
        writer.join()


def _write(descriptor: int, data: bytes) -> None:
    with suppress(BrokenPipeError), os.fdopen(descriptor, "wb", buffering=0) as pipe:
        view = memoryview(data)
        while view:
            view = view[pipe.write(view) :]
