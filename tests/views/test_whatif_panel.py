"""Tests for the what-if panel, background rendering and capacity plan export."""

from __future__ import annotations

import re
import threading
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest
from ipywidgets import Widget

import meshlab
from meshlab.base.errors import InputError
from meshlab.base.reporting.blocks import to_plain_text
from meshlab.capacity.progress import Progress
from meshlab.capacity.report import Answers, compute_answers
from meshlab.capacity.report.formatting import money, years
from meshlab.model import Topology
from meshlab.model.spec import reference
from meshlab.simulate.latency import latency
from meshlab.views.images import render_png
from meshlab.views.interval_bar import render_interval_bar
from meshlab.views.panels import whatif
from meshlab.views.panels.components.background import LatestRequestWorker
from meshlab.views.panels.whatif import WhatIfPanel
from meshlab.views.plots.plan_figures import HOP_STYLES, get_figure_factories
from meshlab.views.plots.plan_files import write_plans
from meshlab.views.whatif_tables import get_verdict
from support.clock import WAIT_TIMEOUT_S


@pytest.fixture(scope="module")
def cluster() -> Topology:
    return reference().with_component(replace(reference().workload("tron"), max_requests_per_second=150))


@pytest.fixture(scope="module")
def redundant_cluster() -> Topology:
    """A design with N+1 capacity, the lack of which would be the first statement at every setting."""
    return (
        meshlab.load("hardened").update("tron", requests_per_second=50, max_requests_per_second=150).topology
    )


@pytest.fixture(scope="module")
def plan_results(cluster: Topology) -> Answers:
    return compute_answers(cluster, samples=300)


@pytest.fixture(autouse=True)
def widget_cleanup(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.setattr(whatif, "render_purchases", lambda *_: "")
    yield
    for thread in threading.enumerate():
        if thread.name == "meshlab-later":
            thread.join(WAIT_TIMEOUT_S)
    Widget.close_all()


def test_sliders_update_affected_results(cluster: Topology) -> None:
    panel = WhatIfPanel(cluster)
    panel.widget()

    def move(slider: str, value: float) -> str:
        panel._sliders[slider].value = value
        assert panel.settle()
        return panel._tables.value

    assert years(panel.base.resources[0].days_left.mid / 2) in move("growth", 2.0)
    assert "within 120 months" in move("months", 120)
    move("distance", 80.0)
    assert panel.change.distance == pytest.approx(20.0)
    results = move("workers", 1)
    assert f"+{money(panel.answer.cost.monthly.mid - panel.base.cost.monthly.mid)}" in results
    panel.reset()
    assert panel.answer == panel.base
    assert panel.describe_changes() == "current design"


@pytest.mark.parametrize("name", ["reference", "hardened"])
def test_the_verdict_is_the_title_of_capacity(name: str) -> None:
    cluster = meshlab.load(name)
    assert get_verdict(WhatIfPanel(cluster.topology).answer).text == cluster.capacity(horizon="730.5d").title


def test_a_pod_that_no_node_accepts_is_no_shortage_in_the_panel_either() -> None:
    cluster = meshlab.starter().update("web", node_selector={"pool": "missing"})
    verdict = get_verdict(WhatIfPanel(cluster.topology).answer)
    assert verdict.text == cluster.capacity(horizon="730.5d").title
    assert not verdict.text.startswith("Does not fit")


def test_traffic_loads_the_chains_which_come_first(redundant_cluster: Topology) -> None:
    panel = WhatIfPanel(redundant_cluster)
    panel.set_sliders(months=12)
    assert get_verdict(panel.answer).symbol != "✖"
    panel.set_sliders(traffic=4.0)
    verdict, markup = get_verdict(panel.answer), panel.html()
    assert verdict.symbol == "✖" and "tron" in verdict.text
    assert "50 → 200" in markup and "17 % → 67 %" in markup
    assert re.findall('<table[^>]* class="([a-z-]+)', markup)[:2] == ["meshlab-peak", "meshlab-chains"]
    with pytest.raises(InputError, match="at least 1"):
        panel.set_sliders(traffic=0.5)


def test_baseline_latency_matches_capacity_plan(cluster: Topology) -> None:
    assert WhatIfPanel(cluster).base.measure_latencies(["api-read"]) == [latency(cluster, "api-read")]


def test_sliders_follow_programmatic_changes(cluster: Topology) -> None:
    panel = WhatIfPanel(cluster)
    panel.widget()
    panel.set_sliders(growth=8.0, traffic=4.0, distance=2.0, workers=1)
    assert [slider.value for slider in panel._sliders.values()] == [4.0, 8.0, 24, pytest.approx(8.0), 1]
    assert panel.change.growth == 8.0
    panel.reset()
    assert [slider.value for slider in panel._sliders.values()] == [1.0, 1.0, 24, pytest.approx(4.0), 0]
    assert panel.settle()
    assert panel._verdict.value + panel._tables.value == panel.html() and panel.answer == panel.base


def test_superseded_requests_are_skipped() -> None:
    gate = threading.Event()
    started = threading.Event()
    drawn = []
    shown = []

    def draw(request: int) -> int:
        drawn.append(request)
        started.set()
        gate.wait(WAIT_TIMEOUT_S)
        return request

    worker = LatestRequestWorker(draw, shown.append)
    worker.submit(1)
    assert started.wait(WAIT_TIMEOUT_S)
    for request in (2, 3, 4):
        worker.submit(request)
    gate.set()
    assert worker.wait_until_idle()
    assert drawn == [1, 4] and shown == [4]


def test_worker_reports_error_and_recovers() -> None:
    shown: list[float] = []
    worker = LatestRequestWorker(lambda request: 1 / request, shown.append)
    worker.submit(0)
    with pytest.raises(ZeroDivisionError):
        worker.wait_until_idle()
    worker.submit(2)
    assert worker.wait_until_idle()
    assert shown == [0.5]


def test_export_failure_is_shown(cluster: Topology, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "taken").write_text("")
    panel = WhatIfPanel(cluster, tmp_path / "taken" / "out")
    panel.widget()
    panel._start_export()
    panel._writer.join(WAIT_TIMEOUT_S)
    assert not panel._export_button.disabled
    assert 'role="alert"' in panel._status.value and "export failed" in panel._status.value


def test_background_export_writes_current_design(
    cluster: Topology, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    panel = WhatIfPanel(cluster, tmp_path / "out", design="reference.yaml")
    panel.widget()
    gate = threading.Event()
    started = threading.Event()
    panel.set_sliders(workers=1)
    export = panel.export
    written = []

    def blocking_export(progress: Progress) -> object:
        progress(3, 20, "availability")
        started.set()
        assert gate.wait(WAIT_TIMEOUT_S)
        written.extend(export(200, progress))
        return written

    monkeypatch.setattr(panel, "export", blocking_export)
    panel._start_export()
    assert started.wait(WAIT_TIMEOUT_S)
    assert '<progress value="3" max="20"' in panel._status.value and panel._export_button.disabled
    panel._sliders["growth"].value = 2.0
    assert panel.change.growth == 2.0
    gate.set()
    panel._writer.join(120)
    for name in ("capacity-plan.html", "capacity-plan.md"):
        assert re.search(f'<a href="[^"]*{re.escape(name)}"', panel._status.value)
    assert not panel._export_button.disabled
    page, text = written
    assert page.files[0].read_text(encoding="utf-8").startswith("<!DOCTYPE html>")
    assert page.report == text.report
    shown = page.files[0].read_text(encoding="utf-8")
    assert to_plain_text(page.report.subtitle).startswith(
        "reference.yaml, changed: growth x 2, 1 more worker, "
    )
    assert "worker-4" in shown
    assert shown.count("data:image/svg+xml;base64,") == 7
    assert [path.suffix for path in text.files] == [".md", *[".png"] * 7]
    assert all(path.name in text.files[0].read_text(encoding="utf-8") for path in text.files[1:])


def test_invalid_output_path_is_rejected(plan_results: Answers, tmp_path: Path) -> None:
    with pytest.raises(InputError, match=r"for example plan\.html"):
        write_plans(plan_results, [tmp_path / "plan.pdf"])
    with pytest.raises(InputError, match="does not exist"):
        write_plans(plan_results, [tmp_path / "none" / "plan.md"])


@pytest.mark.long
def test_plan_figures_are_reproducible(plan_results: Answers) -> None:
    def render_figures() -> dict[str, bytes]:
        return {name: render_png(draw(), 60) for name, draw in get_figure_factories(plan_results).items()}

    first, again = render_figures(), render_figures()
    assert set(first) == {"design", "availability", "latency", "runout", "purchases", "bill", "cost"}
    assert first == again


def test_hop_styles_differ_in_greyscale() -> None:
    """Hop types that share a bar must differ in lightness or hatch."""
    from matplotlib.colors import to_rgb

    def get_greyscale_style(kind: str) -> tuple[float, str]:
        r, g, b = to_rgb(HOP_STYLES[kind][0])
        return 0.2126 * r + 0.7152 * g + 0.0722 * b, HOP_STYLES[kind][1]

    kinds = ["network", "quorum", "processor", "queue"]
    for i, a in enumerate(kinds):
        for b in kinds[i + 1 :]:
            assert (
                get_greyscale_style(a)[1] != get_greyscale_style(b)[1]
                or abs(get_greyscale_style(a)[0] - get_greyscale_style(b)[0]) > 0.15
            )


def test_out_of_range_bar_shows_arrow() -> None:
    inside = render_interval_bar(1, 2, 3, axis_range=(0, 10), alt_text="<two>")
    beyond = render_interval_bar(11, 12, float("inf"), axis_range=(0, 10))
    assert "<path" not in inside and "&lt;two&gt;" in inside
    assert "<path" in beyond


def test_panel_has_text_and_html_fallbacks(cluster: Topology) -> None:
    text = repr(WhatIfPanel(cluster))
    title = meshlab.load(cluster).capacity(horizon="730.5d").title
    assert text == f"WhatIfPanel of hybrid, for 24 months: current design. {title}"
    bundle = WhatIfPanel(cluster)._repr_mimebundle_()
    assert "meshlab-downtime" in bundle["text/html"]
