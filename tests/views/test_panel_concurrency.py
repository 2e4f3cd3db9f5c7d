"""Tests that panels stay consistent when widget callbacks run concurrently."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator

import pytest
from ipywidgets import Widget

from meshlab.capacity.whatif.change import Change
from meshlab.model import Topology
from meshlab.model.spec import data_file, reference
from meshlab.simulate.run.run import simulate
from meshlab.validation.results import load_compared_results
from meshlab.views.panels import scenarios as scenario_panel
from meshlab.views.panels.components.background import LatestRequestWorker
from meshlab.views.panels.components.panel import STALE_CSS_CLASS
from meshlab.views.panels.failures import FailurePanel
from meshlab.views.panels.scenarios import ScenarioPanel, ScenarioRequest
from meshlab.views.panels.validation import ValidationPanel
from meshlab.views.panels.whatif import WhatIfPanel
from support.diagram import click

TIMEOUT_S = 60.0
"""Generous, because no test depends on speed."""


@pytest.fixture(scope="module")
def cluster() -> Topology:
    return reference()


@pytest.fixture(autouse=True)
def widget_cleanup() -> Iterator[None]:
    yield
    Widget.close_all()


def run_concurrently(*actions: Callable[[], object]) -> None:
    """Start the actions simultaneously in separate threads and re-raise the first error."""
    start = threading.Barrier(len(actions))
    raised = []

    def work(action: Callable[[], object]) -> None:
        start.wait(TIMEOUT_S)
        try:
            action()
        except Exception as error:
            raised.append(error)

    threads = [threading.Thread(target=work, args=(action,)) for action in actions]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(TIMEOUT_S)
        assert not thread.is_alive()
    if raised:
        raise raised[0]


def test_scenario_result_matches_latest_selection(cluster: Topology, monkeypatch: pytest.MonkeyPatch) -> None:
    """Two quick selections run their callbacks in different threads."""
    files = {name: data_file(f"scenarios/{name}.yaml") for name in ("lose-two-masters", "lose-zone")}
    expected = ScenarioPanel(cluster, files, "lose-zone", replicates=5).table()
    panel = ScenarioPanel(cluster, files, "lose-zone", replicates=2)
    panel.widget()
    started = threading.Event()
    gate = threading.Event()

    def slow(*args: object, **kwargs: object) -> object:
        if not started.is_set():
            started.set()
            assert gate.wait(TIMEOUT_S)
        return simulate(*args, **kwargs)  # type: ignore[arg-type]

    monkeypatch.setattr(scenario_panel, "simulate", slow)
    scenario_picker, replicate_picker = panel._container.children[1].children[:2]

    def first() -> None:
        scenario_picker.value = "lose-two-masters"

    def second() -> None:
        replicate_picker.value = 5
        scenario_picker.value = "lose-zone"

    first_thread = threading.Thread(target=first)
    first_thread.start()
    assert started.wait(TIMEOUT_S)
    second_thread = threading.Thread(target=second)
    second_thread.start()
    second_thread.join(TIMEOUT_S)
    assert not second_thread.is_alive(), "the second choice waits for the first one's answer"
    assert (
        STALE_CSS_CLASS in panel._table._dom_classes
        and "simulating lose-zone, 5 replicates" in panel._status.value
    )
    gate.set()
    first_thread.join(TIMEOUT_S)
    assert panel.settle()
    assert panel.answer.request == panel.request == ScenarioRequest("lose-zone", 5)
    assert panel._table.value == expected
    assert "lose-zone simulated" in panel._status.value
    assert "typical run of lose-zone" in panel._plots.value


def test_superseded_result_is_not_shown() -> None:
    shown: list[int] = []
    gate = threading.Event()
    started = threading.Event()

    def work(request: int) -> int:
        started.set()
        assert gate.wait(TIMEOUT_S)
        return request

    worker = LatestRequestWorker(work, shown.append)
    worker.submit(1)
    assert started.wait(TIMEOUT_S)
    worker.submit(2)
    gate.set()
    assert worker.wait_until_idle(TIMEOUT_S)
    assert shown == [2]


def test_concurrent_slider_changes_all_apply(cluster: Topology) -> None:
    panel = WhatIfPanel(cluster)
    panel.widget()
    traffic, growth, _, _, workers = panel._sliders.values()
    for iteration in range(1, 6):
        run_concurrently(
            lambda iteration=iteration: setattr(growth, "value", 1.0 + 0.1 * iteration),
            lambda iteration=iteration: setattr(traffic, "value", iteration),
            lambda iteration=iteration: setattr(workers, "value", iteration % 3),
        )
        assert panel.change == Change(pytest.approx(1.0 + 0.1 * iteration), iteration, 1.0, iteration % 3)
    assert panel.settle()
    assert panel._verdict.value + panel._tables.value == panel.html()


def test_concurrent_failure_toggles_all_apply(cluster: Topology) -> None:
    panel = FailurePanel(cluster)
    panel.widget()
    names = ["master-1", "master-2", "worker-1", "worker-2"]
    run_concurrently(*(lambda name=name: click(panel.diagram, name) for name in names))
    assert panel.down == tuple(names)
    assert panel.states == FailurePanel(cluster, names).states
    assert FailurePanel(cluster, names).describe() in panel._verdicts.value
    assert panel.diagram.scene["failed"] == names


def test_concurrent_experiment_and_metric_stay_in_sync() -> None:
    cells = load_compared_results()
    names = ["vault-3-kill-leadership-delay0", "mesh-partition-200s-delay0"]
    panel = ValidationPanel({name: cells[name] for name in names}, names[0])
    panel.widget()
    assert panel.settle()
    run_concurrently(
        lambda: setattr(panel._experiment_picker, "value", names[1]),
        lambda: setattr(panel._metric_picker, "value", panel._metric_picker.options[-1][1]),
    )
    assert panel.settle()
    assert (panel._experiment_picker.value, panel._metric_picker.value) == (
        panel.request.cell,
        panel.request.quantity,
    )
    assert panel.html() == panel._table.value
