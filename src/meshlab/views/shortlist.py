"""Choose which services to show in tables and plots when a cluster has too many workloads to list."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from typing import TYPE_CHECKING, Any

from meshlab.base.messages.sanitize import format_count
from meshlab.model.imported_chains import list_chains

if TYPE_CHECKING:
    from meshlab.model import Topology
    from meshlab.simulate.layers.objectives import ServiceOutlook
    from meshlab.simulate.run.prediction import Prediction

MAX_WORKLOADS = 15
_NOTABLE_DEGRADED_S = 60.0
SHARED_WORKLOAD = "per-client row"
"""What a display calls a workload whose Service has a row already."""


def most_affected(
    topology: Topology, impact: Mapping[str, Any], limit: int | None = MAX_WORKLOADS
) -> list[str]:
    """Return the keys of `impact`: cluster services first, then up to `limit` application workloads, worst first."""
    application_names = {workload.name for workload in topology.applications}
    ranked_names = sorted(
        (name for name in impact if name in application_names), key=impact.__getitem__, reverse=True
    )
    return [*(name for name in impact if name not in application_names), *ranked_names[:limit]]


def put_chains_first(topology: Topology, names: Iterable[str]) -> list[str]:
    """Return the chains among `names` and then the others, each in their order."""
    chains = {chain.name for chain in list_chains(topology)}
    return sorted(names, key=lambda name: name not in chains)


def find_shared_workloads(topology: Topology, names: Iterable[str]) -> set[str]:
    """Return the workloads among `names` whose Service is already there under the name of its main workload."""
    listed = set(names)
    shared: set[str] = set()
    for service in topology.platform.chain_services:
        main, *others = service.workload_names
        if main in listed:
            shared.update(listed.intersection(others))
    return shared


def list_service_rows(topology: Topology, names: Collection[str]) -> list[str]:
    """Return one name for each Service among `names`, with the chains first."""
    shared = find_shared_workloads(topology, names)
    return [name for name in put_chains_first(topology, names) if name not in shared]


def is_affected(service: ServiceOutlook) -> bool:
    """Return whether a simulated service is down at all, or degraded for long enough to matter."""
    return bool(service.mean) or service.degraded_p50 >= _NOTABLE_DEGRADED_S


def describe_unaffected(count: int) -> list[str]:
    """Return the note about the services that a table leaves out because nothing happens to them, if any."""
    return [format_count(count, "unaffected service")] if count else []


def fold_services(topology: Topology, names: Iterable[str], shown: Collection[str], noun: str) -> list[str]:
    """Return `Result._fold_rows` for services: one row for each Service. `noun` counts those that are not `shown`."""
    rows = list(names)
    shared = find_shared_workloads(topology, rows)
    nouns = []
    for name in rows:
        if name in shared:
            nouns.append(SHARED_WORKLOAD)
        else:
            nouns.append("" if name in shown else noun)
    return nouns


def get_simulated_impact(prediction: Prediction) -> dict[str, tuple[float, float]]:
    """Return each service's rank for `most_affected`: downtime, then time degraded."""
    return {name: (service.mean, service.degraded_p50) for name, service in prediction.services.items()}


def describe_omitted(count: int, where: str) -> list[str]:
    """Return the note about workloads that `most_affected` left out, if any."""
    if not count:
        return []
    return [f"{count:,} more workload{'s' * (count > 1)}, none worse than those shown: see {where}"]
