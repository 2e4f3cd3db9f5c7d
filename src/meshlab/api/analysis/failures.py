"""The steady state of a cluster after a failure (`Cluster.fail`).

A blockchain client that has "missed a fork" is too old for its network, so its chain is down regardless of the
failure. The answer then also gives the outcome with upgraded clients.

The base class `Result` displays `_answer` as the title (after any warning of `_describe_caveat`), the table of
`_display_frame` and the notes. It collapses ("folds") the rows for which `_fold_rows` gives a noun to count them by.
"""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from functools import cached_property
from typing import TYPE_CHECKING, Any

from meshlab.api import arguments
from meshlab.api.analysis.missed_forks import describe_with_upgrade
from meshlab.api.arguments import Names
from meshlab.api.result import (
    Result,
    as_warnings,
    build_frame,
    build_text_frame,
    finish_plot,
    format_name_list,
)
from meshlab.model import InputError, State, Topology
from meshlab.model.assumptions.scope import compute_scope
from meshlab.model.chains.load import build_chain_load, describe_unknown_loads
from meshlab.model.dependencies.edges import (
    describe_unknown_dependencies,
    has_inferred_needs,
    list_dependency_notes,
    without_inferred_needs,
)
from meshlab.model.dependencies.operator_access import ACCESS_LOST, describe_lost_access
from meshlab.model.failover import failover_assumptions, pool_by_service
from meshlab.model.health.forks import assume_upgraded, find_missed_forks
from meshlab.model.health.serving import NO_SERVICES
from meshlab.model.network.internet import list_uplink_assumptions
from meshlab.model.omissions import list_omissions
from meshlab.model.providers import list_restart_notes
from meshlab.model.site_providers import list_provider_sites, list_site_providers
from meshlab.model.tables.chain_clients import list_client_workloads, list_running_clients
from meshlab.planning.latency.chains.long_run import SettledRequests, describe_failing, settle_requests
from meshlab.planning.latency.hops import replace_infinities
from meshlab.review.blockers import describe_blockers
from meshlab.simulate.run.steady_state import (
    WorkloadState,
    compute_service_and_workload_states,
    describe_worker_outage,
    find_unknown_services,
)
from meshlab.simulate.scenario.kinds.table import KINDS
from meshlab.views.shortlist import fold_services, list_service_rows, most_affected, put_chains_first

if TYPE_CHECKING:
    import pandas as pd
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure

    from meshlab.api.live.binding import InitialClusterState
    from meshlab.views.panels.failures import FailurePanel

INCOMPLETE_IMPORT_OUTCOME = "unknown, because the import is incomplete"


def resolve_failure_targets(topology: Topology, *components: Names) -> tuple[str, ...]:
    """Return the components' names, refusing those whose failure the model would silently ignore.

    A name can also be that of a chain's client, of a site's provider, or of an implied KMS or registry.
    """
    others = [
        *list_running_clients(topology),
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


def _list_affected(states: Mapping[str, State], workloads: Sequence[WorkloadState]) -> list[str]:
    interrupted = {workload.name for workload in workloads if workload.interrupted}
    return [name for name, state in states.items() if not state.serving or name in interrupted]


class SteadyState(Result):
    """The state of each service once the cluster has settled. Returned by `Cluster.fail`.

    Attributes
    ----------
    states
        The `State` of each service.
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
        self._topology = topology
        self._observed = observed
        self._named = tuple(dict.fromkeys((*down, *topology.not_ready, *(observed.down if observed else ()))))
        components: list[str] = []
        for name in self._named:
            # A client stands for the workloads that run it, and a provider for its sites.
            components += (
                list_client_workloads(topology, name) or list_provider_sites(topology, name) or [name]
            )
        self.down = tuple(dict.fromkeys(components))
        self.stopped = _find_stopped_members(topology, observed.members_down if observed else ())
        states, self._workloads = compute_service_and_workload_states(topology, self.down, self.stopped)
        self.states = {name: states[name] for name in topology.service_names}
        self.worker_outage = describe_worker_outage(topology, self.down)
        self.coverage = compute_scope(topology)
        self.unknown = find_unknown_services(topology, self.states, self._workloads)
        unavailable = [name for name, state in self.states.items() if not state.serving]
        self.lost_access = describe_lost_access(topology, [*self.down, *unavailable])

    @cached_property
    def uncertain(self) -> tuple[str, ...]:
        """The services whose outage rests only on inferred dependencies, which they may be able to do without."""
        affected = _list_affected(self.states, self._workloads)
        if not has_inferred_needs(self._topology, affected):
            return ()
        stated = without_inferred_needs(self._topology)
        certain = _list_affected(*compute_service_and_workload_states(stated, self.down, self.stopped))
        return tuple(name for name in affected if name not in (*certain, *self.unknown))

    @cached_property
    def requests(self) -> dict[str, SettledRequests]:
        """The share of each chain's requests that fails at its peak rate, and why."""
        return settle_requests(self._topology, self.down, self.stopped)

    def _list_failing_requests(self) -> dict[str, SettledRequests]:
        """Return the chains that fail requests although they serve."""
        return {
            name: requests
            for name, requests in self.requests.items()
            if requests.fails_requests and self.states[name].serving and name not in self.unknown
        }

    @cached_property
    def _upgraded(self) -> SteadyState | None:
        """The same failure with upgraded clients; None if no client has missed a fork."""
        if not find_missed_forks(self._topology):
            return None
        return SteadyState(assume_upgraded(self._topology), self._named, self._observed)

    @property
    def _is_fork_unrelated(self) -> bool:
        """Whether the failure leaves alone the chains that have missed a fork."""
        if self._upgraded is None or not self._named:
            return False
        states = self._upgraded.states
        return all(states.get(name) is State.UP for name in find_missed_forks(self._topology))

    def _describe_caveat(self) -> str:
        serving = (name for name, state in self.states.items() if state.serving)
        services = [*serving, *find_missed_forks(self._topology)]
        return describe_blockers(self._topology, services, with_outages=not self._is_fork_unrelated)

    @property
    def _answer(self) -> str:
        subject = f"With {format_name_list(self._named) or 'nothing'} down"
        if self._upgraded is None:
            return f"{subject}: {self._describe_outcome()}"
        return describe_with_upgrade(
            self._topology,
            subject,
            outcome=self._describe_outcome(),
            upgraded_outcome=self._upgraded._describe_outcome(),
            is_unrelated=self._is_fork_unrelated,
        )

    def _name_services(self, names: Sequence[str]) -> str:
        return format_name_list(list_service_rows(self._topology, names))

    def _describe_outcome(self) -> str:
        known_states = {name: state for name, state in self.states.items() if name not in self.unknown}
        unavailable_names = [name for name, state in known_states.items() if not state.serving]
        degraded_names = [name for name, state in known_states.items() if state is State.DEGRADED]
        interrupted_names = [workload.name for workload in self._workloads if workload.interrupted]
        overloaded_names = [workload.name for workload in self._workloads if workload.is_overloaded]
        overloaded_names = [name for name in overloaded_names if not self._is_excess_served(name)]
        degraded_names = [name for name in degraded_names if name not in overloaded_names]
        outages = {
            "unavailable": [name for name in unavailable_names if name not in self.uncertain],
            "down until pods are rescheduled": [
                name for name in interrupted_names if name not in self.uncertain
            ],
            "may be down": list(self.uncertain),
            "overloaded at the peak": overloaded_names,
        }
        phrases = [f"{self._name_services(names)} {label}" for label, names in outages.items() if names]
        phrases += self._describe_failing_requests()
        if self.lost_access:
            phrases.append(ACCESS_LOST)
        outcome = "; ".join(filter(None, (self.worker_outage, *phrases)))
        if self.coverage.missing:
            outcome = (
                f"{outcome}; otherwise {INCOMPLETE_IMPORT_OUTCOME}" if outcome else INCOMPLETE_IMPORT_OUTCOME
            )
        if self.down and (unknown := describe_unknown_dependencies(self._topology, unavailable_names)):
            outcome = f"{outcome or 'no known outage'}; {unknown}"
        if not outcome:
            outcome = "no outage" if self.states else "no services"
        if degraded_names:
            outcome += f"; {self._name_services(degraded_names)} degraded"
        return outcome

    def _is_excess_served(self, chain: str) -> bool:
        """Whether larger replicas take the requests that an equal share would send to a full one."""
        load = build_chain_load(self._topology, self._topology.workload(chain))
        requests = self.requests.get(load.workload.name)
        if requests is None or not load.get_rate():
            return False
        return load.has_unequal_limits and not requests.fails_requests

    def _describe_failing_requests(self) -> list[str]:
        """Return phrases for the chains that fail requests although they serve, and for their callers."""
        failing = self._list_failing_requests()
        phrases = [*describe_failing({name: requests.failed_fraction for name, requests in failing.items()})]
        members = {
            member for name in failing for member in self._topology.platform.list_service_members(name)
        }
        if callers := [w.name for w in self._topology.all_workloads if members.intersection(w.needs)]:
            phrases.append(f"that affects {format_name_list(callers, 3)}")
        return phrases

    @property
    def notes(self) -> Sequence[str]:
        observed = self._observed.notes if self._observed else ()
        notes = (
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
        causes = as_warnings(
            f"Requests to {name} fail: {item.cause}." for name, item in self._list_failing_requests().items()
        )
        overloads = (text for item in self.requests.values() for text in item.assumptions)
        return tuple(
            dict.fromkeys(
                (*self._describe_loads(), *causes, *overloads, *notes, *self._describe_unknown_loads())
            )
        )

    def _describe_loads(self) -> list[str]:
        return [
            f"The peak load of {state.name} is {state.load:.0%} of what its serving replicas can take in equal shares."
            for state in self._workloads
            if state.load is not None and state.state is State.DEGRADED
            if self._topology.platform.get_group(state.name).name == state.name
        ]

    def _describe_unknown_loads(self) -> list[str]:
        workloads = (
            self._topology.workload(state.name) for state in self._workloads if state.state is State.DEGRADED
        )
        unknown = describe_unknown_loads(
            [build_chain_load(self._topology, w) for w in workloads if w.is_blockchain]
        )
        return [f"{unknown}."] if unknown else []

    def workloads(self) -> pd.DataFrame:
        """Return each workload's ready and rescheduled pods, and why the others are not replaced.

        ``interrupted`` means that it serves again only after the eviction delay. If the load of a chain is known, the
        column ``load`` has that of its ready replicas at the peak, where 1.0 is full. The main workload of a
        chain's Service counts the pods of all its workloads.

        Examples
        --------
        >>> import meshlab
        >>> meshlab.reference().fail("worker-1").workloads().loc["solana", "cause"]
        'local-volume'
        """
        rows = (
            (
                workload.name,
                "unknown" if workload.name in self.unknown else str(workload.state),
                workload.replicas,
                len(workload.nodes),
                workload.moved,
                workload.interrupted,
                workload.cause,
                workload.detail,
            )
            for workload in self._workloads
        )
        counts = dict.fromkeys(("replicas", "ready", "rescheduled"), int)
        frame = build_frame(
            rows, {"workload": str, "state": str, **counts, "interrupted": bool, "cause": str, "detail": str}
        )
        if any(workload.load is not None for workload in self._workloads):
            frame["load"] = [
                math.nan if workload.load is None else workload.load for workload in self._workloads
            ]
        return frame

    def _display_frame(self) -> pd.DataFrame:
        """Show the chains and then the other services, each with those that are down or unknown first."""
        frame = self.to_frame()
        workloads = {workload.name: workload for workload in self._workloads}
        impact = {name: workloads[name].harm if name in workloads else () for name in self.states}
        serving = {name for name, state in self.states.items() if state.serving and name not in self.unknown}
        names = most_affected(self._topology, impact, None)
        names.sort(key=lambda name: (name in serving, self.states[name] is State.UP))
        rows = []
        for name in put_chains_first(self._topology, names):
            state = "may be down" if name in self.uncertain else frame["state"][name]
            tolerated = str(frame["tolerates"][name]) if name in serving else "-"
            load = self._format_load(workloads.get(name))
            details = (str(workloads.get(name, "")), self.lost_access.get(name, ""))
            rows.append([name, state, load, tolerated, "; ".join(filter(None, details))])
        return build_text_frame(
            ["service", "state", "peak load", "further node losses survived", "detail"], rows
        )

    def _format_load(self, state: WorkloadState | None) -> str:
        """Return the load of a chain that has lost a replica; empty for any other service."""
        if state is None or state.state is not State.DEGRADED:
            return ""
        if state.load is not None:
            return f"{100 * state.load:,.0f} %"
        return "unknown" if self._topology.workload(state.name).is_blockchain else ""

    def _fold_rows(self, frame: pd.DataFrame) -> Sequence[str]:
        """Fold what the failure leaves alone. Without a failure, the answer is how many each service survives."""
        affected = {name for name, state in self.states.items() if state is not State.UP}
        affected.update(self.unknown, self.lost_access, self._list_failing_requests())
        affected.update(_list_affected(self.states, self._workloads))
        shown = affected if self._named else self.states
        return fold_services(self._topology, frame.index, shown, "unaffected service")

    def to_frame(self) -> pd.DataFrame:
        """Return ``state``, ``serving`` and ``tolerates`` (further machine failures survived; 0 if down)."""
        from meshlab.availability import tolerance

        tolerated_failures = tolerance(self._topology, self.down)
        tolerated_failures |= {
            name: tolerance(self._topology, (*self.down, *stopped_machines))[name]
            for name, stopped_machines in pool_by_service(self._topology, self.stopped).items()
        }
        rows = (
            (name, str(state), state.serving, tolerated_failures[name] or 0)
            for name, state in self.states.items()
        )
        frame = build_frame(rows, {"service": str, "state": str, "serving": bool, "tolerates": int})
        if self.unknown:
            frame = frame.astype({"serving": "boolean", "tolerates": "Int64"})
            frame.loc[list(self.unknown), "state"] = "unknown"
            frame.loc[list(self.unknown), ["serving", "tolerates"]] = None
        return frame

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
        from meshlab.views.topology.drawing import mark_down
        from meshlab.views.topology.plot import plot_topology
        from meshlab.views.topology.replicas import mark_replicas

        states = self.states | mark_down(self._topology, self.down)
        states |= mark_replicas(self._topology, self._workloads, self.stopped)
        return finish_plot(plot_topology(self._topology, timeline_state=states, ax=ax), ax, self.title)

    def widget(self) -> FailurePanel:
        """Return a diagram whose components fail when they are clicked. Needs the ``lab`` extra."""
        from meshlab.views.panels.failures import FailurePanel

        arguments.require_widgets()
        return FailurePanel(self._topology, self.down, stopped=self.stopped)
