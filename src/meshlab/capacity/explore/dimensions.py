"""The design choices (dimensions) that the explorer can vary, and the parsing of the ``--vary`` option."""

from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass
from difflib import get_close_matches

from meshlab.capacity.explore import control_plane, data_centre, voters, workers
from meshlab.model import InputError, MachineGroup, Problem, Topology


@dataclass(frozen=True)
class Dimension:
    """One design choice.

    ``today`` returns a topology's current value, or None if the dimension does not apply. ``change`` applies a
    value. Applying the current value changes nothing, unless the dimension adds detail to the spec; ``note``
    then describes that detail. With `accepts`, any value that passes it is valid, and `values` are examples.
    """

    name: str
    values: tuple[str, ...]
    today: Callable[[Topology], str | None]
    change: Callable[[Topology, str], Topology]
    meaning: str
    """The description shown to the user."""
    note: str = ""
    accepts: Callable[[str], bool] | None = None


def _get_control_plane_count(topology: Topology) -> str | None:
    return str(len(topology.control_plane)) if topology.control_plane else None


def _get_zone_spread(topology: Topology) -> str | None:
    masters = topology.control_plane
    if not masters or not all(m.zone for m in masters):
        return None
    if len({master.site for master in masters}) > 1:
        return "regions"
    return str(len({master.zone for master in masters}))


def _with_zone_spread(topology: Topology, value: str) -> Topology:
    if value == _get_zone_spread(topology):
        return topology
    if value == "regions":
        return control_plane.spread_over_regions(topology)
    return control_plane.spread_over_zones(topology, int(value))


def _get_blockchain_replicas(topology: Topology) -> str | None:
    nodes = data_centre.list_blockchain_workloads(topology)
    return str(max(topology.platform.get_group(w).replicas for w in nodes)) if nodes else None


def _get_switch_layout(topology: Topology) -> str | None:
    """Return ``shared`` for a data centre, unless the spec already defines switch groups."""
    if any(group.technology == "switch" for group in topology.get_components(MachineGroup)):
        return None
    return "shared" if any(not site.is_cloud for site in topology.sites) else None


def _get_disk_type(topology: Topology) -> str | None:
    media = {d.medium for m in topology.control_plane for d in m.disks if d.medium in ("gp3", "io2")}
    return media.pop() if len(media) == 1 else None


def _get_spare_count(topology: Topology) -> str | None:
    """Return the number of idle workers, or None if there are no blockchain nodes."""
    if not data_centre.list_blockchain_workloads(topology):
        return None
    busy_machines = {name for w in topology.workloads for name in w.machines}
    return str(sum(m.name not in busy_machines for m in topology.workers))


def _get_worker_count(topology: Topology) -> str | None:
    return str(len(topology.workers)) if workers.list_schedulable_machines(topology) else None


def _get_worker_size(topology: Topology) -> str | None:
    machines = workers.list_schedulable_machines(topology)
    return "1x" if machines and all(map(workers.has_known_size, machines)) else None


DIMENSIONS = {
    d.name: d
    for d in (
        Dimension(
            "worker-size",
            ("1x", "2x"),
            _get_worker_size,
            workers.with_worker_size,
            "CPU and memory of the workers, as a multiple of the spec's or an instance type",
            accepts=workers.is_valid_size,
        ),
        Dimension(
            "workers",
            ("3", "4", "5"),
            _get_worker_count,
            workers.with_worker_count,
            f"number of workers, at most {workers.MAX_WORKERS:,}",
            accepts=workers.is_valid_count,
        ),
        Dimension(
            "masters",
            ("3", "5"),
            _get_control_plane_count,
            control_plane.with_control_plane_count,
            "number of control-plane nodes",
        ),
        Dimension(
            "zones",
            ("1", "3", "regions"),
            _get_zone_spread,
            _with_zone_spread,
            "control-plane zones or regions",
        ),
        Dimension(
            "voters",
            (voters.ALL_PLACEMENTS,),
            voters.get_placement,
            voters.with_placement,
            "site of each control-plane node, joined by +",
            accepts=bool,  # `parse_placements` checks them against the sites
        ),
        Dimension(
            "disk", ("gp3", "io2"), _get_disk_type, control_plane.with_system_disk, "control-plane disk type"
        ),
        Dimension(
            "vault",
            ("masters", "workers"),
            data_centre.get_vault_placement,
            data_centre.with_vault_on,
            "where Vault's pods run",
        ),
        Dimension(
            "chain-replicas",
            ("1", "2"),
            _get_blockchain_replicas,
            data_centre.with_blockchain_replicas,
            "replicas of each chain node, one per machine",
            accepts=data_centre.is_valid_replica_count,
        ),
        Dimension(
            "worker-memory",
            ("1x", "1.5x", "2x"),
            lambda topology: "1x" if data_centre.list_blockchain_workloads(topology) else None,
            data_centre.with_worker_memory,
            "memory of the workers that run chain nodes, as a multiple of the spec's",
        ),
        Dimension(
            "spare-workers",
            ("0", "1", "2"),
            _get_spare_count,
            data_centre.with_spare_workers,
            "idle workers that can take over a chain node",
        ),
        Dimension(
            "uplink",
            ("1Gbps", "10Gbps"),
            data_centre.get_uplink_bandwidth,
            data_centre.with_uplink_bandwidth,
            "bandwidth of the data centre's uplink",
        ),
        Dimension(
            "tor",
            ("shared", "own"),
            _get_switch_layout,
            data_centre.with_switches,
            "top-of-rack switches: one shared, or one per worker",
            note="the spec models the top-of-rack switch as a free link whose failure only partitions the "
            "machines; here it is a device with a price, whose failure takes its machines down",
        ),
    )
}
"""In order of application: changes to machines come before changes that depend on all machines."""


_DEFAULT_VALUE_COUNTS = {"spare-workers": 2, "uplink": 0, "worker-memory": 0, "voters": 0, "tor": 0}
"""How many of a dimension's values are tried by default. With 0, it is only suggested in rejection messages."""
_VOTERS_HINT = "it needs two or more sites, and an etcd voter on each control-plane node"


def select_dimensions(topology: Topology, varied: Iterable[str] = ()) -> dict[str, tuple[str, ...]]:
    """Parse ``NAME=VALUE,VALUE`` arguments into the values to try. With no arguments, return the default set.

    Raises
    ------
    InputError
        A dimension or value is unknown, or a dimension does not apply to the topology.
    """
    values_by_dimension: dict[str, tuple[str, ...]] = {}
    problems: list[Problem] = []
    for argument in varied:
        name, requested_values = _parse_vary_argument(argument, problems)
        if name:
            values_by_dimension[name] = tuple(
                dict.fromkeys((*values_by_dimension.get(name, ()), *requested_values))
            )
    for name in values_by_dimension:
        if DIMENSIONS[name].today(topology) is None:
            hint = _VOTERS_HINT if name == "voters" else "omit this dimension from --vary"
            problems.append(
                Problem(f"--vary {name}", 0, 0, f"this dimension does not apply to {topology.name}", hint)
            )
    if problems:
        raise InputError(problems)
    if "voters" in values_by_dimension:
        if values_by_dimension.keys() & {"masters", "zones"}:
            hint = "a placement already gives the number of voters, and spreads them over zones"
            raise InputError.single("--vary voters", "cannot be combined with masters or zones", hint)
        values_by_dimension["voters"] = tuple(
            voters.parse_placements(topology, values_by_dimension["voters"])
        )
    if values_by_dimension:
        return {name: values_by_dimension[name] for name in DIMENSIONS if name in values_by_dimension}
    return {
        name: values
        for name, values in list_default_values(topology).items()
        if supports_values(DIMENSIONS[name], values, topology)
    }


def list_default_values(topology: Topology) -> dict[str, tuple[str, ...]]:
    """Return the default dimensions that the topology has, without trying their values."""
    values = {}
    for name, dimension in DIMENSIONS.items():
        count = _DEFAULT_VALUE_COUNTS.get(name)  # None for all values
        if count != 0 and _has_dimension(topology, dimension):
            values[name] = _list_values(dimension, topology)[:count]
    return values


def list_applicable_dimensions(topology: Topology) -> dict[str, tuple[str, ...]]:
    """Return every dimension that can be varied in this topology, with all its values."""
    return {
        name: _list_values(dimension, topology)
        for name, dimension in DIMENSIONS.items()
        if _has_dimension(topology, dimension)
        and supports_values(dimension, _list_values(dimension, topology), topology)
    }


def _list_values(dimension: Dimension, topology: Topology) -> tuple[str, ...]:
    if dimension.name == "voters":
        return voters.list_placements(topology)
    count = len(topology.workers)
    return (str(count), str(count + 1)) if dimension.name == "workers" else dimension.values


def _parse_vary_argument(argument: str, problems: list[Problem]) -> tuple[str, tuple[str, ...]]:
    """Return the dimension (empty if it is unusable) and its valid values. Errors are appended to `problems`."""

    def report(message: str, hint: str) -> None:
        problems.append(Problem(f"--vary {argument}", 0, 0, message, hint))

    name, separator, values = argument.partition("=")
    if name not in DIMENSIONS:
        report(f"unknown dimension {name!r}", suggest_choice(name, DIMENSIONS))
        return "", ()
    dimension = DIMENSIONS[name]
    example = f"{name}={','.join(dimension.values)}"
    requested_values = tuple(value.strip() for value in values.split(",") if value.strip())
    if not separator or not requested_values:
        report("no values given", f"use {example}")
        return "", ()
    valid_values = []
    for value in requested_values:
        if dimension.accepts and not dimension.accepts(value):
            report(f"invalid {name} value {value!r}", f"give the {dimension.meaning}: {example}")
        elif not dimension.accepts and value not in dimension.values:
            report(f"unknown {name} value {value!r}", suggest_choice(value, dimension.values))
        else:
            valid_values.append(value)
    return name, tuple(valid_values)


def suggest_choice(word: str, choices: Collection[str]) -> str:
    """Return the hint for an unknown word: the nearest of the choices, or else all of them."""
    suggestions = get_close_matches(word, choices, n=1)
    return f"did you mean {suggestions[0]!r}?" if suggestions else f"choose from {', '.join(choices)}"


def _has_dimension(topology: Topology, dimension: Dimension) -> bool:
    if dimension.name in ("worker-size", "workers") and not topology.applications:
        return False  # there is nothing to schedule
    return dimension.today(topology) is not None


def supports_values(dimension: Dimension, values: Iterable[str], topology: Topology) -> bool:
    """Return whether each of these values can be applied to the topology."""
    try:
        for value in values:
            dimension.change(topology, value)
    except InputError:
        return False
    return True
