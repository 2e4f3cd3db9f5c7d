"""The report's N+1 answer: when it ends, what each loss does today, and the changes that keep it."""

from __future__ import annotations

from meshlab.planning.report import formatting
from meshlab.planning.report.answers import Answers
from meshlab.planning.report.chapters.sources import Sources
from meshlab.planning.report.document import Basis, Block, Section, Sentence, Table, numbered

MAX_ROWS = 30
_MARKS = {False: "✖ no", None: "▲ unknown", True: "● yes"}


def basis(a: Answers, s: Sources) -> Basis:
    """Cite the inputs of the N+1 answer."""
    counts = (
        formatting.counted(len(a.topology.all_workloads), "workload"),
        formatting.counted(len(a.topology.machines), "node"),
    )
    growth = ", ".join(a.sizing.headroom.basis if a.sizing else ()) or "none"
    return s.basis(
        "n-plus-one",
        s.stated("requests and node sizes", " on ".join(counts)),
        s.asked("growth data", growth),
        s.asked("horizon", formatting.span(a.horizon)),
    )


def lead(a: Answers, s: Sources) -> list[Sentence]:
    """Return the report's opening sentences."""
    return [Sentence(numbered(". ".join(a.sizing.lines) + ".", basis(a, s)), lead=True)] if a.sizing else []


def section(a: Answers, s: Sources) -> Section | None:
    """Return the N+1 table, failures first, and the options."""
    if a.sizing is None:
        return None
    cited = basis(a, s)

    def table(caption: str, headings: tuple[str, ...], rows: list[tuple[str, ...]]) -> Table:
        caption += f"; {MAX_ROWS} of {len(rows)} shown" if len(rows) > MAX_ROWS else ""
        cells = tuple(tuple(numbered(cell, cited) for cell in row) for row in rows[:MAX_ROWS])
        return Table(numbered(caption, cited), headings, cells)

    ordered = sorted(a.losses, key=lambda loss: (list(_MARKS).index(loss.survives), not loss.unavailable))
    blocks: list[Block] = [
        table(
            "Each single loss at today's requests, failures first",
            ("lost", "quorum and capacity", "pods moved", "what does not recover"),
            [(f"{x.domain} {x.name}", _MARKS[x.survives], str(x.moved), x.reason) for x in ordered],
        )
    ]
    if a.sizing.options:
        options: list[tuple[str, ...]] = [(one.description, one.price) for one in a.sizing.options]
        blocks.append(table(f"Changes that give {a.sizing.goal}", ("change", "cost"), options))
    return Section("Loss of a node, host or zone", tuple(blocks))
