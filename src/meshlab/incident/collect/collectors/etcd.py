"""Collect etcd metrics, such as disk latency and leader changes."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import TYPE_CHECKING

from meshlab.incident.collect.collectors.interface import Artifact, ArtifactSource, LiveSources

if TYPE_CHECKING:
    from meshlab.live.talos.pki import CertificateAndKey


def find_etcd_sources(sources: LiveSources) -> Iterable[ArtifactSource]:
    """Yield the etcd member of each control-plane node, if credentials are available."""
    if sources.etcd is None:
        return
    get_ca, dial = sources.etcd
    for machine in sources.topology.control_plane:
        if machine.name not in sources.unresponsive_machines:
            fetch = partial(_fetch_metrics, get_ca, dial, machine.address, sources.topology.versions.talos)
            artifact = Artifact(
                f"etcd's metrics on {machine.name}", f"metrics/etcd-{machine.name}.txt", fetch
            )
            yield ArtifactSource(f"etcd on {machine.name}", partial(iter, (artifact,)))


def _fetch_metrics(
    get_ca: Callable[[], CertificateAndKey], dial: Callable[[str], str], address: str, talos_version: str
) -> Iterator[bytes]:
    from meshlab.live.metrics import stream_etcd_metrics

    return stream_etcd_metrics(address, get_ca(), dial=dial, talos_version=talos_version)
