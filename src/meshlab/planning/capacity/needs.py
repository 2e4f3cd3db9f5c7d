"""What a workload takes of a machine: what the spec asks for, and what its client needs, whichever is more."""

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
    """How much one workload takes of one resource: in cores, bytes, operations or bytes a second.

    ``asked`` is the spec's wish, ``least`` what it needs to work, ``advised`` what it should have; 0 where nothing is
    said. ``known`` is whether anything is.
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
    """What everything in a design takes on one day: the tables are read once, and each workload's client.

    Parameters
    ----------
    day
        The day of the answer, to which sizes have grown since they were read; today where none is given.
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
        """Return what `count` pods take of a quantity in the requirements table, such as ``cores`` or ``iops``."""
        one = self._need(pods.name, float(getattr(pods, resource, 0.0)), self._kinds[pods.name], resource)
        return Need(one.name, one.asked * count, one.least * count, one.advised * count, one.sources)

    def assumed_mode(self, pods: Workload) -> str:
        """Return the mode that a blockchain node is sized for if the spec gives none, or an empty string."""
        return next((program.mode for program in self._kinds[pods.name].programs if program.assumed), "")

    def storage(self, pods: Workload) -> Need:
        """Return one pod's data volume: its claim, its measured or projected data size, and the size advised."""
        disk = self.of(pods, "disk")
        if measured := self._measured.get(pods.name):
            return Need(pods.name, pods.storage, measured.trend.level, disk.advised, (measured.source,))
        kind = self._kinds[pods.name]
        rates = {key.workload: row for key, row in kind.rows(self._growth, "growth")}
        size = 0.0
        sources = []
        for key, row in kind.rows(self._growth, "size"):
            level = row.mid * SCALE[row.unit]
            rate = rates.get(key.workload)
            daily = rate.mid * SCALE[rate.unit] * (level if rate.unit == "/y" else 1.0) if rate else 0.0
            size += level + daily * ((self.day - row.day).days if row.day else 0)
            sources.append(row.source)
        return Need(pods.name, pods.storage, size, disk.advised, tuple(sources))

    def etcd(self, resource: str) -> Need:
        """Gives what a member of etcd needs of its disk."""
        return self._need("etcd", 0.0, ETCD, resource)

    def system(self, machine: Machine, resource: str) -> Need:
        """Return what Talos takes of ``cores``, ``memory`` or ``disk``: its reservations and system pods.

        The vendor's minimum for CPU and memory applies to the machine as a whole; see `least`.
        """
        vendor = self._need("Talos", 0.0, Kind(f"talos/{machine.role}"), resource)
        if resource not in ("cores", "memory"):
            return vendor
        taken = reserved(machine, resource) + self._system_pods[machine.name][resource]
        return Need("Talos", 0.0, taken, 0.0, vendor.sources)

    def advised(self, machine: Machine, resource: str) -> float:
        """Return the size that Talos recommends for a machine of this role."""
        return self._need("Talos", 0.0, Kind(f"talos/{machine.role}"), resource).advised

    def least(self, machine: Machine, resource: str) -> float:
        """Gives the vendor's minimum for a machine of this role."""
        return self._need("Talos", 0.0, Kind(f"talos/{machine.role}"), resource).least

    def _need(self, name: str, asked: float, kind: Kind, resource: str) -> Need:
        if (kind, resource) not in self._rows:
            self._rows[kind, resource] = [row for _, row in kind.rows(self._table, resource)]
        rows = self._rows[kind, resource]
        least = sum(row.low * SCALE[row.unit] for row in rows)
        advised = sum(max(row.low, row.high) * SCALE[row.unit] for row in rows)
        return Need(name, asked, least, advised, tuple(row.source for row in rows))
