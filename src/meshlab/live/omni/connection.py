"""A gRPC channel to Omni."""

import os
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from meshlab.live import rpc


def open_channel(endpoint: str, *, dedicated: bool = False) -> Any:
    """Create a channel to Omni without connecting yet.

    The server is verified against the CAs in ``SSL_CERT_FILE``, or gRPC's default roots.

    Parameters
    ----------
    endpoint
        ``https://account.omni.siderolabs.io``, or ``http://host:port`` / ``grpc://host:port`` for plaintext.
    dedicated
        Use a new connection instead of sharing one with other channels to the endpoint.

    Raises
    ------
    ValueError
        The endpoint is not a supported URL.
    """
    import grpc

    url = urlsplit(endpoint)
    if url.scheme not in ("https", "http", "grpc") or not url.hostname:
        raise ValueError(f"Omni endpoint {endpoint!r} is not a https://, http:// or grpc:// URL")
    target = f"{url.hostname}:{url.port or (443 if url.scheme == 'https' else 80)}"
    options = [("grpc.max_receive_message_length", rpc.MAX_MESSAGE_BYTES), ("grpc.enable_retries", 0)]
    if dedicated:
        options.append(("grpc.use_local_subchannel_pool", 1))
    if url.scheme != "https":
        return grpc.insecure_channel(target, options=options)
    ca_file = os.environ.get("SSL_CERT_FILE")
    roots = Path(ca_file).read_bytes() if ca_file else None
    return grpc.secure_channel(target, grpc.ssl_channel_credentials(roots), options=options)
