"""What stands between us and a machine cannot be passed."""

from __future__ import annotations

from meshlab.model.errors import LiveError


class NoWay(LiveError):
    """The way itself cannot be gone (a jump host, Omni), so nothing is known of the machine; the text says why."""
