"""Accessible HTML for component states and status lines. Colour is never the only indicator."""

from meshlab.base.reporting.html import Cell
from meshlab.model import State
from meshlab.views.style import get_state_style

STATE_SYMBOLS = {
    State.UP: "●",
    State.DEGRADED: "◐",
    State.SYNCING: "▷",
    State.BOOTING: "△",
    State.NO_LEADER: "◇",
    State.UNREACHABLE: "✚",
    State.SEALED: "■",
    State.NO_QUORUM: "✖",
    State.DOWN: "▼",
    State.NOT_BUILT: "○",
}


def make_state_cell(state: State | None) -> Cell:
    """Return a table cell with a state's symbol, name and colour."""
    if state is None:
        return Cell("– no data", style="white-space:nowrap")
    style = (
        f"white-space:nowrap;background:{get_state_style(state).colour};color:{get_state_style(state).text}"
    )
    return Cell(f"{STATE_SYMBOLS[state]} {state.value}", style=style)


def render_status(markup: str, *, is_error: bool = False, is_warning: bool = False) -> str:
    """Wrap trusted HTML in a status line that screen readers announce."""
    if is_error or is_warning:
        return f'<div role="alert" class="meshlab-status {"bad" if is_error else "warning"}">{markup}</div>'
    return f'<div role="status" class="meshlab-status">{markup}</div>'
