"""Collect cluster and machine status, the audit log and machine logs from Omni."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import TYPE_CHECKING

from meshlab.incident.collect.collectors.formats import format_resource
from meshlab.incident.collect.collectors.interface import Artifact, ArtifactSource, LiveSources

if TYPE_CHECKING:
    from meshlab.live.omni.client import OmniClient
    from meshlab.live.talos.resources import Resource, ResourceType


CLUSTER_LABEL = "omni.sidero.dev/cluster"
# Masking cannot find the end of an unquoted YAML password inside a JSON string, so the whole patch is omitted.
_CONFIG_PATCH_PATTERN = re.compile(rb'"data":\s*"(?>[^"\\]|\\.)*+"')
_CLUSTER_STATUS_TYPE = "ClusterStatuses.omni.sidero.dev"


def find_omni_sources(sources: LiveSources) -> Iterable[ArtifactSource]:
    """Yield Omni as a source, if it manages the cluster."""
    if sources.omni is not None:
        yield ArtifactSource(
            "Omni", partial(_list_artifacts, sources.omni, sources.since, sources.topology.name)
        )


def _list_artifacts(
    create_client: Callable[[], OmniClient], since: float, cluster: str
) -> Iterator[Artifact]:
    from meshlab.live.omni import resources as types

    with create_client() as client:
        machines = _filter_by_cluster(cluster, client.machines())
    for kind in (types.CLUSTER_STATUS, types.CLUSTER_MACHINE_STATUS, types.MACHINE_STATUS):
        fetch = partial(_fetch_resources, create_client, kind, cluster)
        yield Artifact(f"{kind.plural} of Omni", f"omni/resources/{kind.name}.yaml", fetch)
    yield Artifact("Omni's audit log", "omni/audit-log.json", partial(_fetch_audit_log, create_client, since))
    for machine in machines:
        fetch = partial(_fetch_machine_log, create_client, machine.id)
        yield Artifact(f"Omni's logs for {machine.id}", f"omni/machine-logs/{machine.id}.log", fetch)


def _fetch_resources(
    create_client: Callable[[], OmniClient], kind: ResourceType, cluster: str
) -> Iterator[bytes]:
    with create_client() as client:
        yield from map(format_resource, _filter_by_cluster(cluster, client.resources(kind)))


def _filter_by_cluster(cluster: str, resources: Sequence[Resource]) -> Sequence[Resource]:
    """Drop resources of the account's other clusters. Keep everything if no resource belongs to `cluster`."""
    owners = {}
    for resource in resources:
        default_owner = resource.id if resource.type == _CLUSTER_STATUS_TYPE else ""
        owners[resource.id] = resource.labels.get(CLUSTER_LABEL, default_owner)
    if cluster not in owners.values():
        return resources
    return [resource for resource in resources if owners[resource.id] in (cluster, "")]


def _fetch_audit_log(create_client: Callable[[], OmniClient], since: float) -> Iterator[bytes]:
    """Yield the audit log. Omni selects whole days in its own time zone, so start one day early."""
    with create_client() as client:
        for line in client.audit_log((datetime.fromtimestamp(since, UTC) - timedelta(days=1)).date()):
            yield _CONFIG_PATCH_PATTERN.sub(b'"data":"<redacted>"', line) if b"password:" in line else line


def _fetch_machine_log(create_client: Callable[[], OmniClient], machine: str) -> Iterator[bytes]:
    with create_client() as client:
        yield from client.machine_log(machine)
