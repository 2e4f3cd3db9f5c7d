"""Interactive what-if analysis of growth, load, inter-site latency and worker count. Start with `evaluator`."""

from __future__ import annotations

from meshlab.planning.whatif.change import Change, changed, crossing, farthest
from meshlab.planning.whatif.growth import grown
from meshlab.planning.whatif.quick import Quick, QuickAnswer

__all__ = ["Change", "Quick", "QuickAnswer", "changed", "crossing", "farthest", "grown"]
