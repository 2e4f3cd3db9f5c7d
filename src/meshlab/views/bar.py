"""A notebook progress bar that disappears when the work finishes."""

from __future__ import annotations

import sys
import time
from html import escape
from typing import Any, Self, cast

EVERY_S = 0.2


class Bar:
    """A progress bar in the running notebook cell. Shows nothing outside a notebook.

    Parameters
    ----------
    label
        Description of the task.

    Examples
    --------
    >>> with Bar("counting") as bar:
    ...     for done in range(3):
    ...         bar.at(done, 3)
    """

    def __init__(self, words: str) -> None:
        self.words = words
        self._handle: Any = None
        self._last = 0.0

    def at(self, done: int, of: int, what: str = "") -> None:
        """Report the number of completed steps and the item in progress."""
        now = time.monotonic()
        if self._handle is not None and now - self._last >= EVERY_S:
            self._last = now
            self._show(bar_html(f"{self.words}{': ' if what else ''}{what}", done, of))

    def __enter__(self) -> Self:
        if "IPython" not in sys.modules:
            return self
        from IPython.core.getipython import get_ipython

        if getattr(get_ipython(), "kernel", None) is not None:
            from IPython.core.display_functions import DisplayHandle

            self._handle = cast("Any", DisplayHandle)()
            self._handle.display(_bundle(bar_html(self.words, 0, 0)), raw=True)
        return self

    def __exit__(self, *_: object) -> None:
        if self._handle is not None:
            self._show("")

    def _show(self, html: str) -> None:
        self._handle.update(_bundle(html), raw=True)


def _bundle(html: str) -> dict[str, str]:
    return {"text/html": html, "text/plain": ""}


def bar_html(words: str, done: int, of: int) -> str:
    """Return a labelled HTML progress bar, which is indeterminate if `total` is 0."""
    attributes = f' value="{done}" max="{of}"' if of else ""
    suffix = f", {done} of {of}" if of else " …"
    return f'<progress{attributes} aria-label="{escape(words)}"></progress> ▶ {escape(words)}{suffix}'
