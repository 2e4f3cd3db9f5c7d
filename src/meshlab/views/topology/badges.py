"""The badges on a card: what runs on its machines, and which members of a pool are unhealthy."""

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass

from meshlab.model import State, Topology
from meshlab.model.components import LoadBalancer
from meshlab.model.profiles import PROFILES
from meshlab.model.resolved_design import resolve
from meshlab.model.scheduling import Placement
from meshlab.views import style
from meshlab.views.topology.pools import Card
from meshlab.views.topology.replicas import describe_replicas
from meshlab.views.topology.text import estimate_width, truncate, truncate_name

BADGE_POINTS = 7.0
BADGE_GAP = 0.06
MAX_NAMED_MEMBERS = 5
"""How many unhealthy members of a pool are named. The others are counted by state."""
_MAX_NAMED_WORKLOADS = 3
_PLAIN_FILL = "#e3e8ee"


@dataclass(frozen=True)
class Badge:
    """A small coloured label. Clicking it acts on the component `target`, if there is one."""

    text: str
    fill: str
    text_colour: str
    outlined: bool = False
    target: str = ""

    @property
    def width(self) -> float:
        return estimate_width(self.text, BADGE_POINTS) + 0.14


def arrange_badges(
    topology: Topology,
    card: Card,
    states: Mapping[str, State],
    card_width: float,
    placement: Placement | None,
    *,
    plain: bool = False,
    only_states: bool = False,
) -> list[list[Badge]]:
    """Return a card's badges in rows that fit its width.

    `plain` badges have no colours. With `only_states`, only those that show a state have one.
    """
    text_width = card_width - 0.4
    badges = _list_unhealthy_members(card, states, text_width) if card.is_pool else []
    if not card.is_mixed:
        badges += _list_services(topology, card, states)
    for index, badge in enumerate(badges):
        if plain or (only_states and not badge.outlined):
            badges[index] = Badge(badge.text, _PLAIN_FILL, style.TEXT_COLOUR)
    for label in _list_plain_labels(topology, card, placement):
        state = states.get(label, State.UP)
        text = truncate(label if state.serving else f"{label}: {state}", text_width, BADGE_POINTS)
        is_plain = plain or state.serving
        badges.append(
            Badge(text, _PLAIN_FILL, style.TEXT_COLOUR) if is_plain else _make_state_badge(text, state)
        )
    rows: list[list[Badge]] = []
    remaining_width = 0.0
    for badge in badges:
        if not rows or badge.width > remaining_width:
            rows.append([])
            remaining_width = card_width - 0.22
        rows[-1].append(badge)
        remaining_width -= badge.width + BADGE_GAP
    return rows


def _make_state_badge(text: str, state: State, target: str = "") -> Badge:
    state_style = style.get_state_style(state)
    return Badge(text, state_style.colour, state_style.text, True, target)


def _list_unhealthy_members(card: Card, states: Mapping[str, State], width: float) -> list[Badge]:
    names = [machine.name for machine in card.machines if states.get(machine.name, State.UP) is not State.UP]
    if len(names) == len(card.machines) and len({states[name] for name in names}) == 1:
        return [_make_state_badge(f"all {len(names):,} {states[names[0]]}", states[names[0]])]
    names.sort(key=lambda name: -states[name].severity)
    badges = []
    for name in names[:MAX_NAMED_MEMBERS]:
        suffix = f": {states[name]}"
        label = truncate_name(name, width - estimate_width(suffix, BADGE_POINTS), BADGE_POINTS)
        badges.append(_make_state_badge(label + suffix, states[name], name))
    counts = Counter(states[name] for name in names[MAX_NAMED_MEMBERS:])
    return badges + [_make_state_badge(f"{count:,} more {state}", state) for state, count in counts.items()]


def _list_services(topology: Topology, card: Card, states: Mapping[str, State]) -> list[Badge]:
    machine = card.machines[0]
    names = [member.name for member in card.machines]
    badges = []
    if any(machine.name in group.voters for group in topology.raft_groups if group.engine == "etcd"):
        badges.append(Badge("etcd", *style.BADGE_COLOURS["etcd"]))
    if any(machine.name in service.members for service in topology.services if service.role == "api"):
        badges.append(Badge("API", *style.BADGE_COLOURS["api"]))
    for workload in topology.workloads:
        if machine.name not in workload.machines:
            continue
        title = PROFILES[workload.role].title
        pod_state = states.get(f"{workload.name}@{machine.name}", State.UP)
        if workload.role == "vault" and not (pod_state.serving or card.is_pool):
            badges.append(_make_state_badge(f"Vault: {pod_state}", pod_state))
        elif workload.role == "vault":  # its state is on the rail of its Raft group
            badges.append(Badge("Vault", *style.BADGE_COLOURS["vault"]))
        elif description := describe_replicas(topology, workload, names, states):
            label, state = description
            badges.append(_make_state_badge(f"{title}: {label}", state))
        elif workload.starts and workload in resolve(topology).planned:
            badges.append(Badge(f"{title}: planned", _PLAIN_FILL, style.TEXT_COLOUR))
        else:
            badges.append(Badge(title, *style.BADGE_COLOURS[workload.role]))
    return badges


def _list_plain_labels(topology: Topology, card: Card, placement: Placement | None) -> list[str]:
    """List the card's load balancers, host and application pods."""
    names = {machine.name for machine in card.machines}
    balancers = topology.get_components(LoadBalancer)
    labels = [f"via {balancer.name}" for balancer in balancers if names.issubset(balancer.targets)]
    if card.machines[0].host and not card.is_mixed:
        labels.append(f"on {card.machines[0].host}")
    pods: Counter[str] = Counter()
    if placement is not None:
        for machine in card.machines:
            pods.update(placement.pods_on(machine.name))
    applications = [name for name in pods if not topology.workload(name).role]
    if len(applications) <= _MAX_NAMED_WORKLOADS:
        return labels + applications
    return [*labels, f"{sum(pods[name] for name in applications):,} pods"]
