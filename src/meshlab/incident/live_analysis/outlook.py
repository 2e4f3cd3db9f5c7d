"""How an incident stands: what is not well, what happened, what the cause may be, what to do and what never to do.

All of it is plain data, for the process that judges is another one than the one that shows.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from meshlab.incident.advise.condition import advised, watched
from meshlab.incident.advise.watched import document
from meshlab.incident.collect.observe.observed import busy
from meshlab.incident.collect.observe.samples import Samples
from meshlab.incident.live_analysis.silence import goes_on, silences
from meshlab.incident.rank.simulation.explain import Explanation
from meshlab.incident.store.events import rfc3339
from meshlab.model import State, Timeline, Topology
from meshlab.planning.advise import Advice

Known = Mapping[str, Any]

SETTLED_S = 30.0
"""A cause that was first in each ranking for so long, while evidence came, is said to be the cause."""
LIKELY = 0.5
SHOWN = 3


class Course:
    """The rankings of an incident so far: whether what comes first still changes."""

    def __init__(self) -> None:
        self._first: frozenset[str] = frozenset()
        self._since = 0.0

    def settled(self, found: Explanation, time: float) -> bool:
        """Takes the ranking of what was known at `time` (seconds), and says whether its first is the cause.

        Causes that cannot be told apart take turns in being first; one of them has to be among the first all along.
        """
        best = found.best
        first = frozenset((best.name, *best.alike)) if found.known and best.fault else frozenset()
        if not self._first & first:
            self._first = first
            self._since = time
        self._first &= first
        return bool(first) and best.probability >= LIKELY and time - self._since >= SETTLED_S


def causes(found: Explanation, seen: Timeline, topology: Topology, *, settled: bool) -> dict[str, Any]:
    """Gives a ranking as it stands; advice that goes by the cause only where that is settled."""
    told = document(found, seen, topology)
    return {
        "quiet": told["quiet"],
        "settled": settled,
        "causes": [
            {"name": one["name"], "probability": one["probability"], "alike": one["alike"]}
            for one in told["causes"][:SHOWN]
        ],
        "none_of_these": told["none_of_these"],
        "nothing_failed": told["nothing_failed"],
        "decide_by": told["decide_by"],
        "advice": told["advice"] if settled else [],
    }


def state(samples: Samples, seen: Timeline, topology: Topology) -> dict[str, Any]:
    """Gives how an incident stands; `seen` is what is known of the samples (`heard`)."""
    epoch = samples.epoch
    do, never = _advice(*advised(watched(seen, topology), topology)) if seen.horizon > 0 else ([], [])
    return {
        "at": rfc3339(epoch + seen.horizon),
        "watched_s": samples.horizon,
        "silent_since": rfc3339(epoch + silences(samples)[-1][0]) if goes_on(samples) else None,
        "not_well": {
            one.component: {"state": str(one.state), "since": rfc3339(epoch + one.start), "why": one.cause}
            for one in seen.intervals
            if one.end >= seen.horizon and one.state is not State.UP
        },
        "happened": [
            {"at": rfc3339(epoch + time), "component": component, "text": text}
            for time, component, text in sorted(_happened(seen))
        ],
        "parts": len(seen.components),
        "notes": list(busy(samples)),
        "do": do,
        "never": never,
    }


def joined(known: Known, ranking: Known | None) -> dict[str, Any]:
    """Gives a state with the latest ranking (None: nobody has looked for a cause yet) and what follows from it."""
    advice = ranking["advice"] if ranking else []

    def each_once(key: str) -> list[dict[str, str]]:
        why = {one[key]: one["why"] for one in (*advice, *known[key]) if one[key]}
        return [{key: text, "why": reason} for text, reason in why.items()]

    return {**known, "ranking": ranking, "do": each_once("do"), "never": each_once("never")}


def _happened(seen: Timeline) -> Iterator[tuple[float, str, str]]:
    """Each part that was not well any more, or well again, and each event since the watch began."""
    troubled = set()
    for one in seen.intervals:
        odd = one.state is not State.UP
        if odd or one.component in troubled:
            yield one.start, one.component, f"{one.state}: {one.cause}" if one.cause else str(one.state)
        if odd:
            troubled.add(one.component)
    yield from ((one.time, one.component, one.text) for one in seen.events if one.time > 0)


def _advice(
    parts: tuple[dict[str, str], ...], groups: tuple[Advice, ...]
) -> tuple[list[dict[str, str]], list[dict[str, str]]]:
    """Gives what to do and what never to do, each once: etcd and Vault often forbid the same."""
    do = {one["do"]: one["why"] for one in parts}
    never = {one["never"]: one["why"] for one in parts if one["never"]}
    for group in groups:
        for action in group.actions[:1]:
            do.setdefault(action.what, action.why)
        for one in group.prohibitions:
            never.setdefault(f"do not {one.what}", one.why)
    return (
        [{"do": what, "why": why} for what, why in do.items()],
        [{"never": what, "why": why} for what, why in never.items()],
    )
