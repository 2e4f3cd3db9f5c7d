"""The steady state of a cluster after a failure (`Cluster.fail`)."""

from __future__ import annotations

import math
from bisect import bisect_left
from collections.abc import Sequence
from functools import cached_property
from itertools import chain
from typing import TYPE_CHECKING, Any

from meshlab.api import arguments
from meshlab.api.arguments import Names
from meshlab.api.result import (
    Columns,
    Result,
    as_warnings,
    build_frame,
    build_text_frame,
    finish_plot,
    tabulate_items,
)
from meshlab.model import InputError, State, Topology
from meshlab.model.chains.load import describe_unknown_loads
from meshlab.model.dependencies.edges import list_dependency_notes
from meshlab.model.failover import failover_assumptions, pool_by_service
from meshlab.model.health.serving import NO_SERVICES
from meshlab.model.network.internet import list_uplink_assumptions
from meshlab.model.omissions import list_omissions
from meshlab.model.providers import list_restart_notes
from meshlab.model.resolved_design import resolve
from meshlab.model.site_providers import list_site_providers
from meshlab.model.tables.chain_clients import list_running_clients
from meshlab.simulate.paths.hops import replace_infinities
from meshlab.simulate.scenario.kinds.table import KINDS
from meshlab.simulate.verdict.losses import Level, list_proxies
from meshlab.simulate.verdict.outcome import settle_outcome
from meshlab.simulate.verdict.row import Status
from meshlab.simulate.verdict.table import get_loss_table
from meshlab.views.failure_headline import FailureHeadline, build_headline
from meshlab.views.shortlist import fold_services, most_affected, put_chains_first

if TYPE_CHECKING:
    import pandas as pd
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure

    from meshlab.api.live.binding import InitialClusterState
    from meshlab.simulate.verdict.row import LossRow
    from meshlab.views.panels.failures import FailurePanel


def resolve_failure_targets(topology: Topology, *components: Names) -> tuple[str, ...]:
    """Return the components' names, refusing those whose failure the model would silently ignore.

    A name can also be that of a chain's client or proxy, of a site's provider, or of an implied KMS or registry.
    """
    others = [
        *list_running_clients(topology),
        *list_proxies(topology),
        *list_site_providers(topology),
        *(provider.name for provider in topology.providers),
    ]
    names = arguments.resolve_names(topology, *components, others=others)
    for name in names:
        if name in topology and KINDS["fail"].check_target(topology[name], topology):
            message = f"the failure of {name!r} ({topology[name].kind}) is not modelled"
            raise InputError.single("fail", message, "name the machines or links it depends on instead")
    return names


def _find_stopped_members(topology: Topology, members: Sequence[tuple[str, str]]) -> dict[str, list[str]]:
    """Map each service to the running machines on which its process, or one it depends on, is stopped or sealed."""
    machines_by_service: dict[str, list[str]] = {}
    for component, machine in members:
        owner = getattr(topology[component], "group", "") or component
        for name in (owner, *(service.name for service in topology.services if owner in service.needs)):
            if name in topology.service_names:
                machines_by_service.setdefault(name, []).append(machine)
    return machines_by_service


class SteadyState(Result):
    """The state of each service once the cluster has settled. Returned by `Cluster.fail`.

    Attributes
    ----------
    states
        The `State` of each service. A chain is degraded if at least 1 % of its requests fail, and down from 95 %.
    down
        The failed components, including those observed to be down in the live cluster. A failed client
        is listed as the workloads that run it.
    stopped
        For each service, the machines on which it is stopped or sealed.
    coverage
        The part of the cluster that was imported.
    worker_outage
        Why no worker can take pods: all are down, or cut off from the control plane. Empty if one can.
    lost_access
        What operators can no longer do, by service, if Omni is down.
    unknown
        The services whose state could depend on a part that was not imported. Their entries in `states` hold only
        for the imported part.
    """

    def __init__(
        self, topology: Topology, down: Sequence[str], observed: InitialClusterState | None = None
    ) -> None:
        self._observed = observed
        self.stopped = _find_stopped_members(topology, observed.members_down if observed else ())
        failed = (*down, *(observed.down if observed else ()))
        self._outcome = outcome = settle_outcome(resolve(topology), failed, self.stopped)
        self._topology = outcome.topology
        self.down = outcome.down
        self.states = {name: outcome.states[name] for name in outcome.topology.service_names}
        self.coverage = outcome.design.coverage
        self.worker_outage = outcome.worker_outage
        self.lost_access = outcome.lost_access
        self.unknown = outcome.unknown

    @property
    def uncertain(self) -> tuple[str, ...]:
        """The services whose outage rests only on inferred dependencies, which they may be able to do without."""
        return self._outcome.uncertain

    @property
    def requests(self) -> dict[str, LossRow]:
        """For each chain, the `failed_fraction` of its requests at its peak rate, and their main `cause`."""
        return dict(self._outcome.rows)

    @cached_property
    def _headline(self) -> FailureHeadline:
        return build_headline(self._outcome)

    def _describe_caveat(self) -> str:
        return self._headline.caveat

    @property
    def _answer(self) -> str:
        return self._headline.answer

    @cached_property
    def notes(self) -> Sequence[str]:
        observed = self._observed.notes if self._observed else ()
        notes = (
            *self._list_request_notes(),
            *observed[:1],
            # A command prints only the first notes, and an observation has many.
            *(list_dependency_notes(self._topology) if observed else ()),
            *observed[1:],
            *as_warnings(list_restart_notes(self._topology, self.down)),
            *as_warnings(self.coverage.not_ready_notes()),
            *list_uplink_assumptions(self._topology, self.down),
            *(failover_assumptions(self._topology) if self.states else (NO_SERVICES,)),
            *list_omissions(self._topology, "fail"),
        )
        unknown = describe_unknown_loads([row.chain.load for row in self._outcome.chains if row.load is None])
        return tuple(dict.fromkeys((*notes, *([f"{unknown}."] if unknown else []))))

    def _list_request_notes(self) -> list[str]:
        notes: list[str] = []
        for row in self._outcome.chains:
            if row.is_available and row.state is not State.UP:
                notes += as_warnings([f"Requests to {row.service} fail: {row.cause}."])
            if row.period.step.overloaded:
                notes += row.chain.describe_assumed_overload()
            # Settling a collapse is slow, so it is left out for the chains whose load a failure does not change.
            is_touched = row.load != self._outcome.get_usual_row(row).load
            if row.state.serving and (is_touched or not self._outcome.named):
                notes += row.chain.describe_collapse_risk(row.period)
        return notes

    def _get_load(self, name: str) -> float:
        """Return the load of a chain's bottleneck; NaN if it is unknown, or if too few replicas serve."""
        row = self._outcome.find_row(name)
        return row.load if row and row.is_available and row.load is not None else math.nan

    def workloads(self) -> pd.DataFrame:
        """Return each workload's ready and rescheduled pods, and why the others are not replaced.

        ``interrupted`` means that it serves again only after the eviction delay. If the load of a chain is known, the
        column ``load`` has that of its bottleneck at the peak, where 1.0 is full. The main workload of a
        chain's Service counts the pods of all its workloads.

        Examples
        --------
        >>> import meshlab
        >>> meshlab.reference().fail("worker-1").workloads().loc["solana", "cause"]
        'local-volume'
        """
        columns: Columns = {
            "workload": (str, lambda workload: workload.name),
            "state": (
                str,
                lambda workload: "unknown" if workload.name in self.unknown else str(workload.state),
            ),
            "replicas": (int, lambda workload: workload.replicas),
            "ready": (int, lambda workload: len(workload.nodes)),
            "rescheduled": (int, lambda workload: workload.moved),
            "interrupted": (bool, lambda workload: workload.interrupted),
            "cause": (str, lambda workload: workload.cause),
            "detail": (str, lambda workload: workload.detail),
        }
        frame = tabulate_items(self._outcome.workloads.values(), columns)
        loads = [self._get_load(name) for name in frame.index]
        if not all(map(math.isnan, loads)):
            frame["load"] = loads
        return frame

    def _display_frame(self) -> pd.DataFrame:
        """Show the chains and then the other services, each with those that are down or unknown first."""
        frame = self.to_frame()
        workloads = self._outcome.workloads
        impact = {name: workloads[name].impact_rank if name in workloads else () for name in self.states}
        serving = {name for name, state in self.states.items() if state.serving and name not in self.unknown}
        names = most_affected(self._topology, impact, None)
        names.sort(key=lambda name: (name in serving, self.states[name] is State.UP))
        rows = []
        for name in put_chains_first(self._topology, names):
            state = "may be down" if name in self.uncertain else frame["state"][name]
            tolerated = str(frame["tolerates"][name]) if name in serving else "-"
            details = (str(workloads.get(name, "")), self.lost_access.get(name, ""))
            rows.append([name, state, self._format_load(name), tolerated, "; ".join(filter(None, details))])
        return build_text_frame(
            ["service", "state", "peak load", "further node losses survived", "detail"], rows
        )

    def _format_load(self, name: str) -> str:
        row = self._outcome.find_row(name)
        if row is None or not row.is_available:
            return ""
        return "unknown" if row.load is None else f"{100 * row.load:,.0f} %"

    def _fold_rows(self, frame: pd.DataFrame) -> Sequence[str]:
        """Fold what the failure leaves alone. Without a failure, the answer is how many each service survives."""
        affected = {name for name, state in self.states.items() if state is not State.UP}
        affected.update(self.unknown, self.lost_access)
        affected.update(
            name for name, pods in self._outcome.workloads.items() if pods.cause or pods.interrupted
        )
        affected.update(row.service for row in self._outcome.chains if row.status is Status.FAILS)
        affected.update(filter(self._outcome.lacks_replicas, self._outcome.rows))
        shown = affected if self._outcome.named else self.states
        return fold_services(self._topology, frame.index, shown, "unaffected service")

    def to_frame(self) -> pd.DataFrame:
        """Return ``state``, ``serving`` and ``tolerates`` (further machine failures survived within the objectives)."""
        rows = (
            (name, str(state), state.serving, self._tolerances[name]) for name, state in self.states.items()
        )
        frame = build_frame(rows, {"service": str, "state": str, "serving": bool, "tolerates": int})
        if self.unknown:
            frame = frame.astype({"serving": "boolean", "tolerates": "Int64"})
            frame.loc[list(self.unknown), "state"] = "unknown"
            frame.loc[list(self.unknown), ["serving", "tolerates"]] = None
        return frame

    @cached_property
    def _tolerances(self) -> dict[str, int]:
        from meshlab.simulate.availability import tolerance

        counts = tolerance(self._topology, self.down)
        for name, stopped_machines in pool_by_service(self._topology, self._outcome.stopped).items():
            counts[name] = tolerance(self._topology, (*self.down, *stopped_machines))[name]
        tolerances = {name: count or 0 for name, count in counts.items()}
        for name, row in self._outcome.rows.items():
            count = self._count_carried_losses(row, tolerances[name])
            tolerances |= dict.fromkeys(row.chain.service.workload_names, count)
        return tolerances

    def _count_carried_losses(self, row: LossRow, most: int) -> int:
        """Return how many replicas a chain can lose within its objectives, up to `most`."""
        if row.status is Status.FAILS or row.state is not State.UP:
            return 0
        if row.load is None:
            return most
        # Each kind of replica is tried as the first to fail. The others follow, worst single loss first.
        singles = get_loss_table(self._outcome.design).list_rows(row.service, Level.MACHINE)
        singles.sort(key=lambda single: single.impact_rank, reverse=True)
        kinds = [[loss.name for loss in single.losses if loss.name in row.survivors] for single in singles]
        orders = [list(dict.fromkeys(chain(first, *kinds))) for first in kinds if first]

        def fails(count: int) -> bool:
            trials = (self._outcome.settle_rows((*self.down, *order[:count])) for order in orders)
            return any(rows[row.service].status is Status.FAILS for rows in trials)

        return bisect_left(range(1, most + 1), True, key=fails)

    def to_dict(self) -> dict[str, Any]:
        """Return the document of ``meshlab fail --json``."""
        return {
            "answer": self.title,
            "down": list(self.down),
            "services": self.to_frame().reset_index().to_dict("records"),
            "workloads": replace_infinities(self.workloads().reset_index().to_dict("records")),
            "requests": {
                name: {"failed_fraction": requests.failed_fraction, "cause": requests.cause}
                for name, requests in self.requests.items()
                if name not in self.unknown
            },
            "notes": list(self.notes),
            **self.coverage.json_entry(),
        }

    def plot(self, ax: Axes | None = None) -> Figure | Axes:
        """Draw the diagram with each component's state, on `ax` or on a new figure."""
        from meshlab.views.topology.drawing import mark_outcome
        from meshlab.views.topology.plot import plot_topology

        figure = plot_topology(self._topology, timeline_state=mark_outcome(self._outcome), ax=ax)
        return finish_plot(figure, ax, self.title)

    def widget(self) -> FailurePanel:
        """Return a diagram whose components fail when they are clicked. Needs the ``lab`` extra."""
        from meshlab.views.panels.failures import FailurePanel

        arguments.require_widgets()
        return FailurePanel(self._outcome.design.spec, self._outcome.named, stopped=self.stopped)
