"""What the script beside it works on: the data, and the controls that everybody can reach by keyboard."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from meshlab.reporting.html import asset, render


def closer(lines: Mapping[str, Any]) -> str:
    """Gives the markup; `lines` is what `meshlab.incident.report.lines.lines` gives, and must not be empty."""
    return render("views/log_viewer/closer.html", lines=lines)


def script() -> str:
    """Gives the script, the same for every page."""
    return asset("views/log_viewer/closer.js")
