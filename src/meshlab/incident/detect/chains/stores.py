"""What a chain node has on its disk: a database that is damaged, no room for more, another state than the network's."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from meshlab.incident.detect.chains.nodes import called, component, nodes
from meshlab.incident.detect.interface import Evidence, Finding, distinct, places, span
from meshlab.incident.detect.values import number
from meshlab.incident.detect.words import times
from meshlab.incident.store.rows import Row
from meshlab.model.states import State

MOST_QUOTED = 160


def full(evidence: Evidence) -> Iterator[Finding]:
    """A disk that is full under a chain node: it ends itself, or stands and does not go on when there is room again."""
    for node, rows in nodes(evidence, distinct(evidence.of("nospace"))).items():
        text = f"the disk that {called(rows[0], node)} writes to is full ({times(len(rows))})"
        ended = [
            row for row in evidence.of("stopped", "crash") if _soon(rows, row) and row.actor == rows[0].actor
        ]
        text += "; it ended itself" if ended else ""
        start, _ = span(rows)
        state = State.DOWN if ended else State.DEGRADED
        proof = places([*rows[:3], *ended[:1], *rows])
        yield Finding("nospace", component(evidence, node), text, start, None, state, proof, "full-disk")


def damaged(evidence: Evidence) -> Iterator[Finding]:
    """A chain node whose own database is damaged, mostly by a hard end: it cannot start, or refuses each new block.

    The chain is on every other node: a new copy is had from a snapshot, and nothing is to be rescued.
    """
    for node, rows in nodes(evidence, distinct(evidence.of("corrupt"))).items():
        start, _ = span(rows)
        begins = rows[0].actor == "solana" and "napshot" in rows[0].text
        text = f"the {'snapshot' if begins else 'database'} of {called(rows[0], node)} is damaged"
        text += f"{', or does not fit' * begins}: {_quoted(rows[0].text)}"
        name, fault = component(evidence, node), "bad-snapshot" if begins else "damaged-chain"
        yield Finding("corrupt", name, text, start, None, State.DOWN, places(rows), fault)


def other_state(evidence: Evidence) -> Iterator[Finding]:
    """A validator of Solana that came to another state of a slot than the network confirmed.

    It throws its version away and tries again, up to ten times (core/src/replay_stage.rs); a hash that stays another
    means that its software or its accounts differ from those of the others.
    """
    for node, rows in nodes(evidence, distinct(evidence.of("bad-block", "crash"))).items():
        other = [row for row in rows if row.keys.get("theirs")]
        if not other:
            continue
        slot = int(number(other[-1], "slot"))
        text = f"{called(other[0], node)} has another version of slot {slot} than its network confirmed"
        text += f" ({times(len(other))}): its software or its accounts differ from those of the others"
        start, _ = span(other)
        yield Finding("bad-block", component(evidence, node), text, start, None, State.SYNCING, places(other))


def twice(evidence: Evidence) -> Iterator[Finding]:
    """A validator whose identity runs a second time elsewhere: the older one ends itself, as both would vote."""
    for node, rows in nodes(
        evidence, [row for row in evidence.of("unhealthy") if row.keys.get("twice")]
    ).items():
        text = f"{called(rows[0], node)} saw its own identity run a second time elsewhere"
        start, _ = span(rows)
        name = component(evidence, node)
        yield Finding("unhealthy", name, text, start, None, State.DOWN, places(rows), "duplicate-identity")


def _soon(rows: Sequence[Row], other: Row) -> bool:
    """Tells whether something was within the minutes in which a node ends itself."""
    return other.dated and any(row.dated and 0 <= other.time - row.time < ENDS_S for row in rows)


def _quoted(text: str) -> str:
    line = text.split("\n", 1)[0]
    return line if len(line) <= MOST_QUOTED else f"{line[:MOST_QUOTED]} …"


ENDS_S = 300.0
