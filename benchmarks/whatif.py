"""Benchmark the response time of the notebook panels to sliders and to clicks in the diagram.

Reports wall and CPU time in milliseconds; on a busy machine only CPU time is meaningful. To find the worst
case, each slider visits every position under several settings of the others. Clicks fail and restore every site,
zone and link and six machines, in the reference cluster and in one of 600 machines and about 6,000 pods.
`full_collections` counts full garbage collections during timed responses (65 to 85 ms each).

By default, a click is timed in the kernel, until its messages are serialised. `--browser` instead times it in
Chromium and JupyterLab, until the diagram and the service states are painted, both while the editor's comparison is
being computed and afterwards. `--small` uses one position per slider, and one click in a cluster of 20 machines.
"""

from __future__ import annotations

import argparse
import gc
import json
import statistics
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from common import Document, Row, parse_options, print_results

from capacity import build_spec

TARGET_MS = 100.0
LARGE_TARGET_MS = 500.0
LARGE_MACHINE_COUNT = 600
CLICKED_MACHINE_COUNT = 6
LARGE_HEAP_OBJECTS = 50_000
"""With more objects than this in the oldest generation, a collection scans more than the response allocated."""
TIME_CLICK_SCRIPT = """async name => {
    const panel = document.querySelector(".meshlab-editor-panel");
    const read = () => [
        panel.querySelector(".meshlab-stage > svg").getAttribute("aria-label"),
        panel.querySelector(".meshlab-verdicts caption").textContent,
    ];
    const nextFrame = () => new Promise(requestAnimationFrame);
    const before = read();
    const isComparing = Boolean(panel.querySelector(".meshlab-stale"));
    const start = performance.now();
    panel.querySelector(`[data-name="${name}"]`).dispatchEvent(new MouseEvent("click", {bubbles: true}));
    while (read().some((text, index) => text === before[index])) await nextFrame();
    await new Promise(setTimeout);  // runs once the frame has been painted
    return [performance.now() - start, isComparing];
}"""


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
    from meshlab.views.panels import whatif

    whatif.render_purchases = lambda *_: ""  # The orders follow the answer, and do not delay it.

    timings: dict[str, list[tuple[float, float]]] = {}
    presets = ({}, {"workers": 3}, {"traffic": 3.0}, {"traffic": 3.0, "distance": 12.5})
    for preset in presets[:1] if small else presets:
        panel = whatif.WhatIfPanel(reference())
        panel.widget()
        for name, slider in panel._sliders.items():
            panel.reset()
            panel.set_sliders(**preset)
            panel.settle()
            step_count = round((slider.max - slider.min) / slider.step)
            for k in [step_count] if small else range(step_count + 1):
                with record_time(timings.setdefault(name, [])):
                    slider.value = slider.min + k * slider.step
                    panel.settle()
    return timings


def build_cluster(machine_count: int) -> Any:
    """Return the reference cluster for 6 machines, or else one in three zones with ten pods per worker."""
    import meshlab

    return meshlab.reference() if machine_count == 6 else meshlab.load(build_spec(machine_count - 3))


def list_clicked_components(cluster: Any) -> list[str]:
    components = (*cluster.zones, *cluster.sites, *cluster.links, *cluster.machines[:CLICKED_MACHINE_COUNT])
    return [component.name for component in components]


def time_clicks(machine_count: int, small: bool) -> list[tuple[float, float]]:
    """Deliver the browser's click messages, and serialise the diagram as the kernel would."""
    from meshlab.views.panels.failures import FailurePanel

    cluster = build_cluster(machine_count)
    panel = FailurePanel(cluster.topology)
    panel.widget()
    timings: list[tuple[float, float]] = []
    for name in list_clicked_components(cluster)[: 1 if small else None]:
        for expected in ((name,), ()):
            with record_time(timings):
                panel.diagram._handle_custom_msg({"toggle": name}, [])
                json.dumps(panel.diagram.scene)
            assert panel.down == expected
    return timings


def time_browser_clicks(machine_count: int) -> dict[str, list[float]]:
    """Return the wall time of each click in the design editor, by whether the comparison was being computed."""
    tests = Path(__file__).parents[1] / "tests"
    sys.path[:0] = [str(tests), str(tests / "notebooks")]
    import nbformat
    from notebook_lab import JupyterLabServer, open_notebook, run_all

    cluster = build_cluster(machine_count)
    timings: dict[str, list[float]] = {"comparing": [], "idle": []}
    with tempfile.TemporaryDirectory() as scratch:
        root = Path(scratch, "project", "notebooks")
        root.mkdir(parents=True)
        cluster.save(root / "cluster.yaml")
        cell = nbformat.v4.new_code_cell("import meshlab\nmeshlab.load('cluster.yaml').widget()")
        kernel = {"name": "python3", "display_name": "Python 3"}
        nbformat.write(
            nbformat.v4.new_notebook(cells=[cell], metadata={"kernelspec": kernel}), root / "clicks.ipynb"
        )
        server = JupyterLabServer(root, Path(scratch))
        try:
            with open_notebook(server, "clicks.ipynb", width=1440) as tab:
                run_all(tab)
                tab.locator(".meshlab-stage > svg text").first.wait_for()
                for _ in range(2):
                    for name in list_clicked_components(cluster):
                        for _ in ("fail", "restore"):
                            milliseconds, is_comparing = tab.evaluate(TIME_CLICK_SCRIPT, name)
                            timings["comparing" if is_comparing else "idle"].append(milliseconds)
                    tab.locator("table.meshlab-comparison").wait_for()
        finally:
            server.stop()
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
    large_count = 20 if small else LARGE_MACHINE_COUNT
    toggle_stats = summarize(time_clicks(6, small))
    large_toggle_stats = summarize(time_clicks(large_count, small))
    worst = max(stats["cpu_worst"] for stats in slider_stats.values())
    budget = f"CPU; budget {TARGET_MS:g}"
    return [
        {
            "benchmark": "whatif",
            "unit": "ms",
            "target": TARGET_MS,
            **slider_stats,
            "toggle": toggle_stats,
            "large_toggle": large_toggle_stats,
            "full_collections": COLLECTIONS.count,
            "rows": [
                Row("what-if slider, the worst step", worst, None, "ms", note=budget),
                Row(
                    "diagram click at 6 machines, the worst",
                    toggle_stats["cpu_worst"],
                    None,
                    "ms",
                    note=budget,
                ),
                Row(
                    f"diagram click at {large_count} machines, the worst",
                    large_toggle_stats["cpu_worst"],
                    None,
                    "ms",
                    note=f"CPU; budget {LARGE_TARGET_MS:g}",
                ),
            ],
        }
    ]


def measure_in_browser() -> list[Document]:
    rows = []
    for machine_count, target_ms in ((6, TARGET_MS), (LARGE_MACHINE_COUNT, LARGE_TARGET_MS)):
        for phase, times in time_browser_clicks(machine_count).items():
            if times:
                name = (
                    f"click to paint at {machine_count} machines, kernel {phase}, the worst of {len(times)}"
                )
                note = f"wall; median {statistics.median(times):.0f}; budget {target_ms:g}"
                rows.append(Row(name, round(max(times), 1), None, "ms", note=note))
    return [{"benchmark": "whatif-browser", "unit": "ms", "rows": rows}]


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--browser", action="store_true", help="time clicks in Chromium")
    options = parse_options(parser)
    print_results(measure_in_browser() if options.browser else measure(options.small))
