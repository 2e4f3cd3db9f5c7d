"""What a chain node has on its disk: a database that is damaged, no room for more, another state than the network's."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from meshlab.incident.detect.chains.nodes import called, component, nodes
from meshlab.incident.detect.interface import Evidence, Finding, distinct, places, span
from meshlab.incident.detect.values import number
from meshlab.incident.detect.words import times
from meshlab.incident.store.rows import Row
from meshlab.model.states import State


def full(evidence: Evidence) -> Iterator[Finding]:
    """A disk that is full under a chain node: it ends itself, or stands and does not go on when there is room again."""
    for node, rows in nodes(evidence, distinct(evidence.of("nospace"))).items():
        text = f"the disk that {called(rows[0], node)} writes to is full ({times(len(rows))})"
        ended = [
            row for row in evidence.of("stopped", "crash") if _soon(rows, row) and row.actor == rows[0].actor
        ]
        text += "; the process exited" if ended else ""
        start, _ = span(rows)
        state = State.DOWN if ended else State.DEGRADED
        proof = places([*rows[:3], *ended[:1], *rows])
        yield Finding("nospace", component(evidence, node), text, start, None, state, proof, "full-disk")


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
        text = (
            f"{called(other[0], node)} computed a different hash for slot {slot} than the network confirmed"
        )
        text += f" ({times(len(other))}): its software or its accounts differ from the network's"
        start, _ = span(other)
        yield Finding("bad-block", component(evidence, node), text, start, None, State.SYNCING, places(other))


def _soon(rows: Sequence[Row], other: Row) -> bool:
    """Tells whether something was within the minutes in which a node ends itself."""
    return other.dated and any(row.dated and 0 <= other.time - row.time < ENDS_S for row in rows)


ENDS_S = 300.0
