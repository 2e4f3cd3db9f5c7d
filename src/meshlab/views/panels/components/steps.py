"""A selectable list of plan steps that shows their states and scrolls to the running step."""

from collections import Counter
from collections.abc import Iterable, Mapping
from pathlib import Path

import anywidget
import traitlets

from meshlab.base.reporting.html import Cell, html_table

STEP_SYMBOLS = {
    "waiting": "○",
    "working": "▶",
    "done": "●",
    "passed": "✔",
    "adopted": "◆",
    "failed": "✖",
    "needs-you": "▲",
    "refused": "■",
}
_LABELS = {"waiting": "pending", "working": "running", "needs-you": "blocked"}


def format_step_state(state: str) -> str:
    """Return the symbol and word displayed for a step state."""
    return f"{STEP_SYMBOLS[state]} {_LABELS.get(state, state)}"


class StepList(anywidget.AnyWidget):
    """Steps grouped by phase.

    `titles` lists ``[step id, title]`` pairs, and `irreversible` lists step ids. `states` and `phases` map step
    ids to states and to phase names. `chosen` is the selected step's id.
    """

    _esm = (Path(__file__).parent / "steps.js").read_text(encoding="utf-8")
    titles: traitlets.List[list[str]] = traitlets.List().tag(sync=True)
    states = traitlets.Dict().tag(sync=True)
    phases = traitlets.Dict().tag(sync=True)
    irreversible: traitlets.List[str] = traitlets.List().tag(sync=True)
    labels = traitlets.Dict({state: format_step_state(state) for state in STEP_SYMBOLS}).tag(sync=True)
    chosen = traitlets.Unicode("").tag(sync=True)


def render_steps(rows: Iterable[tuple[str, str]]) -> str:
    """Render (state, title) pairs as an HTML table."""
    cells = [
        (Cell(format_step_state(state), state, "white-space:nowrap"), Cell(title, style="font-weight:400"))
        for state, title in rows
    ]
    return html_table("meshlab-steps", "", ("state", "step"), cells, header=1, live=False)


def format_state_counts(step_states: Mapping[str, str]) -> str:
    """Summarise step states, for example ``30 done, 48 pending``."""
    counts = Counter(step_states.values())
    order = sorted(STEP_SYMBOLS, key=lambda state: state == "waiting")
    return ", ".join(f"{counts[state]} {_LABELS.get(state, state)}" for state in order if counts[state])
