"""What Omni holds: how it sees clusters and machines, who did what through it, and the logs that machines sent it."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import TYPE_CHECKING

from meshlab.incident.collect.collectors.formats import document
from meshlab.incident.collect.collectors.interface import Holder, Piece, Sources

if TYPE_CHECKING:
    from meshlab.live.omni.client import OmniClient
    from meshlab.live.talos.resources import Resource, ResourceType


CLUSTER = "omni.sidero.dev/cluster"
"""The label with the cluster that something belongs to."""
# Masking cannot find the end of an unquoted YAML password inside a JSON string, so the whole patch is omitted.
_PATCH_TEXT = re.compile(rb'"data":\s*"(?>[^"\\]|\\.)*+"')
_CLUSTERS = "ClusterStatuses.omni.sidero.dev"


def omni(sources: Sources) -> Iterable[Holder]:
    """Gives Omni, where it manages the cluster."""
    if sources.omni is not None:
        yield Holder("Omni", partial(_pieces, sources.omni, sources.since, sources.topology.name))


def _pieces(make: Callable[[], OmniClient], since: float, cluster: str) -> Iterator[Piece]:
    from meshlab.live.omni import resources as types

    with make() as client:
        machines = _of(cluster, client.machines())
    for kind in (types.CLUSTER_STATUS, types.CLUSTER_MACHINE_STATUS, types.MACHINE_STATUS):
        yield Piece(
            f"{kind.plural} of Omni",
            f"omni/resources/{kind.name}.yaml",
            partial(_resources, make, kind, cluster),
        )
    yield Piece("Omni's audit log", "omni/audit-log.json", partial(_audit, make, since))
    for machine in machines:
        yield Piece(
            f"Omni's logs for {machine.id}",
            f"omni/machine-logs/{machine.id}.log",
            partial(_log, make, machine.id),
        )


def _resources(make: Callable[[], OmniClient], kind: ResourceType, cluster: str) -> Iterator[bytes]:
    with make() as client:
        yield from map(document, _of(cluster, client.resources(kind)))


def _of(cluster: str, found: Sequence[Resource]) -> Sequence[Resource]:
    """Gives what belongs to a cluster or to none, for an account may have several; all where none has that name."""
    owners = {one.id: one.labels.get(CLUSTER, one.id if one.type == _CLUSTERS else "") for one in found}
    return [one for one in found if owners[one.id] in (cluster, "")] if cluster in owners.values() else found


def _audit(make: Callable[[], OmniClient], since: float) -> Iterator[bytes]:
    """Gives the audit log by whole days. They are those of Omni's own zone, so the day before is asked for too."""
    with make() as client:
        for line in client.audit_log((datetime.fromtimestamp(since, UTC) - timedelta(days=1)).date()):
            yield _PATCH_TEXT.sub(b'"data":"<redacted>"', line) if b"password:" in line else line


def _log(make: Callable[[], OmniClient], machine: str) -> Iterator[bytes]:
    with make() as client:
        yield from client.machine_log(machine)
