"""The static view of a panel that a saved notebook keeps.

A widget dies with its kernel. JupyterLab then shows an error, and ignores any HTML in the same output. A panel
therefore has two outputs: the widget, then its static view. A style sheet in the second hides whichever does not apply.
An untrusted notebook loses the style sheet, but it does not render widgets either.
"""

import threading
from collections.abc import Callable
from typing import Any, cast

import ipywidgets as widgets
from IPython.core.display_functions import DisplayHandle, publish_display_data

from meshlab.views.panels.components.background import LatestRequestWorker

QUIET_PERIOD_S = 1.0
"""Drawing the static view is slower than a click, so it waits until the panel has not changed for this long."""
_STYLE = (
    "<style>"
    ".jp-OutputArea-child:has(.meshlab-panel) + .jp-OutputArea-child:has(.meshlab-saved),"
    ".jp-OutputArea-child:has(> .jp-OutputArea-output.lm-Panel):not(:has(.meshlab-panel))"
    ":has(+ .jp-OutputArea-child .meshlab-saved)"
    "{display:none !important}"
    "</style>"
)
_NOTE = "<p><em>A saved view. To use the panel, run the cells above and then this one.</em></p>"


class SavedView:
    """Displays a panel's widget and its static view, and keeps the static view current.

    Parameters
    ----------
    summarize
        Returns the panel's state as plain text. The static view is redrawn only when this text changes.
    render
        Returns the static view as HTML. It is stored in the notebook, so it must contain no secret.
    """

    def __init__(
        self, widget: widgets.Widget, summarize: Callable[[], str], render: Callable[[], str]
    ) -> None:
        self._widget = widget
        self._summarize = summarize
        self._render = render
        self._summary = ""
        self._handle = cast("Any", DisplayHandle)()
        self._timer: threading.Timer | None = None
        self._worker: LatestRequestWorker[None, None] = LatestRequestWorker(
            lambda _: self.update(), lambda _: None
        )
        self._watch(widget)

    def display(self) -> None:
        """Add both outputs to the running cell."""
        bundle = self._build_bundle()
        cast("Any", publish_display_data)(self._widget._repr_mimebundle_() | {"text/plain": ""})
        self._handle.display(bundle, raw=True)

    def update(self) -> None:
        """Replace the static view in every cell that shows it, if the panel has changed."""
        if self._summarize() != self._summary:
            self._handle.update(self._build_bundle(), raw=True)

    def _build_bundle(self) -> dict[str, str]:
        summary = self._summarize()
        markup = f'{_STYLE}<div class="meshlab-saved">{_NOTE}{self._render()}</div>'
        self._summary = summary
        return {"text/plain": summary, "text/html": markup}

    def _watch(self, widget: widgets.Widget) -> None:
        widget.observe(lambda _: self._schedule_update(), names=["value", "scene"])
        for child in getattr(widget, "children", ()):
            self._watch(child)

    def _schedule_update(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer = timer = threading.Timer(QUIET_PERIOD_S, self._worker.submit, [None])
        timer.daemon = True
        timer.start()
