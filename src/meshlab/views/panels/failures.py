"""A panel for marking zones, machines and links as failed and viewing the effect on services.

The table updates immediately. The diagram is greyed out while it redraws in the background.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from html import escape
from typing import TYPE_CHECKING, Any

from meshlab.model import Link, Machine, RaftGroup, Site, State, Topology, Zone
from meshlab.model.components import LoadBalancer
from meshlab.model.failover import failover_assumptions
from meshlab.model.omissions import list_omissions
from meshlab.reporting.html import html_table
from meshlab.simulate.run.steady_state import (
    compute_state_with_stopped,
    compute_workload_states,
    describe_worker_outage,
    find_unknown_services,
)
from meshlab.views.panels.components.background import LatestRequestWorker
from meshlab.views.panels.components.heap import freeze_heap
from meshlab.views.panels.components.panel import STALE_CSS_CLASS, Panel, synchronized
from meshlab.views.shortlist import describe_omitted, most_affected
from meshlab.views.state_badges import STATE_SYMBOLS, make_state_cell, render_png, render_svg_image

if TYPE_CHECKING:
    import ipywidgets as widgets


class FailurePanel(Panel):
    """Checkboxes that simulate component failures and show each service's steady state.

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
            topology[name]  # raises UnknownComponent
        self._stopped_by_service = stopped or {}
        self.states = self._evaluate()
        self._diagram_worker: LatestRequestWorker[tuple[dict[str, State], str], str] = LatestRequestWorker(
            self._render_diagram, self._show_diagram, self._lock
        )

    @property
    def down(self) -> tuple[str, ...]:
        """The names of the failed components, sorted."""
        return tuple(sorted(self._failed_components))

    @synchronized
    def set(self, name: str, failed: bool) -> None:
        """Mark a component as failed or healthy, and update the display."""
        self.topology[name]  # raises UnknownComponent
        (self._failed_components.add if failed else self._failed_components.discard)(name)
        with freeze_heap():
            self.states = self._evaluate()
            self._refresh()

    def _evaluate(self) -> dict[str, State]:
        pods = (
            compute_workload_states(self.topology, self._failed_components, self._stopped_by_service)
            if self.topology.applications
            else ()
        )
        self._workload_states = {workload.name: workload for workload in pods}
        return compute_state_with_stopped(self.topology, self._failed_components, self._stopped_by_service)

    def verdicts(self) -> list[tuple[str, State, str]]:
        """Return (service, state, quorum margin or pod counts) for each service."""
        return [
            (name, self.states[name], self._describe_margin(name))
            for name in self.topology.service_names
            if name in self.states
        ]

    def _select_most_affected(self) -> list[tuple[str, State, str]]:
        rows = {row[0]: row for row in self.verdicts()}
        impact = {
            name: self._workload_states[name].harm if name in self._workload_states else () for name in rows
        }
        return [rows[name] for name in most_affected(self.topology, impact)]

    def _describe_margin(self, name: str) -> str:
        group = next((candidate for candidate in self.topology.raft_groups if candidate.name == name), None)
        if group is None:
            return str(self._workload_states.get(name, ""))
        live_voters = self.voters_up(group)
        margin = len(live_voters) - group.quorum
        if margin < 0:
            return f"{len(live_voters)} of {len(group.voters)} voters, {group.quorum} needed"
        if margin == 0:
            return f"{len(live_voters)} of {len(group.voters)} voters: one more failure loses quorum"
        return f"{len(live_voters)} of {len(group.voters)} voters, can lose {margin} more"

    def voters_up(self, group: RaftGroup) -> tuple[str, ...]:
        """Return the running voters of a Raft group."""
        machines = (
            self.topology.machine(voter)
            for voter in group.voters
            if voter not in self._stopped_by_service.get(group.name, ())
        )
        return tuple(
            machine.name
            for machine in machines
            if not {machine.name, machine.host, machine.zone, machine.site} & self._failed_components
        )

    def picture(self) -> bytes:
        """Return the topology diagram with current states as a PNG."""
        from meshlab.views.topology.plot import plot_topology

        return render_png(plot_topology(self.topology, timeline_state=self._get_diagram_states()))

    def settle(self) -> bool:
        """Wait for pending updates to be displayed."""
        return self._diagram_worker.wait_until_idle()

    def _render_diagram(self, request: tuple[dict[str, State], str]) -> str:
        from meshlab.views.topology.plot import plot_topology

        states, alt_text = request
        return render_svg_image(plot_topology(self.topology, timeline_state=states, compact=True), alt_text)

    def _show_diagram(self, picture: str) -> None:
        self._image.value = picture
        self._image.remove_class(STALE_CSS_CLASS)

    def describe(self) -> str:
        """Summarise the service states in one sentence."""
        failed = ", ".join(self.down) or "nothing"
        service_states = ", ".join(
            f"{name} {STATE_SYMBOLS[state]} {state.value}" for name, state, _ in self._select_most_affected()
        )
        return f"With {failed} down: {'; '.join(filter(None, (self._describe_workers(), service_states)))}"

    def _describe_workers(self) -> str:
        return describe_worker_outage(self.topology, self._failed_components)

    def _get_diagram_states(self) -> dict[str, State]:
        states = dict(self.states)
        for name in self._failed_components:
            states[name] = State.DOWN
            states.update({machine.name: State.DOWN for machine in self.topology.machines_in(name)})
        return states

    def table(self) -> str:
        """Return the service states as an HTML table."""
        failed = ", ".join(self.down) or "nothing"
        unknown = find_unknown_services(self.topology, self.states, self._workload_states.values())
        rows = [
            (name, "unknown" if name in unknown else make_state_cell(state), margin)
            for name, state, margin in self._select_most_affected()
        ]
        caption = f"With {failed} down: {self._describe_workers() or 'steady state after failover'}"
        columns = ["service", "state", "quorum or pods" if self._workload_states else "quorum"]
        notes = [
            *describe_omitted(len(self.states) - len(rows), ".verdicts()"),
            *failover_assumptions(self.topology),
            *list_omissions(self.topology, "fail"),
        ]
        return html_table("meshlab-verdicts", caption, columns, rows) + "".join(
            f"<p>{escape(note)}</p>" for note in notes
        )

    def html(self) -> str:
        """Return the static HTML shown in a saved notebook."""
        return self.table()

    def toggles(self) -> dict[str, list[str]]:
        """Return the components that can fail, by heading."""
        topology = self.topology
        providers = [
            component.name
            for component in (
                topology.orchestrator,
                topology.discovery,
                *topology.get_components(LoadBalancer),
            )
            if component
        ]
        links = [link.name for link in topology.get_components(Link)]
        return {
            "sites and zones": [
                component.name
                for component in (*topology.get_components(Site), *topology.get_components(Zone))
            ],
            **({"hosts": [host.name for host in topology.hosts]} if topology.hosts else {}),
            "machines": [component.name for component in topology.get_components(Machine)],
            "links and providers": [*links, *providers],
        }

    def _build(self) -> Sequence[widgets.Widget]:
        import ipywidgets as widgets

        make_layout = widgets.Layout
        self._boxes: dict[str, Any] = {}
        columns = [self._build_column(widgets, heading, names) for heading, names in self.toggles().items()]
        reset_button = widgets.Button(
            description="Clear all failures", tooltip="uncheck every box", layout=make_layout(width="auto")
        )
        reset_button.on_click(lambda _: self.reset())
        self._verdicts, self._image = widgets.HTML(), widgets.HTML().add_class("meshlab-diagram")
        toggles = widgets.HBox(columns, layout=make_layout(flex_flow="row wrap"))
        # The controls sit next to the diagram on wide pages and above it on narrow ones.
        controls = widgets.VBox([toggles, reset_button, self._verdicts]).add_class("meshlab-controls")
        return [widgets.Box([controls, self._image]).add_class("meshlab-split")]

    @synchronized
    def reset(self) -> None:
        """Clear all failures."""
        for name in self.down:
            self.set(name, False)

    def _build_column(self, widgets: Any, heading: str, names: list[str]) -> Any:
        boxes = [widgets.HTML(f'<p class="meshlab-heading">Failed {escape(heading)}</p>')]
        for name in names:
            box = widgets.Checkbox(
                value=name in self._failed_components,
                description=name,
                indent=False,
                tooltip=f"simulate a failure of {name}",
                layout={"width": "auto", "flex": "0 0 auto"},
            )
            box.observe(lambda change, name=name: self._on_toggle(name, change["new"]), names="value")
            self._boxes[name] = box
            boxes.append(box)
        scrolling = {"max_height": "420px", "overflow": "hidden auto"} if len(names) > 15 else {}
        return widgets.VBox(boxes, layout=widgets.Layout(margin="0 24px 0 0", **scrolling))

    @synchronized
    def _on_toggle(self, name: str, failed: bool) -> None:
        if failed != (name in self._failed_components):
            self.set(name, failed)

    def _refresh(self) -> None:
        if self._container is None:
            return
        for name, box in self._boxes.items():
            box.value = name in self._failed_components
        self._verdicts.value = self.table()
        self._image.add_class(STALE_CSS_CLASS)
        self._diagram_worker.submit((self._get_diagram_states(), self.describe()))

    def __repr__(self) -> str:
        return f"FailurePanel of {self.topology.name}. {self.describe()}"
