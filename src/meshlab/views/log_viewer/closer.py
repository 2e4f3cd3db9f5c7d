"""Markup and script of the keyboard-accessible log viewer."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from meshlab.reporting.html import asset, render


def closer(lines: Mapping[str, Any]) -> str:
    """Return the viewer's HTML. `lines` is the incident report's log data and must not be empty."""
    return render("views/log_viewer/viewer.html", lines=lines)


def script() -> str:
    """Return the viewer's JavaScript, which is the same for every page."""
    return asset("views/log_viewer/viewer.js")
