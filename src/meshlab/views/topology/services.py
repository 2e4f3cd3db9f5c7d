"""What serves in the picture of a topology: the raft groups as rails under their voters, the row of services."""

from __future__ import annotations

from collections.abc import Mapping

from meshlab.model import RaftGroup, State, Topology
from meshlab.views import style
from meshlab.views.shortlist import most_affected
from meshlab.views.topology.layout import SiteLayout
from meshlab.views.topology.sheet import Sheet, short, text_width


def draw_rails(sheet: Sheet) -> None:
    """Each raft group as a rail under its voters: a ring at each voter, the quorum in words."""
    for k, group in enumerate(sheet.topology.raft_groups):
        boxes = [sheet.layout.cards[v] for v in group.voters if v in sheet.layout.cards]
        home = _home(sheet, group.name)
        y = home.rails[group.name] if home else sheet.layout.rails[group.name]
        if not boxes:
            continue
        colour = style.BADGE_COLOURS["etcd" if group.engine == "etcd" else "vault"][0]
        lanes = []
        for voter in group.voters:
            if voter not in sheet.layout.cards:
                continue
            box = sheet.layout.cards[voter]
            lane = box.x - 0.085 - 0.10 * (k % 2)
            height = box.y + 0.38 + 0.28 * k % max(0.3, box.height - 0.5)
            lanes.append(lane)
            gone = sheet.states.get(voter)
            lost = gone is not None and not gone.serving
            sheet.line(
                [(box.x, height), (lane, height), (lane, y)],
                colour,
                1.3,
                z=2.5,
                dash=":" if lost else "-",
            )
            sheet.ring(box.x, height, colour, lost)
        sheet.line([(min(lanes), y), (max(lanes), y)], colour, 1.8, z=2.5)
        word = _quorum(sheet, group)
        beside = [
            other
            for other in sheet.topology.raft_groups
            if _home(sheet, other.name) == _home(sheet, group.name)
        ]
        x = (
            max(sheet.layout.cards[v].x for other in beside for v in other.voters if v in sheet.layout.cards)
            + 0.04
        )
        sheet.line([(max(lanes), y), (x - 0.07, y)], colour, 1.8, z=2.5)
        sheet.text(x, y, word, 7.5, colour=colour, bold=True)
        state = sheet.states.get(group.name)
        if state is not None and not sheet.layout.compact:
            begin = x + text_width(word, 7.5) * 1.08 + 0.1
            sheet.chip(begin + text_width(str(state), 6.5) + 0.13, y, state)


def _quorum(sheet: Sheet, group: RaftGroup) -> str:
    """What a raft group needs and, where the state of all its voters is known, what it has."""
    count = len(group.voters)
    known = [sheet.states[v] for v in group.voters if v in sheet.states]
    if len(known) < count:
        return f"{group.name}: quorum {group.quorum} of {count}"
    return f"{group.name}: {sum(s.serving for s in known)} of {count}, needs {group.quorum}"


def _home(sheet: Sheet, group: str) -> SiteLayout | None:
    """The site that a raft group's rail is in; None where its voters are in several."""
    return next((site for site in sheet.layout.sites if group in site.rails), None)


def shown_services(topology: Topology, states: Mapping[str, State]) -> list[str]:
    """Return the services of known state to list, with only the worst of many workloads."""
    severity = {name: states[name].severity for name in topology.service_names if name in states}
    return most_affected(topology, severity, 9)


def draw_services(sheet: Sheet) -> None:
    """Draw the state of each of `shown_services`, and count the others."""
    known = shown_services(sheet.topology, sheet.states)
    rest = [
        sheet.states[name]
        for name in sheet.topology.service_names
        if name in sheet.states and name not in known
    ]
    y = sheet.layout.services + 0.16
    sizes = sheet.layout.sizes
    if known and not sheet.layout.compact:
        sheet.text(0.24, y, "Services", 8, bold=True)
    for i in range(len(known) + bool(rest)):
        row, column = divmod(i, sheet.layout.services_per_row)
        x = sizes.service_indent + column * sizes.service_width
        line = y + row * 0.27
        if i == len(known):
            text = f"{len(rest)} more ({sum(not state.serving for state in rest)} down)"
            sheet.text(x, line, text, 7.5, colour=style.MUTED_COLOUR)
            break
        state = sheet.states[known[i]]
        chip = 0.22 + text_width(str(state), 6.5)
        name = short(known[i], max(sizes.service_width - chip - 0.1, text_width("kubernetes-api ", 7.5)), 7.5)
        sheet.text(x, line, name, 7.5)
        sheet.chip(x + text_width(name, 7.5) * 1.05 + chip, line, state)
