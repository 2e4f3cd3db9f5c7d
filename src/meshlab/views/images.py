"""Figures as PNG, SVG and notebook output, with alt text and dark theme support."""

from __future__ import annotations

import base64
import threading
from html import escape
from io import BytesIO
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from matplotlib.figure import Figure

DPI = 130
PIXELS_PER_INCH = 100
"""CSS pixels per figure inch. At this scale the smallest text, 6.5 pt, is 9 pixels high."""
_RENDER_LOCK = threading.Lock()
"""matplotlib is not thread-safe, and panels render concurrently."""
DARK_THEME_STYLE = (
    '<style>body[data-jp-theme-light="false"] img.meshlab-figure'
    "{filter:invert(0.93) hue-rotate(180deg)}</style>"
)
"""Inverts lightness but preserves hues in JupyterLab's dark theme."""


class NotebookFigure:
    """A figure wrapped for notebook output. `alt_text` defaults to the figure's title."""

    def __init__(self, figure: Figure, alt_text: str = "") -> None:
        self.figure = figure
        self.alt_text = alt_text or find_title(figure) or "a figure"

    def __repr__(self) -> str:
        return f"Figure: {self.alt_text}"

    def html(self) -> str:
        """Return the figure as an embedded PNG."""
        width = round(self.figure.get_figwidth() * PIXELS_PER_INCH)
        return DARK_THEME_STYLE + render_image(
            render_png(self.figure, DPI, include_version=True), self.alt_text, width=width
        )

    def _repr_mimebundle_(self, **_: Any) -> dict[str, str]:
        return {"text/html": self.html(), "text/plain": repr(self)}


def find_title(figure: Figure) -> str:
    """Return the first non-empty text among the figure title, the axes titles and the figure's text elements."""
    candidates = [figure.get_suptitle()]
    candidates += [axes.get_title(loc=place) for axes in figure.axes for place in ("left", "center", "right")]
    candidates += [text.get_text() for text in figure.texts]
    return next((" ".join(text.split()) for text in candidates if text), "")


def render_image(image: bytes, alt_text: str, *, width: int = 0) -> str:
    """Return an ``<img>`` tag that embeds a PNG or SVG. `width` is in CSS pixels; 0 uses the image's width."""
    kind = "png" if image.startswith(b"\x89PNG") else "svg+xml"
    data = base64.b64encode(image).decode("ascii")
    size = f' width="{width}"' if width else ""
    return (
        f'<img class="meshlab-figure" style="max-width:100%"{size} alt="{escape(alt_text)}" '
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
