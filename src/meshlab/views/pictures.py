"""Notebook display of figures, with alt text and dark theme support."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from meshlab.views.state_badges import PIXELS_PER_INCH, render_image, render_png

if TYPE_CHECKING:
    from matplotlib.figure import Figure

DPI = 130
DARK_THEME_STYLE = (
    '<style>body[data-jp-theme-light="false"] img.meshlab-picture'
    "{filter:invert(0.93) hue-rotate(180deg)}</style>"
)
"""Inverts lightness but preserves hues in JupyterLab's dark theme."""


class Picture:
    """A figure wrapped for notebook output. `alt_text` defaults to the figure's title."""

    def __init__(self, figure: Figure, alt_text: str = "") -> None:
        self.figure = figure
        self.alt_text = alt_text or find_title(figure) or "a figure"

    def __repr__(self) -> str:
        return f"Picture: {self.alt_text}"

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
