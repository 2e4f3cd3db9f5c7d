"""Interactive what-if analysis of growth, load, inter-site latency and worker count. Start with `evaluator`."""

from __future__ import annotations

from meshlab.planning.whatif.change import (
    Change,
    apply_change,
    get_max_inter_site_latency,
    list_inter_site_links,
)
from meshlab.planning.whatif.evaluator import WhatIfEvaluator, WhatIfResult
from meshlab.planning.whatif.growth import forecast_with_growth

__all__ = [
    "Change",
    "WhatIfEvaluator",
    "WhatIfResult",
    "apply_change",
    "forecast_with_growth",
    "get_max_inter_site_latency",
    "list_inter_site_links",
]
