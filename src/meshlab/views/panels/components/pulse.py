"""A kernel heartbeat that lets the browser detect a disconnected panel.

When a kernel dies, its widgets stay on screen but ignore clicks. Each panel therefore contains a
`KernelHeartbeat`. After three seconds without a kernel message, its bundled JavaScript disables the controls
and shows reconnection instructions until the heartbeat resumes.

The script also labels slider handles for screen readers and makes scrollable regions keyboard-accessible.
"""

from __future__ import annotations

import threading
import weakref
from collections.abc import Mapping
from pathlib import Path

import anywidget
import traitlets

BEAT_S = 1.0
PANEL = "meshlab-panel"
_HERE = Path(__file__).parent
_ALIVE: weakref.WeakSet[Pulse] = weakref.WeakSet()
_LOCK = threading.Lock()
_BEATING = threading.Event()


class Pulse(anywidget.AnyWidget):
    """Sends a heartbeat to the browser every second until closed.

    Parameters
    ----------
    advice
        Plain-text reconnection instructions. Must not contain secrets.
    regions
        Accessible labels of the panel's scrollable regions, by CSS class.
    """

    _esm = (_HERE / "heartbeat.js").read_text(encoding="utf-8")
    _css = (_HERE / "panels.css").read_text(encoding="utf-8")
    panel = traitlets.Unicode(PANEL).tag(sync=True)
    advice = traitlets.Unicode("").tag(sync=True)
    regions = traitlets.Dict().tag(sync=True)
    kernel = traitlets.Unicode("").tag(sync=True)
    """The kernel's session id. Any message with this id counts as a heartbeat; a restarted kernel has another id."""

    def __init__(self, advice: str, regions: Mapping[str, str] | None = None) -> None:
        super().__init__(advice=advice, regions=dict(regions or {}), kernel=_session())
        with _LOCK:
            _ALIVE.add(self)
            if not _BEATING.is_set():
                _BEATING.set()
                threading.Thread(target=_beat, name="meshlab-pulse", daemon=True).start()


def _session() -> str:
    from IPython.core.getipython import get_ipython

    kernel = getattr(get_ipython(), "kernel", None)
    return str(kernel.session.session) if kernel is not None else ""


def _beat() -> None:
    """Send heartbeats until all widgets are closed. Messages, unlike traits, are not saved in the notebook."""
    pause = threading.Event()
    while not pause.wait(BEAT_S):
        with _LOCK:
            alive = [widget for widget in _ALIVE if widget.comm is not None]
            if not alive:
                _BEATING.clear()
                return
        for widget in alive:
            widget.send({"beat": 1})
        del alive
