"""Markup and script of the keyboard-accessible log viewer."""

from collections.abc import Mapping
from typing import Any

from meshlab.base.reporting.html import read_asset, render


def render_log_viewer(lines: Mapping[str, Any]) -> str:
    """Return the viewer's HTML. `lines` is the incident report's log data and must not be empty."""
    return render("views/log_viewer/viewer.html", lines=lines)


def load_viewer_script() -> str:
    """Return the viewer's JavaScript, which is the same for every page."""
    return read_asset("views/log_viewer/viewer.js")
