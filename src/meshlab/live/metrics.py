"""Read the metrics endpoint of etcd."""

from __future__ import annotations

import re
import ssl
from collections.abc import Callable, Iterator
from datetime import timedelta
from typing import TYPE_CHECKING

from meshlab.live import permission
from meshlab.live.key_pair import load_pair
from meshlab.model.errors import LiveError

if TYPE_CHECKING:
    from meshlab.live.talos.pki import CertificateAndKey

ETCD_PORT = 2379
_PART = 1 << 16


class MetricsError(LiveError):
    """There are no numbers to be had; ``silent`` where nobody answered."""

    def __init__(self, message: str, *, silent: bool = False) -> None:
        super().__init__(message)
        self.silent = silent


def etcd_metrics(
    address: str,
    authority: CertificateAndKey,
    *,
    dial: Callable[[str], str] = lambda address: address,
    timeout_s: float = 5.0,
) -> Iterator[bytes]:
    """Gives ``/metrics`` of the etcd on a machine, in parts.

    etcd answers to whoever its own authority vouches for (``--client-cert-auth``), so that is asked for a certificate,
    for a quarter of an hour and in memory only.

    Raises
    ------
    MetricsError
        Nobody answers there, or it refuses.
    """
    import urllib3

    from meshlab.live.talos import pki

    own = pki.issue(authority, usage="client", common_name="meshlab-reader", lifetime=timedelta(minutes=15))
    context = ssl.create_default_context(cadata=authority.certificate)
    load_pair(context, own.certificate.encode(), pki.standard_key_pem(own.key).reveal_bytes())
    permission.insist()
    pool = urllib3.PoolManager(ssl_context=context, server_hostname=address, retries=False)
    try:
        answer = pool.request(
            "GET",
            f"https://{dial(address)}:{ETCD_PORT}/metrics",
            timeout=urllib3.Timeout(connect=timeout_s / 2, read=timeout_s),
            preload_content=False,
        )
        if answer.status != 200:
            raise MetricsError(f"etcd on {address} returned HTTP {answer.status}")
        yield from answer.stream(_PART)
    except urllib3.exceptions.HTTPError as error:
        raise MetricsError(f"cannot read etcd metrics on {address}: {_cause(error)}", silent=True) from None
    finally:
        pool.clear()


def _cause(error: Exception) -> str:
    """Gives the reason at the bottom of an error, without the objects and the URL around it."""
    inner = error.args[0] if error.args else error
    text = str(getattr(inner, "reason", None) or getattr(error, "reason", None) or inner)
    return re.split(r">: |\): ", text)[-1]
