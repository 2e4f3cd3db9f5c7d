"""Accessible HTML for component states, status lines and figures. Colour is never the only indicator."""

from __future__ import annotations

import base64
import threading
from html import escape
from io import BytesIO
from typing import TYPE_CHECKING

from meshlab.base.reporting.html import Cell
from meshlab.model import State
from meshlab.views.style import get_state_style

if TYPE_CHECKING:
    from matplotlib.figure import Figure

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
PIXELS_PER_INCH = 100
"""CSS pixels per figure inch. At this scale the smallest text, 6.5 pt, is 9 pixels high."""
_RENDER_LOCK = threading.Lock()
"""matplotlib is not thread-safe, and panels render concurrently."""


def make_state_cell(state: State | None) -> Cell:
    """Return a table cell with a state's symbol, name and colour."""
    if state is None:
        return Cell("– no data", style="white-space:nowrap")
    style = (
        f"white-space:nowrap;background:{get_state_style(state).colour};color:{get_state_style(state).text}"
    )
    return Cell(f"{STATE_SYMBOLS[state]} {state.value}", style=style)


def render_status(markup: str, *, is_error: bool = False) -> str:
    """Wrap trusted HTML in a status line that screen readers announce."""
    role, css_class = ("alert", "meshlab-status bad") if is_error else ("status", "meshlab-status")
    return f'<div role="{role}" class="{css_class}">{markup}</div>'


def render_image(picture: bytes, alt_text: str, *, width: int = 0) -> str:
    """Return an ``<img>`` tag that embeds a PNG or SVG. `width` is in CSS pixels; 0 uses the image's width."""
    kind = "png" if picture.startswith(b"\x89PNG") else "svg+xml"
    data = base64.b64encode(picture).decode("ascii")
    size = f' width="{width}"' if width else ""
    return (
        f'<img class="meshlab-picture" style="max-width:100%"{size} alt="{escape(alt_text)}" '
        f'src="data:image/{kind};base64,{data}">'
    )


def render_png(figure: Figure, dpi: int = 80, *, include_version: bool = False) -> bytes:
    """Render a figure as PNG, optionally with the matplotlib version in the metadata."""
    buffer = BytesIO()
    with _RENDER_LOCK:
        figure.savefig(
            buffer, format="png", dpi=dpi, metadata=None if include_version else {"Software": None}
        )
    return buffer.getvalue()


def render_svg(figure: Figure) -> bytes:
    """Render a figure as byte-for-byte reproducible SVG. This is as fast as rendering a PNG."""
    import matplotlib

    buffer = BytesIO()
    with _RENDER_LOCK, matplotlib.rc_context({"svg.hashsalt": "meshlab"}):
        figure.savefig(buffer, format="svg", metadata={"Date": None, "Creator": None})
    return buffer.getvalue()


def render_svg_image(figure: Figure, alt_text: str) -> str:
    """Return an ``<img>`` tag with the figure as SVG at its natural size, scaled down only to fit the page."""
    return render_image(render_svg(figure), alt_text, width=round(figure.get_figwidth() * PIXELS_PER_INCH))
