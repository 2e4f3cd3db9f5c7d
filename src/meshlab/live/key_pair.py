"""Load a certificate and its private key into OpenSSL without writing the plaintext key to disk."""

import errno
import os
import secrets
import ssl
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from tempfile import TemporaryDirectory


def load_key_pair(context: ssl.SSLContext, certificate: bytes, key: bytes) -> None:
    """Load a PEM certificate and key into a TLS context.

    The ssl module accepts only file names, so the data is passed through pipes, which Linux and macOS expose in
    /dev/fd. On Windows, the key goes through a temporary file, encrypted with a password that is never stored.

    Raises
    ------
    ValueError
        The certificate and key are invalid or do not match.
    OSError
        A system call failed, for example because too many files are open.
    """
    try:
        if sys.platform == "win32":
            _load_through_encrypted_file(context, certificate, key)
        else:
            with _serve_through_pipe(certificate) as certificate_path, _serve_through_pipe(key) as key_path:
                context.load_cert_chain(certificate_path, key_path)
    except OSError as error:
        # Invalid PEM data causes either an SSLError or a failed seek on the pipe.
        if isinstance(error, ssl.SSLError) or error.errno == errno.ESPIPE:
            raise ValueError("the certificate does not match the private key") from None
        raise


def _load_through_encrypted_file(context: ssl.SSLContext, certificate: bytes, key: bytes) -> None:
    from cryptography.exceptions import UnsupportedAlgorithm
    from cryptography.hazmat.primitives import serialization

    try:
        private_key = serialization.load_pem_private_key(key, password=None)
    except ValueError, TypeError, UnsupportedAlgorithm:
        raise ValueError("the certificate does not match the private key") from None
    password = secrets.token_hex(32).encode()
    encrypted_key = private_key.private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.PKCS8,
        serialization.BestAvailableEncryption(password),
    )
    with TemporaryDirectory(prefix="meshlab-") as folder:
        file = Path(folder) / "pair.pem"
        file.write_bytes(certificate + b"\n" + encrypted_key)
        context.load_cert_chain(file, password=password)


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
