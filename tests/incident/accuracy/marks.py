"""What answers to incidents of known cause come to: ranks, false alarms, calibration; beside chance and a baseline."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from random import Random
from typing import Any

from meshlab.incident.cases import NOTHING, Truth, entries_of, holds
from meshlab.model import State, Timeline, Topology


@dataclass(frozen=True)
class Mark:
    """One answer. `place` is that of the entry that holds the truth; `by_name` whether the first is called as it is.

    `said` is the probability of the first entry, `among` how many causes it stands for, `of` how many there are.
    `edges` says of each edge of the first entry's chain whether it is true.
    """

    name: str
    sort: str
    place: int | None
    by_name: bool
    said: float
    first: str
    among: int
    of: int
    baseline: bool
    edges: tuple[bool, ...] = ()


def mark(
    name: str, truths: Sequence[Truth], told: Mapping[str, Any], seen: Timeline, topology: Topology, of: int
) -> Mark:
    """Judges a ranking; a truth without a kind is one that nobody can name."""
    entries = entries_of(told)
    place = next((n for n, one in enumerate(entries, 1) if holds(one, truths, topology)), None)
    first = entries[0]
    kinds = [one.kind for one in truths]
    sort = "quiet" if kinds == [NOTHING] else "other" if kinds == [""] else "two" if len(kinds) > 1 else "one"
    return Mark(
        name,
        sort,
        place,
        holds({**first, "alike": ()}, truths, topology),
        first["probability"],
        first["name"],
        1 + len(first.get("alike", ())),
        of,
        set(truths) == _the_silent_are_lost(seen, topology),
        tuple(_edges(first, truths, topology)) if sort == "two" else (),
    )


def _the_silent_are_lost(seen: Timeline, topology: Topology) -> set[Truth]:
    """The trivial baseline: who was silent for five seconds is lost, and else nothing failed."""
    silent = (
        m.name
        for m in topology.machines
        if any(i.state is State.UNREACHABLE and i.length > 5 for i in seen.of(m.name))
    )
    return {Truth("machine-lost", (name,)) for name in silent} or {Truth(NOTHING)}


def _edges(entry: Mapping[str, Any], truths: Sequence[Truth], topology: Topology) -> Iterator[bool]:
    """An edge is true where a fault of its kind was on what the component runs on; the two faults are independent."""
    masters = {one.name for one in topology.control_plane}
    on = {one.name: {one.name, *one.machines} for one in topology.workloads}
    on |= {one.name: set(one.voters) for one in topology.raft_groups}
    on |= dict.fromkeys(masters, masters)  # one that is left alone is not ready
    on |= {"kubernetes-api": masters, "management": {"omni"}}
    for link in (one for one in entry.get("chain", ()) if one["caused_by"]):
        name = link["components"][0]
        hit = {part for one in truths if one.kind == link["caused_by"] for part in one.components}
        hit |= {one.name for part in hit if part not in on for one in topology.machines_in(part)}
        yield bool(hit & on.get(name, {name})) or (name == "mesh" and bool(hit))


def share(marks: Sequence[Mark], places: int) -> float:
    return sum(one.place is not None and one.place <= places for one in marks) / max(1, len(marks))


def reliability(marks: Sequence[Mark]) -> list[tuple[float, float, int]]:
    """Gives for answers of about the same probability: its mean, the share that was right, how many there are."""
    bins = ([one for one in marks if min(9, int(10 * one.said)) == number] for number in range(10))
    return [(sum(one.said for one in own) / len(own), share(own, 1), len(own)) for own in bins if own]


def calibration_error(marks: Sequence[Mark]) -> float:
    """Gives how far what was said is from how often it was right, over ten bins (ECE)."""
    return sum(abs(said - right) * count for said, right, count in reliability(marks)) / max(1, len(marks))


def by_chance(marks: Sequence[Mark], draws: int = 200) -> tuple[float, float]:
    """Gives median and 95th percentile of the ECE of as many answers that are right as often as they say."""
    dice = Random(0)
    errors = sorted(
        calibration_error([replace(one, place=1 if dice.random() < one.said else None) for one in marks])
        for _ in range(draws)
    )
    return errors[draws // 2], errors[draws * 95 // 100]


def table(marks: Sequence[Mark]) -> str:
    """Gives all of it for the docs, and what was missed."""
    lines = [
        "| incidents | n | first | by its own name | first three | baseline | chance |",
        "|---" * 7 + "|",
    ]
    for sort in ("one", "two", "other", "quiet", "all"):
        if own := [one for one in marks if sort in (one.sort, "all")]:
            chance = sum(one.among / one.of ** (2 if one.sort == "two" else 1) for one in own) / len(own)
            named, baseline = (
                sum(getattr(one, what) for one in own) / len(own) for what in ("by_name", "baseline")
            )
            shares = (share(own, 1), named, share(own, 3), baseline, chance)
            lines.append(f"| {sort} | {len(own)} | {' | '.join(f'{100 * one:.1f} %' for one in shares)} |")
    edges = [edge for one in marks for edge in one.edges]
    lines += [f"true edges: {sum(edges)} of {len(edges)}; ECE {calibration_error(marks):.3f}"]
    lines += ["a calibrated ranking would have {:.3f}, and up to {:.3f}".format(*by_chance(marks))]
    lines += [f"| {said:.0%} | {right:.0%} | {count} |" for said, right, count in reliability(marks)]
    lines += [
        f"{one.name}: place {one.place}; {one.first} ({one.said:.2f})" for one in marks if one.place != 1
    ]
    return "\n".join(lines)
