"""Find the chains for which no forecast can say how long their storage lasts."""

from collections.abc import Collection

from meshlab.base.messages.sanitize import join_truncated
from meshlab.model import Topology, Workload
from meshlab.model.components import is_specified
from meshlab.model.hardware.disks import find_volume_disk
from meshlab.model.imported_chains import list_chains
from meshlab.model.tables.clients import RowSelector, build_row_selector
from meshlab.model.tables.loading import load_growth_table

_ADVICE = {
    "data size": "add `size` and `growth` rows to the growth table, or supply `usage`",
    "data growth": "add a `growth` row to the growth table, or supply more `usage`",
    "disk size": "set the machines' `disks`",
}


def find_unknown_storage(design: Topology) -> dict[str, str]:
    """Return what each such chain lacks: its ``data size``, its ``data growth`` or a ``disk size``."""
    missing = {chain.name: _find_missing_input(design, chain) for chain in list_chains(design)}
    return {name: quantity for name, quantity in missing.items() if quantity}


def describe_unknown_storage(design: Topology, workloads: Collection[str] | None = None) -> str:
    """Say what some workloads lack, by default all, and how to supply it; empty if they lack nothing."""
    chains: dict[str, list[str]] = {}
    for name, quantity in find_unknown_storage(design).items():
        if workloads is None or name in workloads:
            chains.setdefault(quantity, []).append(name)
    return ". ".join(
        f"The {quantity} of {join_truncated(names, 4)} is unknown, so storage may run out at any time: "
        + _ADVICE[quantity]
        for quantity, names in chains.items()
    )


def _find_missing_input(design: Topology, chain: Workload) -> str:
    machines = [design.machine(name) for name in chain.machines if name and chain.volume == "local"]
    disks = {machine.name: find_volume_disk(design, machine, chain) for machine in machines}
    known = _list_known(design, chain.name, build_row_selector(chain, design))
    known_by_disk = [
        _list_known(
            design,
            name,
            RowSelector(name, user_rows_only=True),
            skip_system_disk=bool(disk and not disk.system),
        )
        for name, disk in disks.items()
    ]
    if known_by_disk:  # What is known of the disk of every replica is known of the chain.
        known |= set.intersection(*known_by_disk)
    for quantity in ("size", "growth"):
        if quantity not in known:
            return f"data {quantity}"
    has_disk_sizes = all(
        disk and disk.size and is_specified(design.machine(name), "disks") for name, disk in disks.items()
    )
    return "" if has_disk_sizes or "limit" in known else "disk size"


def _list_known(
    design: Topology, subject: str, selector: RowSelector, skip_system_disk: bool = False
) -> set[str]:
    """Return which of ``size``, ``growth`` and ``limit`` the tables and measurements give for a chain or a machine."""
    table = load_growth_table(design)
    known = {quantity for quantity in ("size", "growth") if selector.select_rows(table, quantity)}
    for measurement in design.inputs.measurements:
        if (measurement.subject, measurement.resource) != (subject, "storage"):
            continue
        if skip_system_disk and measurement.part in ("/", "/var"):
            continue
        known.add("size")
        if measurement.trend.fitted:
            known.add("growth")
        if measurement.limit:
            known.add("limit")
    return known
