"""An upgrade rehearsed on paper: the way to other versions, and which published changes concern a design on it."""

from __future__ import annotations

from meshlab.review.upgrade.interface import Change, Foreseen, Step
from meshlab.review.upgrade.rehearsal import Rehearsal, rehearse
from meshlab.review.upgrade.table import CHANGES

__all__ = ["CHANGES", "Change", "Foreseen", "Rehearsal", "Step", "rehearse"]
