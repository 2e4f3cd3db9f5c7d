"""What etcd says of itself in numbers: how long its disks take, how often a leader was lost."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import TYPE_CHECKING

from meshlab.incident.collect.collectors.interface import Holder, Piece, Sources

if TYPE_CHECKING:
    from meshlab.live.talos.pki import CertificateAndKey


def etcd(sources: Sources) -> Iterable[Holder]:
    """Gives the etcd of each master, where we have what it takes to be let in."""
    if sources.etcd is None:
        return
    authority, dial = sources.etcd
    for machine in sources.topology.control_plane:
        if machine.name not in sources.quiet:
            fetch = partial(_metrics, authority, dial, machine.address)
            piece = Piece(f"etcd's metrics on {machine.name}", f"metrics/etcd-{machine.name}.txt", fetch)
            yield Holder(f"etcd on {machine.name}", partial(iter, (piece,)))


def _metrics(
    authority: Callable[[], CertificateAndKey], dial: Callable[[str], str], address: str
) -> Iterator[bytes]:
    from meshlab.live.metrics import etcd_metrics

    return etcd_metrics(address, authority(), dial=dial)
