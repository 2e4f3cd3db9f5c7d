"""The current state of each component of a bound cluster."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from meshlab.api.live.groups import group_state
from meshlab.api.live.inventory import Inventory, ready_condition
from meshlab.api.live.readings import UNKNOWN, Reading, joined, machine_state
from meshlab.api.live.survey import APP_LABEL, Survey
from meshlab.api.result import Table, frame_of, listed, plotted, shorten
from meshlab.model.components import Service, Workload
from meshlab.model.extras import require
from meshlab.model.states import State
from meshlab.model.topology import UnknownComponent

if TYPE_CHECKING:
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure

CLOCK_SKEW_S = 60.0
"""How far this computer's clock may be ahead before a renewed Lease looks expired."""


class Status(Table):
    """Live states. The frame has the index ``component`` and the columns ``state``, ``source`` and ``detail``.

    ``status["etcd"].state`` selects one row. A component that could not be read is ``unknown``; `notes` has the reason.
    """

    def __init__(self, title: str, readings: Mapping[str, Reading], notes: Iterable[str]) -> None:
        columns = dict.fromkeys(("component", *Reading._fields), str)
        super().__init__(title, frame_of(((name, *one) for name, one in readings.items()), columns), notes)
        self._readings = dict(readings)

    def __getitem__(self, name: str) -> Reading:
        if name not in self._readings:
            raise UnknownComponent(name, self._readings)
        return self._readings[name]

    def __iter__(self) -> Iterator[str]:
        return iter(self._readings)

    def plot(self, ax: Axes | None = None) -> Figure | Axes:
        """Draw one row per component with its state and detail, on `ax` or on a new figure."""
        require("matplotlib")
        from matplotlib.figure import Figure

        from meshlab.views import style

        figure = Figure(figsize=(10.0, 0.6 + 0.3 * len(self._readings)), layout="constrained")
        axes = figure.add_subplot() if ax is None else ax
        for row, one in enumerate(self._readings.values()):
            look = style.look(None if one.state == UNKNOWN else State(one.state))
            axes.barh(row, 1, color=look.colour, edgecolor=style.FAINT)
            axes.text(0.5, row, one.state, color=look.text, ha="center", va="center", size=9)
            detail = shorten(one.detail, 105)
            axes.text(
                1.1, row, detail, color=style.MUTED, va="center", size=9, clip_on=True, parse_math=False
            )
        axes.set_yticks(range(len(self._readings)), list(self._readings))
        axes.set(xlim=(-0.02, 8), ylim=(len(self._readings) - 0.5, -0.5), xticks=[], frame_on=False)
        axes.tick_params(length=0)
        axes.set_title(self.title, loc="left")
        return plotted(figure, ax, self.title)


class Assessment:
    """The state of every component that can be observed. Sites, zones and links cannot."""

    def __init__(self, survey: Survey) -> None:
        topology = survey.topology
        self._survey = survey
        self.inventory = Inventory(survey)
        self.machines = {m.name: machine_state(self.inventory, m) for m in topology.machines}
        self.groups = {g.name: group_state(self.inventory, g, self.machines) for g in topology.raft_groups}
        self.readings = {
            **self.machines,
            **{name: group.reading for name, group in self.groups.items()},
            **{service.name: self._service(service) for service in topology.services},
            **{workload.name: self._workload(workload) for workload in topology.workloads},
        }

    def _service(self, service: Service) -> Reading:
        if service.role == "api":
            return self._api(service)
        if service.role == "controller":
            return self._controller(service)
        if service.role == "mesh":
            return self._mesh()
        if self._survey.get("omni", "machines") is None:
            return Reading(UNKNOWN, "omni", self._survey.why("omni", "machines"))
        return Reading("up", "omni", "the Omni API responds")

    def _api(self, service: Service) -> Reading:
        failing = self._survey.get("kubernetes", "readyz")
        if failing:
            return Reading("down", "kubernetes", f"/readyz fails: {listed(failing)}")
        if failing is None and self._survey.get("kubernetes", "nodes") is None:
            return Reading(UNKNOWN, "kubernetes", self._survey.why("kubernetes", "readyz"))
        lost = [
            f"{name} {one.state}"
            for name, one in self.machines.items()
            if name in service.members and one.failed
        ]
        return Reading("degraded" if lost else "up", "kubernetes", joined(["the API responds", *lost]))

    def _controller(self, service: Service) -> Reading:
        key = "kubernetes", "leases", service.name
        lease = (self._survey.get(*key) or {}).get("spec", {})
        if not lease.get("renewTime"):
            return Reading(UNKNOWN, "kubernetes", self._survey.why(*key) or "no leader election Lease found")
        age_s = (datetime.now(UTC) - datetime.fromisoformat(lease["renewTime"])).total_seconds()
        holder = lease.get("holderIdentity", "").partition("_")[0]
        if not holder or age_s > lease.get("leaseDurationSeconds", 0) + CLOCK_SKEW_S:
            return Reading("no-leader", "kubernetes", f"Lease last renewed {age_s:.0f} s ago")
        return Reading("up", "kubernetes", f"leader {self.inventory.machine_at(holder) or holder}")

    def _mesh(self) -> Reading:
        survey = self._survey
        peers = [
            state for name in self.machines for state in survey.get("talos", "KubeSpan peers", name) or ()
        ]
        if not set(peers) - {UNKNOWN}:
            errors = (
                survey.why("talos", w, m) for m in self.machines for w in ("machine status", "KubeSpan peers")
            )
            return Reading(UNKNOWN, "talos", next(filter(None, errors), "no machine reports KubeSpan peers"))
        up = peers.count("up")
        state = "up" if up == len(peers) else "degraded" if up else "down"
        return Reading(state, "talos", f"{up} of {len(peers)} KubeSpan peer connections up")

    def ready_hosts(self, workload: Workload) -> list[str]:
        """Return the machine of each Ready pod. A pod stays Ready for a while after its machine has failed."""
        pods = [pod for pod in self.inventory.pods(workload) if ready_condition(pod).get("status") == "True"]
        return [
            host for host in map(self.inventory.host_of, pods) if not (host and self.machines[host].failed)
        ]

    def _workload(self, workload: Workload) -> Reading:
        if not self.inventory.pods(workload):
            why = (
                self._survey.why("kubernetes", "pods") or f"no pod has the label {APP_LABEL}={workload.role}"
            )
            return Reading(UNKNOWN, "kubernetes", why)
        ready = len(self.ready_hosts(workload))
        state = "up" if ready >= workload.replicas else "degraded" if ready else "down"
        return Reading(state, "kubernetes", f"{ready} of {workload.replicas} pods Ready")


def status(survey: Survey) -> Status:
    """Return the state of every machine, Raft group, service and workload."""
    readings = Assessment(survey).readings
    counts = Counter(one.state for one in readings.values())
    summary = ", ".join(f"{count} {state}" for state, count in counts.most_common())
    return Status(f"{survey.topology.name}: {summary}", readings, survey.notes)
