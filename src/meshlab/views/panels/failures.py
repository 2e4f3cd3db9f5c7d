"""A panel in which a click fails a component, a client or a provider, and a table shows the effect on services."""

from collections.abc import Iterable, Mapping, Sequence

import ipywidgets as widgets

from meshlab.model import RaftGroup, State, Topology
from meshlab.model.failover import failover_assumptions
from meshlab.model.network.internet import list_uplink_assumptions
from meshlab.model.omissions import list_omissions
from meshlab.model.resolved_design import resolve
from meshlab.simulate.verdict.outcome import settle_outcome
from meshlab.views.failure_headline import build_headline
from meshlab.views.panels.components.diagram import Diagram, render_diagram_image
from meshlab.views.panels.components.heap import freeze_heap
from meshlab.views.panels.components.panel import (
    Panel,
    build_split,
    render_caveat,
    render_collapsed,
    render_service_table,
    render_side_by_side,
    synchronized,
)
from meshlab.views.shortlist import (
    describe_omitted,
    describe_unaffected,
    list_service_rows,
    most_affected,
)
from meshlab.views.state_badges import make_state_cell
from meshlab.views.topology.drawing import mark_outcome
from meshlab.views.topology.services import count_connected, list_common_causes


class FailurePanel(Panel):
    """A diagram whose components fail when clicked, beside each service's steady state.

    Parameters
    ----------
    topology
        The cluster model. It is not modified.
    down
        Components that start as failed.
    stopped
        By service, the running machines on which its process is stopped or sealed.

    Examples
    --------
    >>> from meshlab.model.spec import reference
    >>> panel = FailurePanel(reference(), down=["master-1", "master-2"])
    >>> str(panel.states["etcd"])
    'no-quorum'
    """

    name = "meshlab-failure-panel"

    def __init__(
        self,
        topology: Topology,
        down: Iterable[str] = (),
        *,
        stopped: Mapping[str, Sequence[str]] | None = None,
    ) -> None:
        super().__init__()
        self.topology = topology
        self._failed_components = set(down)
        for name in self._failed_components:
            self._check_name(name)
        self._stopped_by_service = stopped or {}
        self.diagram: Diagram | None = None  # None until the widgets are built
        self._notes = self._list_notes()
        self._evaluate()

    def _check_name(self, name: str) -> None:
        if name not in list_common_causes(self.topology):
            self.topology[name]  # raises UnknownComponent

    @property
    def down(self) -> tuple[str, ...]:
        """The names of the failed components, sorted."""
        return tuple(sorted(self._failed_components))

    @synchronized
    def set(self, name: str, failed: bool) -> None:
        """Mark a component as failed or healthy, and update the display."""
        self._check_name(name)
        (self._failed_components.add if failed else self._failed_components.discard)(name)
        self._update()

    @synchronized
    def _toggle(self, name: str) -> None:
        self.set(name, name not in self._failed_components)

    @synchronized
    def reset(self) -> None:
        """Clear all failures."""
        self._failed_components.clear()
        self._update()

    @synchronized
    def set_topology(self, topology: Topology) -> None:
        """Show another design with the same failures, as far as their components still exist."""
        self.topology = topology
        causes = list_common_causes(topology)
        self._failed_components = {name for name in self.down if name in topology or name in causes}
        self._notes = self._list_notes()
        if self.diagram is not None:
            self.diagram.set_topology(topology)
        self._update()

    def _update(self) -> None:
        with freeze_heap():
            self._evaluate()
            self._refresh()

    def _list_notes(self) -> list[str]:
        return [
            *list_uplink_assumptions(self.topology),
            *failover_assumptions(self.topology),
            *list_omissions(self.topology, "fail"),
        ]

    def _evaluate(self) -> None:
        stopped = {
            service: [machine for machine in machines if machine in self.topology]
            for service, machines in self._stopped_by_service.items()
        }
        self._outcome = settle_outcome(resolve(self.topology), self.down, stopped)
        self._headline = build_headline(self._outcome)
        self._diagram_states = mark_outcome(self._outcome)
        self.states = self._outcome.states

    def verdicts(self) -> list[tuple[str, State, str]]:
        """Return (service, state, quorum margin or pod counts) for each service."""
        return [
            (name, self.states[name], self._describe_margin(name))
            for name in self.topology.service_names
            if name in self.states
        ]

    def _select_most_affected(self) -> list[tuple[str, State, str]]:
        rows = {row[0]: row for row in self.verdicts()}
        workloads = self._outcome.workloads
        impact = {name: workloads[name].impact_rank if name in workloads else () for name in rows}
        names = list_service_rows(self.topology, most_affected(self.topology, impact))
        return [rows[name] for name in names]

    def _describe_margin(self, name: str) -> str:
        group = next((candidate for candidate in self.topology.raft_groups if candidate.name == name), None)
        if group is None:
            return self._describe_pods(name)
        connected = count_connected(self.topology, self._diagram_states, self._list_running_voters(group))
        margin = connected - group.quorum
        if margin < 0:
            return f"{connected} of {len(group.voters)} voters, {group.quorum} needed"
        if margin == 0:
            return f"{connected} of {len(group.voters)} voters: one more failure loses quorum"
        return f"{connected} of {len(group.voters)} voters, can lose {margin} more"

    def _describe_pods(self, name: str) -> str:
        details = [str(self._outcome.workloads.get(name, "")), self._outcome.lost_access.get(name, "")]
        row = self._outcome.find_row(name)
        if row and row.is_available and row.load is not None:
            details.append(f"peak load {100 * row.load:,.0f} %")
        return "; ".join(filter(None, details))

    def _list_running_voters(self, group: RaftGroup) -> tuple[str, ...]:
        """Return the running voters of a Raft group."""
        machines = (
            self.topology.machine(voter)
            for voter in group.voters
            if voter not in self._stopped_by_service.get(group.name, ())
        )
        return tuple(
            machine.name
            for machine in machines
            if not {machine.name, machine.host, machine.zone, machine.site}.intersection(self._outcome.down)
        )

    def describe(self) -> str:
        """Return the title that `Cluster.fail` has for the same failures."""
        return self._headline.title

    def _list_effects(self) -> list[tuple[str, State | None]]:
        """Return the title in the phrases that stay in view above the diagram."""
        headline = self._headline
        effects: list[tuple[str, State | None]] = [(headline.subject, None), *headline.clauses]
        if headline.caveat or headline.fork:
            effects.append(("▲ see the note above the table", None))
        return effects

    def table(self, *, only_affected: bool = False) -> str:
        """Return the states of all services, or of those that are not up, as HTML, followed by the assumptions."""
        verdicts = self._select_most_affected()
        service_count = len(list_service_rows(self.topology, self.states))
        omitted = describe_omitted(service_count - len(verdicts), ".verdicts()")
        workloads = self._outcome.workloads
        rows = []
        up_count = 0
        for name, state, margin in verdicts:
            is_unknown = name in self._outcome.unknown
            has_lost_pods = name in workloads and bool(workloads[name].cause)
            if only_affected and state is State.UP and not (is_unknown or has_lost_pods):
                up_count += 1
            else:
                rows.append((name, "unknown" if is_unknown else make_state_cell(state), margin))
        omitted += describe_unaffected(up_count)
        headings = ["service", "state", "quorum or pods"]
        table = render_service_table("meshlab-verdicts", self._headline.answer, headings, rows, omitted)
        assumptions = render_collapsed(f"Assumptions ({len(self._notes)})", self._notes)
        return render_caveat(self._headline.caveat) + table + assumptions

    @synchronized
    def html(self) -> str:
        """Return the static HTML shown in a saved notebook: the table beside an image of the diagram."""
        image = render_diagram_image(self.topology, self._diagram_states, self.describe())
        return render_side_by_side(self.table(only_affected=True), image)

    def regions(self) -> dict[str, str]:
        return {"meshlab-verdict-box": "Service states"}

    def _build(self) -> Sequence[widgets.Widget]:
        return [self.build_view()]

    @synchronized
    def build_view(self, *controls: widgets.Widget, inspect_label: str = "inspect") -> widgets.Widget:
        """Create the table and the diagram. A panel that embeds them can put its `controls` below the table."""
        self.diagram = Diagram(self.topology, on_toggle=self._toggle, inspect_label=inspect_label)
        self._verdicts = widgets.HTML().add_class("meshlab-verdict-box")
        reset_button = widgets.Button(description="Clear all failures", layout={"width": "max-content"})
        reset_button.on_click(lambda _: self.reset())
        self._refresh()
        return build_split([self._verdicts, reset_button, *controls], self.diagram)

    def _refresh(self) -> None:
        if self.diagram is not None:
            self.diagram.show(
                self._diagram_states | dict.fromkeys(self.down, State.DOWN),
                self.describe(),
                failed=self._failed_components,
                verdict=self._list_effects(),
            )
            self._verdicts.value = self.table()

    def __repr__(self) -> str:
        return f"FailurePanel of {self.topology.name}. {self.describe()}"
