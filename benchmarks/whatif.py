"""Benchmark the response time of the notebook panels to sliders and toggles. Target: 0.1 s.

Reports wall and CPU time in milliseconds; on a busy machine only CPU time is meaningful. To find the worst
case, each slider visits every position under several settings of the others, and each toggle is switched both
ways. `full_collections` counts full garbage collections during timed responses (65 to 85 ms each). `--small`
uses one position per slider and one toggle.
"""

from __future__ import annotations

import gc
import statistics
import time
from collections.abc import Iterator
from contextlib import contextmanager

from common import Document, Row, parse_options, print_results

TARGET_MS = 100.0
LARGE_HEAP_OBJECTS = 50_000
"""With more objects than this in the oldest generation, a collection scans more than the response allocated."""


class FullCollectionCounter:
    """Counts the full garbage collections that start during a timed response."""

    def __init__(self) -> None:
        self.active = False
        self.count = 0
        gc.callbacks.append(self._on_collection)

    def _on_collection(self, phase: str, info: dict[str, int]) -> None:
        if self.active and phase == "start" and info["generation"] == 2:
            self.count += len(gc.get_objects(generation=2)) > LARGE_HEAP_OBJECTS


COLLECTIONS = FullCollectionCounter()


@contextmanager
def record_time(timings: list[tuple[float, float]]) -> Iterator[None]:
    COLLECTIONS.active = True
    wall = time.perf_counter()
    cpu = time.process_time()
    yield
    timings.append((1000 * (time.perf_counter() - wall), 1000 * (time.process_time() - cpu)))
    COLLECTIONS.active = False


def time_sliders(small: bool) -> dict[str, list[tuple[float, float]]]:
    """Move each slider widget through all its positions, as a browser would."""
    from meshlab import reference
    from meshlab.views.panels.whatif import WhatIfPanel

    timings: dict[str, list[tuple[float, float]]] = {}
    presets = ({}, {"workers": 3}, {"load": 500.0}, {"load": 500.0, "distance": 12.5})
    for preset in presets[:1] if small else presets:
        panel = WhatIfPanel(reference())
        panel.widget()
        names = ("growth", "months", "load", "distance", "workers")
        for name, slider in zip(names, panel._sliders, strict=True):
            panel.reset()
            panel.set_sliders(**preset)
            step_count = round((slider.max - slider.min) / slider.step)
            for k in [step_count] if small else range(step_count + 1):
                with record_time(timings.setdefault(name, [])):
                    slider.value = slider.min + k * slider.step
    return timings


def time_toggles(small: bool) -> list[tuple[float, float]]:
    """Time the status update only. The plot renders on a background thread, which is awaited outside the timing."""
    from meshlab import reference
    from meshlab.views.panels.failures import FailurePanel

    panel = FailurePanel(reference())
    panel.widget()
    panel.settle()
    timings: list[tuple[float, float]] = []
    names = [name for names in panel.toggles().values() for name in names]
    for name in names[:1] if small else names:
        for failed in (True, False):
            with record_time(timings):
                panel.set(name, failed)
            panel.settle()
    return timings


def summarize(times: list[tuple[float, float]]) -> dict[str, float]:
    walls = [wall for wall, _ in times]
    cpus = [cpu for _, cpu in times]
    return {
        "steps": len(times),
        "wall_median": round(statistics.median(walls), 1),
        "wall_worst": round(max(walls), 1),
        "cpu_median": round(statistics.median(cpus), 1),
        "cpu_worst": round(max(cpus), 1),
    }


def measure(small: bool) -> list[Document]:
    slider_stats = {name: summarize(times) for name, times in time_sliders(small).items()}
    toggle_stats = summarize(time_toggles(small))
    worst = max(stats["cpu_worst"] for stats in slider_stats.values())
    budget = f"CPU; budget {TARGET_MS:g}"
    return [
        {
            "benchmark": "whatif",
            "unit": "ms",
            "target": TARGET_MS,
            **slider_stats,
            "toggle": toggle_stats,
            "full_collections": COLLECTIONS.count,
            "rows": [
                Row("what-if slider, the worst step", worst, None, "ms", note=budget),
                Row("failure toggle, the worst", toggle_stats["cpu_worst"], None, "ms", note=budget),
            ],
        }
    ]


if __name__ == "__main__":
    print_results(measure(parse_options().small))
