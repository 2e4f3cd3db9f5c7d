"""Slow results that a panel displays as they arrive."""

import threading
from collections.abc import Callable

import ipywidgets

from meshlab.base.reporting.html import render_message
from meshlab.views.panels.components.background import LatestRequestWorker
from meshlab.views.panels.components.panel import STALE_CSS_CLASS
from meshlab.views.state_badges import render_status

_TIMEOUT_S = 600.0


class BackgroundOutputs[RequestT]:
    """One HTML widget for each renderer. A thread fills them in order, and each is grey until it is current."""

    def __init__(self, *renderers: Callable[[RequestT], str]) -> None:
        self.widgets = [ipywidgets.HTML("<p>Computing …</p>") for _ in renderers]
        self._renderers = renderers
        self._lock = threading.RLock()
        self._shown_count = 0
        self._worker: LatestRequestWorker[tuple[int, RequestT], tuple[RequestT, str]] = LatestRequestWorker(
            self._render, self._show, self._lock, self._show_error
        )

    def submit(self, request: RequestT) -> None:
        """Start again with the first widget, abandoning any earlier request."""
        with self._lock:
            for widget in self.widgets:
                widget.add_class(STALE_CSS_CLASS)
            self._shown_count = 0
            self._worker.submit((0, request))

    def settle(self) -> bool:
        """Wait until every widget is current; return False on a timeout. Raise the error of a renderer."""
        return self._worker.wait_until_idle(_TIMEOUT_S)

    def _render(self, job: tuple[int, RequestT]) -> tuple[RequestT, str]:
        index, request = job
        return request, self._renderers[index](request)

    def _show(self, result: tuple[RequestT, str]) -> None:
        request, markup = result
        self.widgets[self._shown_count].remove_class(STALE_CSS_CLASS).value = markup
        self._shown_count += 1
        if self._shown_count < len(self.widgets):
            self._worker.submit((self._shown_count, request))

    def _show_error(self, error: Exception) -> None:
        message = render_status(render_message(f"✖ This could not be computed: {error}"), is_error=True)
        for widget in self.widgets[self._shown_count :]:
            widget.remove_class(STALE_CSS_CLASS).value = message
