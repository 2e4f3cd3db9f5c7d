"""The machines in the picture of a topology: a card for each, with badges for what runs on it."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING

from meshlab.model import Machine, State, Topology
from meshlab.model.components import LoadBalancer
from meshlab.model.profiles import PROFILES
from meshlab.model.units import humanize_bytes
from meshlab.views import style
from meshlab.views.topology.layout import BADGE_HEIGHT, Box
from meshlab.views.topology.sheet import Sheet, short, text_width, tint

if TYPE_CHECKING:
    from meshlab.model.scheduling import Placement

_NAMED_WORKLOADS = 3
_PLAIN = "#e3e8ee"


@dataclass(frozen=True)
class Badge:
    """One thing that runs on a machine: its name, and how it is drawn."""

    text: str
    fill: str
    ink: str
    hatch: str = ""

    @property
    def width(self) -> float:
        return text_width(self.text, 7.0) + 0.14


def badge_rows(
    topology: Topology,
    machine: Machine,
    states: Mapping[str, State],
    card_width: float,
    placement: Placement | None = None,
) -> list[list[Badge]]:
    """Gives a machine's badges, in rows that fit its card."""
    labels = [
        f"via {one.name}" for one in topology.get_components(LoadBalancer) if machine.name in one.targets
    ]
    labels += [f"on {machine.host}"] if machine.host else []
    pods = placement.pods_on(machine.name) if placement else {}
    names = [name for name in pods if not topology.workload(name).role]
    labels += names if len(names) <= _NAMED_WORKLOADS else [f"{sum(pods[name] for name in names)} pods"]
    plain = [Badge(short(label, card_width - 0.4, 7), _PLAIN, style.TEXT_COLOUR) for label in labels]
    return _in_rows([*_badges(topology, machine, states), *plain], card_width - 0.22)


def _badges(topology: Topology, machine: Machine, states: Mapping[str, State]) -> list[Badge]:
    found = []
    if any(machine.name in g.voters for g in topology.raft_groups if g.engine == "etcd"):
        found.append(Badge("etcd", *style.BADGE_COLOURS["etcd"]))
    if any(machine.name in s.members for s in topology.services if s.role == "api"):
        found.append(Badge("API", *style.BADGE_COLOURS["api"]))
    for workload in topology.workloads:
        if machine.name not in workload.machines:
            continue
        if workload.role == "vault":
            found.append(Badge("Vault", *style.BADGE_COLOURS["vault"]))
            continue
        state = states.get(workload.name)
        name = PROFILES[workload.role].title
        if state is None or state is State.UP:
            found.append(Badge(name, *style.BADGE_COLOURS[workload.role]))
        else:
            look = style.get_state_style(state)
            found.append(Badge(f"{name}: {state}", look.colour, look.text, look.hatch))
    return found


def _in_rows(badges: list[Badge], width: float) -> list[list[Badge]]:
    rows: list[list[Badge]] = []
    left = 0.0
    for badge in badges:
        if not rows or badge.width > left:
            rows.append([])
            left = width
        rows[-1].append(badge)
        left -= badge.width + 0.06
    return rows


def draw_card(sheet: Sheet, machine: Machine, box: Box, rows: list[list[Badge]]) -> None:
    """A machine's card: name, state, size, address, and its badges."""
    state = sheet.states.get(machine.name)
    look = style.get_state_style(state)
    serving = state is None or state.serving
    fill = style.BACKGROUND_COLOUR if state is None or state is State.UP else tint(look.colour, 0.25)
    edge = style.MUTED_COLOUR if serving else look.colour
    sheet.box(box, fill=fill, edge=edge, line=0.9 if serving else 1.8, z=3)
    if state is not None:
        strip = Box(box.x + 0.015, box.y + 0.05, 0.085, box.height - 0.10)
        sheet.box(
            strip,
            fill=look.colour,
            edge=style.BACKGROUND_COLOUR,
            hatch=look.hatch,
            line=0.3,
            radius=0.02,
            z=3.5,
        )
    left = box.x + 0.14
    flagged = state if state is not State.UP else None
    if sheet.layout.compact:
        sheet.text(left, box.y + 0.16, short(machine.name, box.width - 0.2, 9.5), 8.5, bold=True)
        begin = sheet.chip(box.right - 0.07, box.y + 0.35, flagged)
        sheet.text(left, box.y + 0.36, short(machine.address, begin - left, 7), 7, colour=style.MUTED_COLOUR)
    else:
        _full_head(sheet, machine, box, left, flagged)
    _draw_badges(sheet, rows, left, box.y + sheet.layout.sizes.card_head - 0.01)


def _full_head(sheet: Sheet, machine: Machine, box: Box, left: float, state: State | None) -> None:
    begin = sheet.chip(box.right - 0.07, box.y + 0.16, state)
    sheet.text(left, box.y + 0.16, short(machine.name, begin - left - 0.05, 10), 8.5, bold=True)
    parts = [
        machine.instance_type or (f"{machine.cores} cores" if machine.cores else ""),
        humanize_bytes(machine.memory) if machine.memory else "",
    ]
    where = " · ".join(filter(None, [machine.address, "behind NAT" if machine.nat else ""]))
    about = " · ".join(filter(None, parts))
    sheet.text(left, box.y + 0.36, short(about, box.width - 0.2, 7), 7, colour=style.MUTED_COLOUR)
    sheet.text(left, box.y + 0.52, short(where, box.width - 0.2, 7), 7, colour=style.MUTED_COLOUR)


def _draw_badges(sheet: Sheet, rows: list[list[Badge]], left: float, y: float) -> None:
    for row in rows:
        x = left
        for badge in row:
            place = Box(x, y, badge.width, BADGE_HEIGHT)
            line = 0.6 if badge.hatch else 0.0
            sheet.box(place, fill=badge.fill, edge=style.TEXT_COLOUR, line=line, radius=0.05, z=4)
            sheet.text(place.middle, y + BADGE_HEIGHT / 2, badge.text, 7, colour=badge.ink, ha="center")
            x += badge.width + 0.06
        y += BADGE_HEIGHT + 0.05


def draw_more(sheet: Sheet, box: Box, hidden: tuple[str, ...]) -> None:
    """The last card of a place with too many machines: how many are not drawn, and how many of those are not up."""
    sheet.box(box, fill=style.BACKGROUND_COLOUR, edge=style.MUTED_COLOUR, dashed=True, z=3)
    sheet.text(box.middle, box.y + box.height * 0.36, f"and {len(hidden)} more", 8.5, bold=True, ha="center")
    bad = sum(sheet.states.get(name, State.UP) is not State.UP for name in hidden)
    told = f"{bad} unhealthy" if bad else f"{hidden[0]} to {hidden[-1]}"
    sheet.text(
        box.middle,
        box.y + box.height * 0.64,
        short(told, 1.6, 6.5),
        6.5,
        colour=style.MUTED_COLOUR,
        ha="center",
    )
