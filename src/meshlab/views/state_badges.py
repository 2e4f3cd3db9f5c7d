"""Words and shapes for states in HTML: nothing rests on colour alone."""

from __future__ import annotations

import base64
import threading
from html import escape
from io import BytesIO
from typing import TYPE_CHECKING

from meshlab.model import State
from meshlab.reporting.html import Cell
from meshlab.views.style import look

if TYPE_CHECKING:
    from matplotlib.figure import Figure

MARKS = {
    State.UP: "●",
    State.DEGRADED: "◐",
    State.SYNCING: "▷",
    State.BOOTING: "△",
    State.NO_LEADER: "◇",
    State.UNREACHABLE: "✚",
    State.SEALED: "■",
    State.NO_QUORUM: "✖",
    State.DOWN: "▼",
}
"""A shape for every state."""
PIXELS = 100
"""Of the page, for an inch of a figure: text of 6.5 points, the smallest there is, is 9 pixels high."""
_DRAWING = threading.Lock()
"""matplotlib draws for one thread at a time; panels draw behind each other's back."""


def cell(state: State | None) -> Cell:
    """Return a table cell with a state's symbol, name and colour."""
    if state is None:
        return Cell("– no data", style="white-space:nowrap")
    style = f"white-space:nowrap;background:{look(state).colour};color:{look(state).text}"
    return Cell(f"{MARKS[state]} {state.value}", style=style)


def status_html(markup: str, *, bad: bool = False) -> str:
    """Wrap trusted HTML in a status line that screen readers announce."""
    role, kind = ("alert", "meshlab-status bad") if bad else ("status", "meshlab-status")
    return f'<div role="{role}" class="{kind}">{markup}</div>'


def picture_html(picture: bytes, said: str, *, width: int = 0) -> str:
    """Gives a picture (PNG or SVG) as HTML, with what it shows in words for those who do not see it.

    Parameters
    ----------
    width
        How wide it is at most, in pixels of the page; 0 leaves it to the picture.
    """
    kind = "png" if picture.startswith(b"\x89PNG") else "svg+xml"
    data = base64.b64encode(picture).decode("ascii")
    size = f' width="{width}"' if width else ""
    return (
        f'<img class="meshlab-picture" style="max-width:100%"{size} alt="{escape(said)}" '
        f'src="data:image/{kind};base64,{data}">'
    )


def png(figure: Figure, dpi: int = 80, *, signed: bool = False) -> bytes:
    """Gives a figure as a PNG; `signed` says in it which matplotlib has drawn it."""
    buffer = BytesIO()
    with _DRAWING:
        figure.savefig(buffer, format="png", dpi=dpi, metadata=None if signed else {"Software": None})
    return buffer.getvalue()


def svg(figure: Figure) -> bytes:
    """Gives a figure as an SVG, sharp at any size; the same bytes each time. It takes no longer than a PNG."""
    import matplotlib

    buffer = BytesIO()
    with _DRAWING, matplotlib.rc_context({"svg.hashsalt": "meshlab"}):
        figure.savefig(buffer, format="svg", metadata={"Date": None, "Creator": None})
    return buffer.getvalue()


def sharp_html(figure: Figure, said: str) -> str:
    """Gives a figure as HTML at its natural size, at which its smallest words can be read; smaller where it must."""
    return picture_html(svg(figure), said, width=round(figure.get_figwidth() * PIXELS))
