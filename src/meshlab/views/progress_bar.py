"""A notebook progress bar that disappears when the work finishes."""

import sys
import time
from html import escape
from typing import Any, Self, cast

MIN_UPDATE_INTERVAL_S = 0.2


class NotebookProgressBar:
    """A progress bar in the running notebook cell. Shows nothing outside a notebook.

    Parameters
    ----------
    label
        Description of the task.

    Examples
    --------
    >>> with NotebookProgressBar("counting") as bar:
    ...     for done in range(3):
    ...         bar.update(done, 3)
    """

    def __init__(self, label: str) -> None:
        self.label = label
        self._handle: Any = None  # IPython's display handle; None outside a notebook
        self._last_update = 0.0

    def update(self, done: int, total: int, current_item: str = "") -> None:
        """Report the number of completed steps and the item in progress."""
        now = time.monotonic()
        if self._handle is not None and now - self._last_update >= MIN_UPDATE_INTERVAL_S:
            self._last_update = now
            self._show(
                render_progress_bar(f"{self.label}{': ' if current_item else ''}{current_item}", done, total)
            )

    def __enter__(self) -> Self:
        if "IPython" not in sys.modules:
            return self
        from IPython.core.getipython import get_ipython

        if getattr(get_ipython(), "kernel", None) is not None:
            from IPython.core.display_functions import DisplayHandle

            self._handle = cast("Any", DisplayHandle)()
            self._handle.display(_make_mime_bundle(render_progress_bar(self.label, 0, 0)), raw=True)
        return self

    def __exit__(self, *_: object) -> None:
        if self._handle is not None:
            self._show("")

    def _show(self, html: str) -> None:
        self._handle.update(_make_mime_bundle(html), raw=True)


def _make_mime_bundle(html: str) -> dict[str, str]:
    return {"text/html": html, "text/plain": ""}


def render_progress_bar(label: str, done: int, total: int) -> str:
    """Return a labelled HTML progress bar, which is indeterminate if `total` is 0."""
    attributes = f' value="{done}" max="{total}"' if total else ""
    suffix = f", {done} of {total}" if total else " …"
    return f'<progress{attributes} aria-label="{escape(label)}"></progress> ▶ {escape(label)}{suffix}'
