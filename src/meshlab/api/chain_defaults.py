"""The image and the sizes that are assumed for a chain that is added without them."""

from __future__ import annotations

import math
from collections.abc import Iterator
from dataclasses import replace
from datetime import timedelta
from typing import Any

from meshlab.api.site_edits import set_gap
from meshlab.capacity.forecast.requirements import RequirementCalculator
from meshlab.model import Topology, Workload
from meshlab.model.image_names import OPEN_TAG
from meshlab.model.reference_date import today
from meshlab.model.scheduling.placement import place
from meshlab.model.spec import reference
from meshlab.model.tables.fork_readiness import assess_workloads

_GIB = 2**30
_STORAGE_HORIZON = timedelta(days=365)
_STORAGE_FILL = 0.8


def complete_chain(topology: Topology, entry: dict[str, Any]) -> None:
    """Fill in what the spec entry of one of the topology's chains omits, and record it in the entry's gaps."""
    for key, value, reason in _iter_defaults(topology, topology.workload(entry["name"])):
        if key not in entry:
            set_gap(entry, key, f"not specified; {reason}")
            if value:
                entry[key] = value


def _iter_defaults(topology: Topology, chain: Workload) -> Iterator[tuple[str, object, str]]:
    """Yield each spec key with its value, which is None if the tables have none, and the reason."""
    image = next((other.image for other in reference().workloads if other.role == chain.role), "")
    if not image or image.partition("/")[0].endswith(".internal"):  # a placeholder
        yield "image", None, "none is published, so build one before a bring-up"
    else:
        yield "image", image, "the latest known release is assumed"
        chain = replace(chain, image=chain.image or image)
    for workload, readiness in assess_workloads(topology):
        if workload.name == chain.name and readiness.key == "consensus-image" and readiness.missed:
            repository = readiness.image.rpartition(":")[0]
            yield (
                readiness.key,
                f"{repository}:{OPEN_TAG}",
                "the default lacks a fork, so the release is open",
            )

    # The bundled requirements describe only the main network.
    on_mainnet = replace(chain, chain_network="")
    calculator = RequirementCalculator(topology.with_component(on_mainnet))
    cores = _fit(topology, chain, "cores", calculator.for_workload(on_mainnet, "cores").least, 1)
    memory_gib = _fit(topology, chain, "memory", calculator.for_workload(on_mainnet, "memory").advised, _GIB)
    yield "cores", cores, "mainnet's minimum is assumed, up to what its machines have free"
    reason = "mainnet's recommendation is assumed, up to what its machines have free"
    yield "memory", f"{memory_gib}GiB" if memory_gib else None, reason

    calculator = RequirementCalculator(topology.with_component(chain), day=today() + _STORAGE_HORIZON)
    storage = calculator.for_storage(chain)
    if size := max(storage.least / _STORAGE_FILL, storage.advised):
        yield "storage", f"{math.ceil(size / _GIB)}GiB", "room for a year of growth is assumed"
    else:
        yield "storage", None, "this network's size is unknown, so set it before a bring-up"


def _fit(topology: Topology, chain: Workload, resource: str, wanted: float, unit: int) -> int:
    """Return an amount in whole units, reduced to what each of the chain's machines has free, if it has any."""
    placement = place(topology)
    free = min(
        (placement.allocatable(name)[resource] - placement.requested(name)[resource])
        / max(chain.bound.count(name), 1)
        for name in chain.machines
    )
    count = math.ceil(wanted / unit)
    return int(min(count, free / unit)) if free >= unit else count
