"""How fast a chain replica catches up after an outage, and how long it syncs from an empty disk.

This is the only derivation of these times. Simulation, exact availability, reviews, plans and orders all read it.
The rules are in ``docs/reference/models.md``, and their comparison with published times in ``docs/accuracy.md``.

A parameter is a `Distribution` with a name such as ``ethereum.resync``. It is bundled in ``parameters.csv``, or
measured by the user. Bundled sync times are those of a "usual" node: one on mainnet, in the default mode.
"""

from __future__ import annotations

import math
from collections.abc import Mapping
from dataclasses import dataclass, replace
from functools import cache
from typing import TYPE_CHECKING

from meshlab.base.distribution import Distribution
from meshlab.base.errors import InputError
from meshlab.base.units import humanize_bandwidth, humanize_duration
from meshlab.model.components.workload import Workload
from meshlab.model.data_files import load_chain_parameters
from meshlab.model.inputs import ParameterValues
from meshlab.model.network.internet import get_internet_routes
from meshlab.model.platform.chain_data import get_network
from meshlab.model.profiles import CHAINS
from meshlab.model.profiles.deployment import MAINNET
from meshlab.model.tables.chain_clients import list_clients
from meshlab.model.tables.clients import build_row_selector
from meshlab.model.tables.loading import load_growth_table
from meshlab.model.topology import Topology
from meshlab.model.topology_cache import cache_per_topology

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

UNPACK_BYTES_PER_S = 63e6
"""The limit of the one thread that downloads `initial-data`. 346 MB of gzip took it 5.5 CPU seconds."""


@dataclass(frozen=True)
class SyncTime:
    """The duration of a sync in seconds: the `client`'s time, or the network's minimum if that is longer."""

    client: Distribution
    minimum_s: float = 0.0

    def quantile(self, p: float) -> float:
        return max(self.client.quantile(p), self.minimum_s)

    def sample(self, rng: np.random.Generator, size: int | None = None) -> NDArray[np.float64]:
        import numpy

        return numpy.asarray(numpy.maximum(self.client.sample(rng, size), self.minimum_s))


@dataclass(frozen=True)
class ChainRecovery:
    """The speeds at which one replica recovers.

    Attributes
    ----------
    block_rate, catch_up
        The blocks per second that the chain produces, and that the replica replays.
    health_limit
        The lag, in blocks, at which the replica serves again.
    resync, unattended
        A sync from an empty disk: at best, and if nobody restores a snapshot.
    method
        How the unattended sync gets its data.
    unknown
        What has no known data size, such as ``on the hoodi network``. The times are then those of a usual node.
    """

    block_rate: float
    health_limit: float
    warm_restart: Distribution
    catch_up: Distribution
    resync: SyncTime
    unattended: SyncTime
    method: str
    unknown: str

    @property
    def is_manual(self) -> bool:
        """Whether `resync` holds only if an operator restores a snapshot."""
        return self.resync != self.unattended

    def compute_restart_s(self, stop_s: float = 0.0) -> float:
        """Return the median time from the start of a replica that was stopped for `stop_s` until it serves again.

        It opens its data, and then replays the blocks that it has missed. It may never catch up.
        """
        start_s = self.warm_restart.quantile(0.5)
        lag_blocks = (stop_s + start_s) * self.block_rate - self.health_limit
        if lag_blocks <= 0:
            return start_s
        net_rate = self.catch_up.quantile(0.5) - self.block_rate
        return start_s + lag_blocks / net_rate if net_rate > 0 else math.inf

    def describe_resync(self) -> str:
        """Return the 90 % interval of a sync from an empty disk, such as ``4 h to 24 h``."""
        text = format_time_range(self.resync)
        if self.is_manual:
            text += f" with a manual snapshot restore, or {format_time_range(self.unattended)} without"
        return f"an unknown time {self.unknown} ({text} for a mainnet node)" if self.unknown else text

    def describe_first_sync(self) -> str:
        """Return the 90 % interval and the method of an unattended sync, as the object of "takes"."""
        text = f"{format_time_range(self.unattended)}, {self.method}"
        return f"an unknown time {self.unknown}; a mainnet node takes {text}" if self.unknown else text


@dataclass(frozen=True)
class ArchiveRestore:
    """The start from an archive of `size` bytes: its download, and the replay of the blocks since it was made."""

    size: float
    age_s: float
    download_s: float
    replay_s: float


def format_time_range(time: SyncTime | Distribution) -> str:
    """Return the 90 % interval of a time, such as ``4 h to 24 h``. Syncs vary too much for one figure."""
    return " to ".join(dict.fromkeys(_format_roughly(time.quantile(p)) for p in (0.05, 0.95)))


def _format_roughly(seconds: float) -> str:
    """Format a duration in whole minutes, hours or days."""
    if seconds < 3_600:
        unit_s = 60
    elif seconds < 2 * 86_400:
        unit_s = 3_600
    else:
        unit_s = 86_400
    return humanize_duration(max(round(seconds / unit_s), 1) * unit_s)


def estimate_recovery(
    topology: Topology, workload: Workload, machine: str = "", measured: ParameterValues | None = None
) -> ChainRecovery:
    """Return how a chain's replica on `machine` recovers; by default, the one with the slowest network.

    `measured` values, by default those of the topology's inputs, replace bundled parameters and are not scaled.

    Examples
    --------
    >>> from meshlab.model.spec import reference
    >>> cluster = reference()
    >>> estimate_recovery(cluster, cluster.workload("ethereum")).describe_resync()
    '4 h to 24 h'
    """
    measured = topology.inputs.parameters if measured is None else measured
    # A running replica can be on a machine that the spec has dropped.
    machines = [machine] if machine else [name for name in workload.machines if name in topology]
    bandwidth = min((_get_bandwidth(topology, name) for name in machines), default=math.inf)
    return _derive_recovery(topology, workload, bandwidth, measured)


def estimate_restore(
    topology: Topology, workload: Workload, machine: str, *, size: float | None, age_s: float | None
) -> ArchiveRestore:
    """Return how long the replica on `machine` takes to start from one archive.

    An unknown `size` is that of the replica's data, and an unknown age is the parameter ``ROLE.snapshot-age``.
    """
    if not size:
        size, _, _ = _estimate_size(topology, workload)
    if age_s is None:
        values = {**_load_bundled_parameters(workload.role), **dict(topology.inputs.parameters)}
        age = values.get(f"{workload.role}.snapshot-age")
        age_s = age.mean if age else 0.0
    download_s = size / min(_get_bandwidth(topology, machine) / 8, UNPACK_BYTES_PER_S)
    recovery = estimate_recovery(topology, workload, machine)
    replay_s = _compute_replay_s(age_s + download_s, recovery.block_rate, recovery.catch_up)
    return ArchiveRestore(size, age_s, download_s, replay_s)


def _compute_replay_s(lag_s: float, block_rate: float, catch_up: Distribution) -> float:
    """Return the time to reach the head; 0 for a replica that cannot, because that is reported as a shortage."""
    net_rate = catch_up.mean - block_rate
    return lag_s * block_rate / net_rate if net_rate > 0 else 0.0


def _get_bandwidth(topology: Topology, name: str) -> float:
    """Return the bits per second between a machine and the internet; infinite if nothing states a limit."""
    machine = topology.machine(name)
    rates = (machine.network_rate, get_internet_routes(topology).compute_bandwidth(machine.site))
    return min(filter(None, rates), default=math.inf)


@cache
def _load_bundled_parameters(role: str) -> Mapping[str, Distribution]:
    return {name: parameter.value for name, parameter in load_chain_parameters(role).items()}


def find_slow_sync_parameter(workload: Workload) -> str:
    """Return the parameter for the sync of a client or a mode that must execute every block; empty for any other."""
    names = (f"{workload.role}.{kind}-resync" for kind in (list_clients(workload)[0], workload.mode))
    return next((name for name in names if name in _load_bundled_parameters(workload.role)), "")


@cache_per_topology
def _derive_recovery(
    topology: Topology, workload: Workload, bandwidth: float, parameters: ParameterValues
) -> ChainRecovery:
    measured = dict(parameters)
    role, profile = workload.role, CHAINS[workload.role]
    values = {**_load_bundled_parameters(role), **measured}
    block_rate = 1 / values[f"{role}.block-time"].mean
    catch_up = _find_slowest_rate(role, values, measured, bandwidth)
    size, usual_size, unknown = _estimate_size(topology, workload)
    if snapshot := values.get(f"{role}.snapshot-size"):  # Such a client downloads no history.
        size = usual_size = snapshot.mean
    download_s = 8 * size / bandwidth

    def limit_by_network(name: str, scale: float = 1.0, age_s: float = 0.0) -> SyncTime:
        if name in measured:
            return SyncTime(values[name])
        # The replica then replays the blocks since its data was made.
        replay_s = _compute_replay_s(age_s + download_s, block_rate, catch_up)
        return SyncTime(values[name].scaled(scale), download_s + replay_s)

    age = values.get(f"{role}.snapshot-age")
    scale = size / usual_size if usual_size else 1.0
    resync = limit_by_network(f"{role}.resync", scale, age.mean if age else 0.0)
    if workload.initial_data:
        unattended, method = resync, "from `initial-data`"
    elif name := find_slow_sync_parameter(workload):
        resync = unattended = limit_by_network(name)
        method = "by executing every block (`initial-data` avoids this)"
    elif profile.resync_parameter == f"{role}.resync":
        resync = unattended = limit_by_network(profile.resync_parameter, scale)
        method = profile.resync_method
    else:
        unattended, method = limit_by_network(profile.resync_parameter), profile.resync_method
    if download_s > unattended.client.quantile(0.5) and unattended.minimum_s:
        method += f", limited by a network of {humanize_bandwidth(bandwidth)}"
    health_limit, warm_restart = values[f"{role}.health-limit"].mean, values[f"{role}.warm-restart"]
    return ChainRecovery(
        block_rate, health_limit, warm_restart, catch_up, resync, unattended, method, unknown
    )


def _find_slowest_rate(
    role: str, values: Mapping[str, Distribution], measured: Mapping[str, Distribution], bandwidth: float
) -> Distribution:
    """Return the blocks per second of the slowest of a node's clients and its network."""
    node, consensus = f"{role}.catch-up", f"{role}.consensus-catch-up"
    if node in measured:  # The lag of a node falls at the rate of all its parts together.
        rates = [measured[name] for name in (node, consensus) if name in measured]
    else:
        rates = [values[name] for name in (node, consensus) if name in values]
        if (block := values.get(f"{role}.block-size")) and block.mean:
            rates.append(Distribution.constant(bandwidth / 8 / block.mean, block.source))
    return min(rates, key=lambda rate: rate.mean)


def _estimate_size(topology: Topology, workload: Workload) -> tuple[float, float, str]:
    """Return the bytes of a replica and of a usual mainnet node, and `ChainRecovery.unknown`.

    Sizes are projected to the date of the newest bundled row, so that a simulation does not depend on the clock.
    """
    bundled = load_growth_table()
    try:
        table = load_growth_table(topology)
    except InputError:  # `model.health.shortages` reports it.
        table = bundled
    day = max(row.day for row in bundled.values() if row.day)
    selector = build_row_selector(workload, topology)
    on_mainnet = build_row_selector(replace(workload, chain_network=""), topology)
    usual = build_row_selector(replace(workload, chain_network="", mode=""), topology)
    usual_size = usual.project_size(bundled, day)
    measured_by_part: dict[str, float] = {}
    for item in topology.inputs.measurements:
        if (item.subject, item.resource) == (workload.name, "storage"):
            measured_by_part[item.part] = max(measured_by_part.get(item.part, 0.0), item.trend.level)
    if any(measured_by_part.values()):
        return sum(measured_by_part.values()), usual_size, ""
    has_user_rows = any(row.origin for _, row in selector.select_rows(table, "size"))
    if has_user_rows:
        return selector.project_size(table, day), usual_size, ""
    mode_lacks_rows = len(on_mainnet.select_rows(bundled, "size")) < len(usual.select_rows(bundled, "size"))
    if mode_lacks_rows:
        return usual_size, usual_size, f"in mode {workload.mode}"
    network = get_network(workload)
    unknown = "" if network == MAINNET else f"on the {network} network"
    return on_mainnet.project_size(bundled, day), usual_size, unknown
