"""Turn a topology and the states of its components into the shapes of a diagram."""

from collections.abc import Iterable, Mapping

from meshlab.model import Interval, Machine, Site, State, Topology, Zone
from meshlab.model.components import Uplink
from meshlab.model.failover import initial_placement
from meshlab.simulate.verdict.outcome import Outcome
from meshlab.views.topology.badges import arrange_badges
from meshlab.views.topology.canvas import Canvas, Mark
from meshlab.views.topology.dependencies import DependencyFocus, draw_dependencies
from meshlab.views.topology.layout import COMPACT, FULL, NARROW, compute_layout
from meshlab.views.topology.links import draw_site_links, draw_site_mesh, list_drawn_links
from meshlab.views.topology.machines import draw_card, measure_card_height
from meshlab.views.topology.places import draw_providers, draw_site, draw_title
from meshlab.views.topology.pools import group_machines
from meshlab.views.topology.replicas import mark_replicas
from meshlab.views.topology.services import (
    draw_other_components,
    draw_rails,
    draw_services,
    list_common_causes,
    select_other_components,
    select_services,
    select_workloads,
)
from meshlab.views.topology.shapes import Drawing
from meshlab.views.topology.users import draw_users


class TopologyDrawer:
    """Draws one topology in any state. Pools and pod placement are computed once.

    Parameters
    ----------
    compact
        Omit details so that the diagram fits beside a panel's controls at the same text size.
    narrow
        Also omit each machine's hardware, and the colours of the chains, whose green would pass for a state.
    list_services
        List the services whose state is known.
    list_healthy_components
        List workloads, providers, clients, proxies, hosts, load balancers and links within a site even when healthy,
        so that they can be clicked.
    show_pods
        Show where application pods normally run.
    marks
        Colours and labels by component. A component that has no shape of its own is listed below the sites.
    """

    def __init__(
        self,
        topology: Topology,
        *,
        compact: bool = False,
        narrow: bool = False,
        list_services: bool = True,
        list_healthy_components: bool = False,
        show_pods: bool = True,
        marks: Mapping[str, Mark] | None = None,
    ) -> None:
        self.topology = topology
        self.cards = group_machines(topology)
        self.placement = initial_placement(topology) if show_pods and topology.applications else None
        self._sizes = NARROW if narrow else COMPACT if compact else FULL
        self._list_services = list_services
        self._list_healthy_components = list_healthy_components
        self._listed_workloads = select_workloads(topology) if list_healthy_components else []
        self.common_causes = list_common_causes(topology) if list_healthy_components else {}
        self._drawn_links = list_drawn_links(topology)
        self._marks = marks or {}

    def _has_shape(self, name: str) -> bool:
        component = self.topology[name]
        return (
            isinstance(component, Machine | Site | Zone | Uplink)
            or component in (self.topology.orchestrator, self.topology.discovery)
            or name in self._drawn_links
        )

    def draw(self, states: Mapping[str, State], focus: DependencyFocus | None = None) -> Drawing:
        """Return the diagram, with the dependencies of `focus`. A component without a state is drawn plain."""
        topology = self.topology
        badge_rows = {
            card.name: arrange_badges(
                topology,
                card,
                states,
                self._sizes.card_width,
                self.placement,
                plain=bool(self._marks),
                only_states=self._sizes is NARROW,
            )
            for card in self.cards
        }
        # The cards of single machines all have the same height.
        machine_rows = max([1, *(len(badge_rows[card.name]) for card in self.cards if not card.is_pool)])
        heights = {
            card.name: measure_card_height(
                card, len(badge_rows[card.name]) if card.is_pool else machine_rows, self._sizes
            )
            for card in self.cards
        }
        services, omitted_note = select_services(topology, states if self._list_services else {})
        components = select_other_components(
            topology, states, {*self._drawn_links, *services}, include_healthy=self._list_healthy_components
        )
        components += [name for name in self._listed_workloads if name not in services]
        components += self.common_causes
        components += [name for name in self._marks if name not in components and not self._has_shape(name)]
        layout = compute_layout(
            topology,
            self.cards,
            heights,
            self._sizes,
            service_count=len(services) + bool(omitted_note),
            component_count=len(components),
        )
        if focus:
            layout.height += focus.height
        canvas = Canvas(topology, states, layout, self._marks)
        draw_title(canvas)
        for site in layout.sites:
            draw_site(canvas, site)
            draw_site_mesh(canvas, site)
        draw_site_links(canvas)
        draw_providers(canvas)
        for card in self.cards:
            draw_card(canvas, card, badge_rows[card.name])
        draw_rails(canvas)
        draw_users(canvas)
        draw_services(canvas, services, omitted_note)
        draw_other_components(canvas, components)
        if focus:
            draw_dependencies(canvas, focus, self.cards)
        return canvas.finish()


def get_states_at(intervals: Iterable[Interval], time: float) -> dict[str, State]:
    """Return the state of each component that has one at this time."""
    return {one.component: one.state for one in intervals if one.start <= time < one.end}


def mark_down(topology: Topology, failed: Iterable[str]) -> dict[str, State]:
    """Return ``down`` for failed components, their contents and NotReady nodes, and ``up`` for the other machines."""
    names = {*failed, *topology.not_ready}
    zones = [zone.name for zone in topology.zones if zone.site in names]
    machines = [machine.name for name in sorted(names) for machine in topology.machines_in(name)]
    running = {machine.name: State.UP for machine in topology.machines}
    return running | dict.fromkeys((*sorted(names), *zones, *machines), State.DOWN)


def mark_outcome(outcome: Outcome) -> dict[str, State]:
    """Return the known states of the services, replicas and machines after a failure."""
    known = {name: state for name, state in outcome.states.items() if name not in outcome.unknown}
    return known | mark_replicas(outcome) | mark_down(outcome.topology, outcome.down)
