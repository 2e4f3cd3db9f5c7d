"""Load a certificate and its private key into OpenSSL without writing the key to disk."""

from __future__ import annotations

import errno
import os
import ssl
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress


def load_key_pair(context: ssl.SSLContext, certificate: bytes, key: bytes) -> None:
    """Load a PEM certificate and key into a TLS context.

    The ssl module accepts only file names, so the data is passed through pipes, which Linux and macOS expose in
    /dev/fd.

    Raises
    ------
    ValueError
        The certificate and key are invalid or do not match.
    OSError
        A system call failed, for example because too many files are open.
    """
    try:
        with _serve_through_pipe(certificate) as certificate_path, _serve_through_pipe(key) as key_path:
            context.load_cert_chain(certificate_path, key_path)
    except OSError as error:
        # Invalid PEM data causes either an SSLError or a failed seek on the pipe.
        if isinstance(error, ssl.SSLError) or error.errno == errno.ESPIPE:
            raise ValueError("the certificate does not match the private key") from None
        raise


@contextmanager
def _serve_through_pipe(data: bytes) -> Iterator[str]:
    """Yield a path from which `data` can be read once."""
    read_fd, write_fd = os.pipe()
    # A pipe may buffer only one page, so a thread writes while OpenSSL reads.
    writer = threading.Thread(target=_write, args=(write_fd, data), name="key-pair", daemon=True)
    writer.start()
    try:
        yield f"/dev/fd/{read_fd}"
    finally:
        os.close(read_fd)
        writer.join()


def _write(descriptor: int, data: bytes) -> None:
    with suppress(BrokenPipeError), os.fdopen(descriptor, "wb", buffering=0) as pipe:
        view = memoryview(data)
        while view:
            view = view[pipe.write(view) :]
