"""A kernel heartbeat that lets the browser detect a disconnected panel.

When a kernel dies, its widgets stay on screen but ignore clicks. Each panel therefore contains a
`KernelHeartbeat`. After three seconds without a kernel message, its bundled JavaScript disables the controls
and shows reconnection instructions until the heartbeat resumes.

The script also labels slider handles for screen readers and makes scrollable regions keyboard-accessible.
"""

import threading
import weakref
from collections.abc import Mapping
from pathlib import Path

import anywidget
import traitlets

HEARTBEAT_INTERVAL_S = 1.0
PANEL_CSS_CLASS = "meshlab-panel"
_ASSET_DIR = Path(__file__).parent
_WIDGETS: weakref.WeakSet[KernelHeartbeat] = weakref.WeakSet()
_LOCK = threading.Lock()
_SENDER_RUNNING = threading.Event()


class KernelHeartbeat(anywidget.AnyWidget):
    """Sends a heartbeat to the browser every second until closed.

    Parameters
    ----------
    advice
        Plain-text reconnection instructions. Must not contain secrets.
    regions
        Accessible labels of the panel's scrollable regions, by CSS class.
    """

    _esm = (_ASSET_DIR / "heartbeat.js").read_text(encoding="utf-8")
    _css = (_ASSET_DIR / "panels.css").read_text(encoding="utf-8")
    panel = traitlets.Unicode(PANEL_CSS_CLASS).tag(sync=True)
    advice = traitlets.Unicode("").tag(sync=True)
    regions = traitlets.Dict().tag(sync=True)
    kernel = traitlets.Unicode("").tag(sync=True)
    """The kernel's session id. Any message with this id counts as a heartbeat; a restarted kernel has another id."""

    def __init__(self, advice: str, regions: Mapping[str, str] | None = None) -> None:
        super().__init__(advice=advice, regions=dict(regions or {}), kernel=_get_kernel_session_id())
        with _LOCK:
            _WIDGETS.add(self)
            if not _SENDER_RUNNING.is_set():
                _SENDER_RUNNING.set()
                threading.Thread(target=_send_heartbeats, name="meshlab-pulse", daemon=True).start()


def _get_kernel_session_id() -> str:
    from IPython.core.getipython import get_ipython

    kernel = getattr(get_ipython(), "kernel", None)
    return str(kernel.session.session) if kernel is not None else ""


def _send_heartbeats() -> None:
    """Send heartbeats until all widgets are closed. Messages, unlike traits, are not saved in the notebook."""
    pause = threading.Event()
    while not pause.wait(HEARTBEAT_INTERVAL_S):
        with _LOCK:
            open_widgets = [widget for widget in _WIDGETS if widget.comm is not None]
            if not open_widgets:
                _SENDER_RUNNING.clear()
                return
        for widget in open_widgets:
            widget.send({"beat": 1})
        del open_widgets  # the list must not keep the widgets alive during the wait
