"""Collect cluster and machine status, the audit log and machine logs from Omni."""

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
# Masking cannot find the end of an unquoted YAML password inside a JSON string, so the whole patch is omitted.
_PATCH_TEXT = re.compile(rb'"data":\s*"(?>[^"\\]|\\.)*+"')
_CLUSTERS = "ClusterStatuses.omni.sidero.dev"


def omni(sources: Sources) -> Iterable[Holder]:
    """Yield Omni as a source, if it manages the cluster."""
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
    """Drop resources of the account's other clusters. Keep everything if no resource belongs to `cluster`."""
    owners = {}
    for resource in found:
        default_owner = resource.id if resource.type == _CLUSTERS else ""
        owners[resource.id] = resource.labels.get(CLUSTER, default_owner)
    if cluster not in owners.values():
        return found
    return [resource for resource in found if owners[resource.id] in (cluster, "")]


def _audit(make: Callable[[], OmniClient], since: float) -> Iterator[bytes]:
    """Yield the audit log. Omni selects whole days in its own time zone, so start one day early."""
    with make() as client:
        for line in client.audit_log((datetime.fromtimestamp(since, UTC) - timedelta(days=1)).date()):
            yield _PATCH_TEXT.sub(b'"data":"<redacted>"', line) if b"password:" in line else line


def _log(make: Callable[[], OmniClient], machine: str) -> Iterator[bytes]:
    with make() as client:
        yield from client.machine_log(machine)
