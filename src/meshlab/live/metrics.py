"""Stream the Prometheus metrics of a control-plane node's etcd member over mutual TLS."""

from __future__ import annotations

import re
import ssl
from collections.abc import Callable, Iterator
from datetime import timedelta
from typing import TYPE_CHECKING

from meshlab.base.errors import LiveError
from meshlab.base.messages.call_log import log_call
from meshlab.live import permission
from meshlab.live.key_pair import load_key_pair
from meshlab.live.talos.config_schema.minors import MINORS, get_nearest_minor

if TYPE_CHECKING:
    from meshlab.live.talos.pki import CertificateAndKey

_CHUNK_BYTES = 1 << 16


class MetricsError(LiveError):
    """The metrics could not be read. `unresponsive` is True if the endpoint was unreachable."""

    def __init__(self, message: str, *, unresponsive: bool = False) -> None:
        super().__init__(message)
        self.unresponsive = unresponsive


def stream_etcd_metrics(
    address: str,
    authority: CertificateAndKey,
    *,
    dial: Callable[[str], str] = lambda address: address,
    timeout_s: float = 5.0,
    talos_version: str = "",
) -> Iterator[bytes]:
    """Yield the ``/metrics`` response of a node's etcd in chunks.

    etcd requires a client certificate (``--client-cert-auth``), so a 15-minute one is issued in memory from its CA.
    The port of `talos_version` is tried first, then those of other versions, because an upgrade changes the port.

    Raises
    ------
    MetricsError
        etcd is unreachable or rejects the request.
    """
    import urllib3

    from meshlab.live.talos import pki

    client_pair = pki.issue(
        authority, usage="client", common_name="meshlab-reader", lifetime=timedelta(minutes=15)
    )
    context = ssl.create_default_context(cadata=authority.certificate)
    load_key_pair(
        context, client_pair.certificate.encode(), pki.standard_key_pem(client_pair.key).reveal_bytes()
    )
    permission.check_allowed()
    pool = urllib3.PoolManager(ssl_context=context, server_hostname=address, retries=False)
    ports = dict.fromkeys(
        minor.etcd_http_port for minor in (get_nearest_minor(talos_version), *MINORS.values())
    )
    timeout = urllib3.Timeout(connect=timeout_s / 2, read=timeout_s)
    failures = []
    answered = False
    try:
        for port in ports:
            try:
                url = f"https://{dial(address)}:{port}/metrics"
                with log_call("etcd", "GET", url) as call:
                    response = pool.request("GET", url, timeout=timeout, preload_content=False)
                    call.status = response.status
            except urllib3.exceptions.HTTPError as error:
                failures.append(f"port {port}: {_describe_cause(error)}")
                continue
            if response.status == 200:
                yield from response.stream(_CHUNK_BYTES)
                return
            answered = True
            failures.append(f"port {port}: HTTP {response.status}")
        raise MetricsError(
            f"cannot read etcd metrics on {address}: {'; '.join(failures)}", unresponsive=not answered
        )
    except urllib3.exceptions.HTTPError as error:
        raise MetricsError(
            f"cannot read etcd metrics on {address}: {_describe_cause(error)}", unresponsive=True
        ) from None
    finally:
        pool.clear()


def _describe_cause(error: Exception) -> str:
    """Return an error's underlying reason, without object representations or the URL."""
    cause = error.args[0] if error.args else error
    text = str(getattr(cause, "reason", None) or getattr(error, "reason", None) or cause)
    return re.split(r">: |\): ", text)[-1]
