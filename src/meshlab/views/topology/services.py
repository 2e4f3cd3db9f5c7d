"""Draw Raft groups as rails that join their voters, and the lists of services and other components."""

from collections import Counter
from collections.abc import Collection, Mapping, Sequence

from meshlab.model import RaftGroup, State, Topology
from meshlab.model.components import LoadBalancer
from meshlab.model.dependencies.edges import list_dependencies
from meshlab.model.site_providers import list_site_providers
from meshlab.model.tables.chain_clients import list_running_clients
from meshlab.simulate.verdict.losses import list_proxies
from meshlab.views import style
from meshlab.views.shortlist import list_service_rows, most_affected
from meshlab.views.topology.canvas import Canvas, measure_state_chip
from meshlab.views.topology.layout import ROW_HEIGHT, SiteLayout
from meshlab.views.topology.links import has_path
from meshlab.views.topology.shapes import Box, Line, Rectangle, VoterMarker
from meshlab.views.topology.text import estimate_width, truncate, truncate_name

_MAX_LISTED_WORKLOADS = 9
_MAX_LISTED_COMPONENTS = 12


def draw_rails(canvas: Canvas) -> None:
    """Draw each Raft group as a rail with a marker at every voter, labelled with its quorum."""
    layout = canvas.layout
    for index, group in enumerate(canvas.topology.raft_groups):
        voters = [voter for voter in group.voters if voter in layout.cards]
        if not voters:
            continue
        site = _find_rail_site(canvas, group.name)
        y = site.rails[group.name] if site else layout.rails[group.name]
        colour = style.BADGE_COLOURS["etcd" if group.engine == "etcd" else "vault"][0]
        state = canvas.states.get(group.name)
        line_xs = []
        for voter in voters:
            box = layout.cards[voter]
            line_x = box.x - 0.085 - 0.10 * (index % 2)
            marker_y = (
                box.y + min(0.38, layout.sizes.card_header - 0.12) + 0.28 * index % max(0.3, box.height - 0.5)
            )
            line_xs.append(line_x)
            is_lost = state is State.NOT_BUILT or not canvas.states.get(voter, State.UP).serving
            points = ((box.x, marker_y), (line_x, marker_y), (line_x, y))
            canvas.add(Line(points, colour, 1.3, ":" if is_lost else "-", z=2.5))
            canvas.add(VoterMarker(box.x, marker_y, colour, is_lost))
        # The label starts right of the vertical lines of every group whose rail is next to this one.
        label_x = 0.04 + max(
            layout.cards[voter].x
            for other in canvas.topology.raft_groups
            if _find_rail_site(canvas, other.name) is site
            for voter in other.voters
            if voter in layout.cards
        )
        canvas.add(Line(((min(line_xs), y), (label_x - 0.07, y)), colour, 1.8, z=2.5))
        label = _describe_quorum(canvas, group)
        canvas.add_text(label_x, y, label, 7.5, colour=colour, bold=True)
        if state is not None and not layout.compact:
            chip_left = label_x + estimate_width(label, 7.5) * 1.08 + 0.1
            canvas.add_state_chip(chip_left + measure_state_chip(state), y, state)


def _describe_quorum(canvas: Canvas, group: RaftGroup) -> str:
    """State the quorum size and, if it is known, how many voters are available."""
    count = len(group.voters)
    state = canvas.states.get(group.name)
    available = _count_available(canvas, group)
    if available is not None:
        return f"{group.name}: {available} of {count}, needs {group.quorum}"
    if canvas.layout.compact and state and not state.serving:  # A compact diagram has no chip for it.
        return f"{group.name}: {state}"
    return f"{group.name}: quorum {group.quorum} of {count}"


def _count_available(canvas: Canvas, group: RaftGroup) -> int | None:
    """Count the available voters, or return None if the states of machines and links do not explain the group's."""
    state = canvas.states.get(group.name)
    if state is State.NOT_BUILT:
        return 0
    if state is None or state is State.SEALED:  # A running machine does not imply a running member.
        return None
    if not all(voter in canvas.states for voter in group.voters):
        return None
    running = [voter for voter in group.voters if canvas.states[voter].serving]
    connected = count_connected(canvas.topology, canvas.states, running)
    if state is State.DEGRADED and connected == len(group.voters):
        return None
    has_majority = state.serving or state is State.NO_LEADER
    return connected if has_majority == (connected >= group.quorum) else None


def count_connected(topology: Topology, states: Mapping[str, State], voters: Sequence[str]) -> int:
    """Return the most voters that any one of them reaches, including itself."""
    return max((sum(has_path(topology, states, a, b) for b in voters) for a in voters), default=0)


def _find_rail_site(canvas: Canvas, group: str) -> SiteLayout | None:
    """Return the site that contains a Raft group's rail, or None if its voters span sites."""
    return next((site for site in canvas.layout.sites if group in site.rails), None)


def select_services(topology: Topology, states: Mapping[str, State]) -> tuple[list[str], str]:
    """Return the services to list, with only the worst of many workloads, and a note that counts the others."""
    names = list_service_rows(topology, [name for name in topology.service_names if name in states])
    severity = {name: states[name].severity for name in names}
    listed = most_affected(topology, severity, _MAX_LISTED_WORKLOADS)
    omitted = [states[name] for name in severity if name not in listed]
    down_count = sum(not state.serving for state in omitted)
    return listed, f"{len(omitted)} more ({down_count} down)" if omitted else ""


def draw_services(canvas: Canvas, names: Sequence[str], omitted_note: str) -> None:
    """List services with their states below the sites."""
    column_width = canvas.layout.sizes.list_column_width
    if names and not canvas.layout.compact:
        canvas.add_text(0.24, canvas.layout.services_y + 0.16, "Services", 8, bold=True)
    for index, name in enumerate(names):
        x, y = _locate_list_entry(canvas, canvas.layout.services_y, index)
        state = canvas.states[name]
        chip_width = measure_state_chip(state) + 0.09
        label = truncate(
            name, max(column_width - chip_width - 0.1, estimate_width("kubernetes-api ", 7.5)), 7.5
        )
        canvas.add_text(x, y, label, 7.5)
        right = x + estimate_width(label, 7.5) * 1.05 + chip_width
        canvas.add_state_chip(right, y, state)
        canvas.add_target(name, Box(x - 0.03, y - 0.12, right - x + 0.06, 0.24))
    x, y = _locate_list_entry(canvas, canvas.layout.services_y, len(names))
    canvas.add_text(x, y, omitted_note, 7.5, colour=style.MUTED_COLOUR)


def select_other_components(
    topology: Topology, states: Mapping[str, State], already_drawn: Collection[str], *, include_healthy: bool
) -> list[str]:
    """Return the links, hosts and load balancers that have no shape of their own. Unhealthy ones always count."""
    components = (*topology.links, *topology.get_components(LoadBalancer), *topology.hosts)
    names = [component.name for component in components if component.name not in already_drawn]
    healthy_limit = _MAX_LISTED_COMPONENTS if include_healthy else 0
    return [
        name
        for index, name in enumerate(names)
        if index < healthy_limit or states.get(name, State.UP) is not State.UP
    ]


def list_common_causes(topology: Topology) -> dict[str, str]:
    """Return the kind of each provider, client and proxy, by name. These can fail, but are no components."""
    kinds = {
        "provider": list_site_providers(topology),
        "client": list_running_clients(topology),
        "proxy": list(list_proxies(topology)),
    }
    return {name: kind for kind, names in kinds.items() for name in names if name not in topology}


def select_workloads(topology: Topology) -> list[str]:
    """Return the workloads to list for selection, starting with those that have the most dependencies."""
    edge_counts = Counter(
        name for edge in list_dependencies(topology) for name in (edge.client, edge.service)
    )
    ungrouped = {workload.name for workload in topology.all_workloads if not workload.group}
    names = ungrouped.intersection(topology.service_names)
    return [name for name, _ in edge_counts.most_common() if name in names][:_MAX_LISTED_WORKLOADS]


def draw_other_components(canvas: Canvas, names: Sequence[str]) -> None:
    """List components as small boxes below the services."""
    width = canvas.layout.sizes.list_column_width - 0.06
    kinds = list_common_causes(canvas.topology)
    for index, name in enumerate(names):
        x, y = _locate_list_entry(canvas, canvas.layout.components_y, index)
        draw_component_box(canvas, name, Box(x, y - 0.115, width, 0.23), kinds.get(name, ""))


def draw_component_box(canvas: Canvas, name: str, box: Box, kind: str = "") -> None:
    """Draw a small clickable box with a component's `kind` and name and, unless it is healthy, its state."""
    y = box.y + box.height / 2
    state = canvas.states.get(name, State.UP)
    is_healthy = state is State.UP
    edge = style.MUTED_COLOUR if is_healthy else style.get_state_style(state).colour
    fill = canvas.get_fill(name, style.BACKGROUND_COLOUR)
    canvas.add(Rectangle(box, fill, edge, 0.6 if is_healthy else 1.8, 0.05))
    chip_left = canvas.add_chip(box.right - 0.04, y, name, None if is_healthy else state)
    label = f"{kind} {name}".lstrip()
    canvas.add_text(box.x + 0.07, y, truncate_name(label, chip_left - box.x - 0.09, 7), 7)
    canvas.add_target(name, box, primary=all(target.name != name for target in canvas.targets))


def _locate_list_entry(canvas: Canvas, top: float, index: int) -> tuple[float, float]:
    sizes = canvas.layout.sizes
    row, column = divmod(index, canvas.layout.list_columns)
    return sizes.list_indent + column * sizes.list_column_width, top + 0.16 + row * ROW_HEIGHT
