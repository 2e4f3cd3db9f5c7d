"""Stopping a notebook until the user has completed an action in a panel."""

import os

from meshlab.live.target import Target
from meshlab.model import MeshlabError

APPROVAL_ENV_VAR = "MESHLAB_APPROVE"
"""Pre-approves changes when a notebook runs without a browser."""


class NotYet(MeshlabError):
    """A panel is waiting for user action. Notebooks show the instructions without a traceback."""

    def _render_traceback_(self) -> list[str]:
        return [f"○ {self}"]


def is_preapproved(target: Target) -> bool:
    """Return whether ``MESHLAB_APPROVE`` names this target. Real clusters are never pre-approved."""
    return not target.real and os.environ.get(APPROVAL_ENV_VAR) == target.name
