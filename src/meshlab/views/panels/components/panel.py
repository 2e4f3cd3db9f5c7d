"""The base class of notebook panels, and helpers for updating them safely from several threads."""

import threading
from collections.abc import Callable, Sequence
from functools import wraps
from typing import Any, cast

import ipywidgets as widgets

from meshlab.base.reporting.html import Cell, html_table, render_message
from meshlab.views.panels.components.heartbeat import PANEL_CSS_CLASS, KernelHeartbeat
from meshlab.views.panels.components.saved_view import SavedView

RECONNECT_ADVICE = (
    "Reload the page to reconnect if the kernel is still running. Otherwise select this cell, "
    "choose Run > Run All Above Selected Cell, then run this cell."
)
"""Shown when the kernel is unresponsive. The cells above must rerun because they define the panel's inputs."""

STALE_CSS_CLASS = "meshlab-stale"
"""Marks output that is being recomputed."""


class Panel:
    """An interactive widget with a static HTML fallback for saved notebooks.

    JupyterLab delivers widget messages through kernel subshells, so callbacks may run concurrently. Decorate
    callbacks and methods that change the display with `synchronized`. Run slow work in a `LatestRequestWorker`.
    """

    name = ""
    """The CSS class of this kind of panel."""

    def __init__(self) -> None:
        self._lock = threading.RLock()
        self._container: widgets.VBox | None = None  # None until `widget` is first called
        self._heartbeat: Any = None
        self._saved_view: SavedView | None = None

    def widget(self) -> widgets.VBox:
        """Return the widget to display. It is created once."""
        with self._lock:
            if self._container is None:
                self._heartbeat = KernelHeartbeat(self.advice(), self.regions())
                container = widgets.VBox([self._heartbeat, *self._build()])
                container.add_class(PANEL_CSS_CLASS).add_class(self.name)
                self._container = container
                self._refresh()
            return self._container

    def html(self) -> str:
        """Return the static HTML shown in a saved notebook."""
        raise NotImplementedError

    def advice(self) -> str:
        """Return the instructions shown when the kernel is not responding."""
        return RECONNECT_ADVICE

    def regions(self) -> dict[str, str]:
        """Return the accessible labels of scrollable regions, by CSS class."""
        return {}

    def _build(self) -> Sequence[widgets.Widget]:
        """Create the child widgets. Called once, by `widget`, before the first `_refresh`."""
        raise NotImplementedError

    def _refresh(self) -> None:
        """Update the widgets from the current state, if the panel is displayed."""

    def _ipython_display_(self) -> None:
        widget = self.widget()
        with self._lock:
            if self._saved_view is None:
                # Later saved views are drawn without the lock. A change meanwhile schedules another one.
                self._saved_view = SavedView(widget, self._summarize, self.html)
            self._saved_view.display()

    def _summarize(self) -> str:
        with self._lock:
            return repr(self)

    def _repr_mimebundle_(self, **_: Any) -> Any:
        with self._lock:
            fallbacks = {"text/plain": repr(self), "text/html": self.html()}
        return self.widget()._repr_mimebundle_() | fallbacks


def synchronized[Method: Callable[..., Any]](method: Method) -> Method:
    """Decorate a panel method to run under the panel's lock."""

    @wraps(method)
    def wrapper(self: Panel, *args: Any, **kwargs: Any) -> Any:
        with self._lock:
            return method(self, *args, **kwargs)

    return cast("Method", wrapper)


def build_split(controls: Sequence[widgets.Widget], diagram: widgets.Widget) -> widgets.Box:
    """Put a column of controls beside the diagram, or above it when the page is narrow."""
    column = widgets.VBox(controls).add_class("meshlab-controls")
    return widgets.Box([column, diagram]).add_class("meshlab-split")


def render_service_table(
    css_class: str,
    caption: str,
    headings: Sequence[str],
    rows: Sequence[Sequence[str | Cell]],
    notes: Sequence[str],
) -> str:
    """Return a table, or only its caption if it has no rows, and the notes on what it leaves out."""
    table = html_table(css_class, caption, headings, rows) if rows else f"<p>{render_message(caption)}</p>"
    return table + "".join(f"<p>{render_message(note)}</p>" for note in notes)


def render_side_by_side(left: str, right: str) -> str:
    """Return the static counterpart of `build_split` for two pieces of trusted HTML."""
    return (
        '<div style="display:flex;flex-wrap:wrap;gap:10px;align-items:flex-start">'
        f'<div style="flex:1 1 440px">{left}</div><div>{right}</div></div>'
    )


def render_collapsed(summary: str, lines: Sequence[str]) -> str:
    """Return lines of plain text that expand from a one-line summary, or nothing if there are none."""
    body = "".join(f"<div>{render_message(line)}</div>" for line in lines)
    return f"<details><summary>{render_message(summary)}</summary>{body}</details>" if lines else ""


def render_caveat(sentence: str) -> str:
    """Return a warning that precedes a result, or nothing if the sentence is empty."""
    return f'<p class="meshlab-status warning">▲ {render_message(sentence)}.</p>' if sentence else ""
