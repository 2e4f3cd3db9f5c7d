"""The priced instance types that can stand in for a machine: same provider, same CPU architecture."""

import re

import numpy as np

from meshlab.capacity.cost.line import make_instance_line
from meshlab.capacity.cost.price_sampling import PriceSampler
from meshlab.model import Machine, Topology
from meshlab.model.hardware.billing import get_price_region
from meshlab.model.hardware.instances import InstanceType, instance_type, instance_types

_ARM_PATTERNS = {
    "aws": r"a1\..*|[a-z]+\d+g[a-z]*\..*",
    "azure": r"standard_[a-z]+[\d-]+[a-z]*p[a-z]*_.*",
    "gcp": r"(t2a|c4a|n4a|a4x)-.*",
    "hetzner": r"cax\d+",
}
_BURSTABLE_PATTERN = re.compile(r"t\d[a-z]?\..*|standard_b\d.*|(e2|f1|g1)-(micro|small|medium)")
_SERIES_PATTERN = re.compile(r"[^.]+\.|.+-|[a-z]+")


def get_series(name: str) -> str:
    """Return the part of an instance type's name that its sizes share: ``m6i.``, ``n2-standard-``, ``cx``."""
    return match[0] if (match := _SERIES_PATTERN.match(name)) else name


def is_arm(instance: InstanceType) -> bool:
    """Return whether an instance type has an ARM processor.

    Examples
    --------
    >>> [is_arm(instance_type(name)) for name in ("m7g.large", "g5.xlarge", "cax21")]
    [True, False, True]
    """
    pattern = _ARM_PATTERNS.get(instance.provider)
    return bool(pattern and re.fullmatch(pattern, instance.name.lower()))


def is_burstable(name: str) -> bool:
    """Return whether an instance type sustains only a part of its vCPUs."""
    return bool(_BURSTABLE_PATTERN.fullmatch(name.lower()))


def list_priced_types(machine: Machine, topology: Topology, sampler: PriceSampler) -> list[InstanceType]:
    """Return the types with a bundled or user price that could run a machine's pods, smallest first.

    A machine with devices or instance storage keeps its series, because the catalogue lists neither. To keep
    the search small, a type with a derived price must be of the same series, and half to twice the size.
    """
    current = instance_type(machine.instance_type)
    if current is None or machine.host:
        return []
    # Some providers have no catalogue, because their type names state the size.
    candidates = {*instance_types(current.provider), *filter(None, map(instance_type, sampler.list_items()))}
    has_devices = any(
        amount and not name.startswith(("hugepages", "attachable-volumes"))
        for name, amount in machine.extended_resources
    )
    has_instance_store = any(disk.medium == "nvme" and not disk.system for disk in machine.disks)
    region = get_price_region(machine, topology)
    choices = []
    for candidate in candidates:
        if candidate.provider != current.provider or not sampler.has_price(candidate.name, region):
            continue
        if sampler.is_derived_price(candidate.name, region) and not _is_neighbour(candidate, current):
            continue
        if (has_devices or has_instance_store) and get_series(candidate.name) != get_series(current.name):
            continue
        if is_arm(candidate) == is_arm(current):
            choices.append(candidate)
    return sorted(choices, key=lambda choice: (choice.cores, choice.memory, choice.name))


def _is_neighbour(candidate: InstanceType, current: InstanceType) -> bool:
    return (
        get_series(candidate.name) == get_series(current.name)
        and 0.5 <= candidate.memory / current.memory <= 2
    )


def estimate_instance_price(machine: Machine, topology: Topology, sampler: PriceSampler) -> float | None:
    """Return the median USD per month of a machine without its disks and addresses; None if it has no price."""
    region = get_price_region(machine, topology)
    if machine.monthly_cost is not None:
        return machine.monthly_cost
    line = make_instance_line("", [machine], region, sampler)
    return None if machine.host or line.missing else float(np.median(line.monthly))
