"""Resource requirements of workloads: the larger of the spec's request and the client's minimum."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import date

from meshlab.model import Machine, Topology, Workload
from meshlab.model.scheduling.nodes import reserved, system_pods
from meshlab.planning.clients import Kind, kind_of
from meshlab.planning.reference_date import today
from meshlab.planning.tables import SCALE, Row, growth, needs

ETCD = Kind("etcd")


@dataclass(frozen=True)
class Need:
    """One workload's requirement for one resource, in cores, bytes, IOPS or a data rate.

    ``asked`` is the request in the spec, ``least`` the minimum and ``advised`` the recommended amount. Each is
    0 if unspecified.
    """

    name: str
    asked: float
    least: float
    advised: float
    sources: tuple[str, ...] = ()

    @property
    def takes(self) -> float:
        return max(self.asked, self.least)

    @property
    def known(self) -> bool:
        return self.takes > 0


class Needs:
    """Computes the resource requirements of a topology, reading the tables and identifying clients only once.

    Data sizes are projected to `day` (default: today).
    """

    def __init__(self, topology: Topology, day: date | None = None) -> None:
        self.day = day or today()
        self._table = needs(topology)
        self._growth = growth(topology)
        self._kinds = {w.name: kind_of(w, topology) for w in topology.all_workloads}
        self._system_pods = system_pods(topology)
        self._measured = {
            m.subject: m for m in topology.inputs.measurements if (m.resource, m.part) == ("storage", "data")
        }
        self._rows: dict[tuple[Kind, str], list[Row]] = {}

    def of(self, pods: Workload, resource: str, count: int = 1) -> Need:
        """Return the requirement of `count` pods for a resource such as ``cores`` or ``iops``."""
        per_pod = self._need(pods.name, float(getattr(pods, resource, 0.0)), self._kinds[pods.name], resource)
        return Need(
            per_pod.name,
            per_pod.asked * count,
            per_pod.least * count,
            per_pod.advised * count,
            per_pod.sources,
        )

    def assumed_mode(self, pods: Workload) -> str:
        """Return the mode that a blockchain node is sized for if the spec gives none, or an empty string."""
        return next((program.mode for program in self._kinds[pods.name].programs if program.assumed), "")

    def storage(self, pods: Workload) -> Need:
        """Return one pod's data volume: its claim, its measured or projected data size, and the size advised."""
        disk = self.of(pods, "disk")
        if measured := self._measured.get(pods.name):
            return Need(pods.name, pods.storage, measured.trend.level, disk.advised, (measured.source,))
        selector = self._kinds[pods.name]
        rates = {key.workload: row for key, row in selector.rows(self._growth, "growth")}
        size = 0.0
        sources = []
        for key, row in selector.rows(self._growth, "size"):
            level = row.mid * SCALE[row.unit]
            rate = rates.get(key.workload)
            daily = rate.mid * SCALE[rate.unit] * (level if rate.unit == "/y" else 1.0) if rate else 0.0
            size += level + daily * ((self.day - row.day).days if row.day else 0)
            sources.append(row.source)
        return Need(pods.name, pods.storage, size, disk.advised, tuple(sources))

    def etcd(self, resource: str) -> Need:
        """Return the disk performance that an etcd member needs."""
        return self._need("etcd", 0.0, ETCD, resource)

    def system(self, machine: Machine, resource: str) -> Need:
        """Return Talos' share of ``cores``, ``memory`` or ``disk``: its reservations and system pods.

        The vendor's minimum for CPU and memory applies to the machine as a whole; see `get_talos_minimum`.
        """
        vendor = self._need("Talos", 0.0, Kind(f"talos/{machine.role}"), resource)
        if resource not in ("cores", "memory"):
            return vendor
        overhead = reserved(machine, resource) + self._system_pods[machine.name][resource]
        return Need("Talos", 0.0, overhead, 0.0, vendor.sources)

    def advised(self, machine: Machine, resource: str) -> float:
        """Return the size that Talos recommends for a machine of this role."""
        return self._need("Talos", 0.0, Kind(f"talos/{machine.role}"), resource).advised

    def least(self, machine: Machine, resource: str) -> float:
        """Return the minimum size that Talos requires for a machine of this role."""
        return self._need("Talos", 0.0, Kind(f"talos/{machine.role}"), resource).least

    def _need(self, name: str, asked: float, kind: Kind, resource: str) -> Need:
        if (kind, resource) not in self._rows:
            self._rows[kind, resource] = [row for _, row in kind.rows(self._table, resource)]
        rows = self._rows[kind, resource]
        minimum = sum(row.low * SCALE[row.unit] for row in rows)
        recommended = sum(max(row.low, row.high) * SCALE[row.unit] for row in rows)
        return Need(name, asked, minimum, recommended, tuple(row.source for row in rows))
