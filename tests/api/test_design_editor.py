"""Tests for the design editor and `meshlab.compare`, without a browser."""

from __future__ import annotations

import math
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pandas as pd
import pytest
from ipywidgets import Widget

import meshlab
from meshlab import Cluster, InputError, State
from meshlab.api.editor import panel
from meshlab.api.editor.fields import choose_copy_name
from meshlab.api.editor.panel import DesignEditor
from meshlab.views.panels import whatif
from meshlab.views.panels.components.panel import STALE_CSS_CLASS
from meshlab.views.panels.components.purchases import render_purchases
from support.clock import WAIT_TIMEOUT_S
from support.diagram import click, list_targets

SAMPLES = 200


@pytest.fixture(autouse=True)
def few_samples(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Iterator[None]:
    monkeypatch.setattr(whatif.WhatIfPanel, "samples", SAMPLES)
    monkeypatch.setattr(panel, "render_purchases", lambda *_: "")
    monkeypatch.chdir(tmp_path)
    yield
    for thread in threading.enumerate():
        if thread.name == "meshlab-later":
            thread.join(WAIT_TIMEOUT_S)
    Widget.close_all()


def open_editor(cluster: Cluster | None = None) -> DesignEditor[Cluster]:
    editor = (cluster or meshlab.reference()).widget()
    editor.widget()
    return editor


def submit(editor: DesignEditor[Cluster], name: str, values: dict[str, str]) -> None:
    """Click a component in edit mode, type values and press Apply."""
    editor.failures.diagram.selected = name
    for key, value in values.items():
        editor._form.inputs[key].value = value
    editor._form.apply_button.click()


def make_shop(workers: int = 3) -> Cluster:
    cluster = meshlab.new_cluster("lab", workers=workers, cores=8, memory="16GiB", monthly_cost=40)
    return cluster.add_workload("shop", replicas=6, memory="6GiB")


def test_failure_is_fixed_compared_and_saved() -> None:
    editor = open_editor(make_shop())
    click(editor.failures.diagram, "worker-1")
    assert editor.failures.states["shop"] is State.DEGRADED
    editor._form.copy_button.click()
    assert editor.failures.down == ("worker-1",) and editor.failures.states["shop"] is State.UP
    assert "worker-4" in list_targets(editor.failures.diagram)
    frame = editor.compare().to_frame()
    assert frame.loc["original", "n_plus_one"] == "lost" != frame.loc["edited", "n_plus_one"]
    assert frame["usd_per_month"].diff()["edited"] == pytest.approx(40)
    designs = {"original": editor.original, "edited": editor.cluster}
    pd.testing.assert_frame_equal(frame, meshlab.compare(designs, samples=SAMPLES).to_frame())
    assert editor.settle() and editor._comparison.value.startswith(editor.compare().render_columns())
    editor._save_button.click()
    assert isinstance(editor.cluster, Cluster)
    assert meshlab.load("lab-edited.yaml") == editor.cluster


def test_form_changes_only_the_typed_fields() -> None:
    editor = open_editor()
    submit(editor, "worker-3", {"memory": "128 GiB", "cores": "24", "disk:sda": "1TiB"})
    submit(editor, "us-east-1--dc-1", {"latency": "12ms", "loss": "1%"})
    submit(editor, "master-1", {"instance-type": "m6i.2xlarge", "place": "us-east-1b"})
    submit(editor, "tron", {"machines": "worker-3, worker-1"})
    cluster = editor.cluster
    worker, old_worker = cluster.machine("worker-3"), editor.original.machine("worker-3")
    assert (worker.memory, worker.cores, worker.disks[0].size) == (128 * 2**30, 24, 2**40)
    assert worker.disks[1:] == old_worker.disks[1:]
    link, old_link = cluster["us-east-1--dc-1"], editor.original["us-east-1--dc-1"]
    assert link.latency.quantile(0.99) == pytest.approx(3 * old_link.latency.quantile(0.99))
    assert (link.loss, link.bandwidth) == (0.01, old_link.bandwidth)
    assert (cluster.machine("master-1").cores, cluster.machine("master-1").zone) == (8, "us-east-1b")
    assert cluster.workload("tron").replicas == 2
    for _ in range(5):
        editor._undo_button.click()
    assert editor.cluster is editor.original and editor._undo_button.disabled


def test_assumed_address_of_a_copy_can_be_confirmed() -> None:
    editor = open_editor()
    editor._form.copy_button.click()
    address = editor.cluster.machine("worker-4").address
    assert address in editor._message.value and [gap.field for gap in editor.cluster.gaps] == ["address"]
    submit(editor, "worker-4", {"address": address})
    assert editor.cluster.gaps == ()


def test_pool_is_edited_as_a_whole() -> None:
    editor = open_editor(make_shop(workers=6))
    submit(editor, "pool:worker-1", {"memory": "32GiB"})
    assert {worker.memory for worker in editor.cluster.workers} == {32 * 2**30}
    editor._form.remove_button.click()
    assert len(editor.cluster.workers) == 5
    submit(editor, "shop", {"replicas": "9"})
    assert editor.cluster.workload("shop").replicas == 9


@pytest.mark.parametrize(
    ("name", "key", "value"),
    [
        ("worker-1", "memory", "<b>lots</b>"),
        ("worker-1", "cores", "-4"),
        ("worker-1", "cores", "nan"),
        ("worker-1", "place", "mars"),
        ("worker-1", "disk:sda", ""),
        ("us-east-1--dc-1", "latency", ""),
        ("tron", "replicas", "5"),
        ("tron", "machines", "worker-9"),
    ],
)
def test_invalid_value_is_reported_and_changes_nothing(name: str, key: str, value: str) -> None:
    editor = open_editor()
    submit(editor, name, {key: value})
    assert editor.cluster is editor.original
    assert 'role="alert"' in editor._message.value and "<b>" not in editor._message.value
    assert editor._form.inputs[key].value == value


def test_an_experiment_is_saved_only_once_it_is_adopted() -> None:
    editor = open_editor(meshlab.load(meshlab.reference().save("cluster.yaml")))
    editor.set_sliders(distance=20.0, workers=2)
    submit(editor, "tron", {"requests-per-second": "3000"})
    edited = editor.original.update("tron", requests_per_second=3000)
    assert meshlab.load(editor.save()) == edited
    editor.adopt()
    assert len(editor.cluster.workers) == 5 and editor.what_if.answer == editor.what_if.base
    editor.undo()
    assert editor.cluster == edited


def test_a_refusal_names_the_component_and_the_label_of_the_field() -> None:
    editor = open_editor()
    submit(editor, "ethereum", {"requests-per-second": "-5"})
    assert "✖ ethereum: peak requests/s: should be greater than or equal to 0" in editor._message.value


def test_the_experiment_names_the_chain_that_gets_each_extra_worker() -> None:
    editor = open_editor(meshlab.load("hardened"))
    first, second, _ = editor._extra_workers.value.split("<br>")
    assert first == "Extra worker 1 copies worker-6 and adds a replica of tron."
    assert second == "Extra worker 2 copies worker-5 and adds a replica of ethereum."
    editor.set_sliders(workers=2)
    editor.adopt()
    assert [editor.cluster.workload(name).replicas for name in ("tron", "ethereum", "solana")] == [3, 3, 2]
    assert editor._extra_workers.value.startswith("Extra worker 1 copies worker-8")


def test_a_double_click_on_save_only_asks_and_a_typed_value_stops_it() -> None:
    editor = open_editor(meshlab.load(meshlab.reference().save("cluster.yaml")))
    submit(editor, "tron", {"requests-per-second": "3000"})
    for _ in range(2):
        editor._save_button.click()
    assert "requests-per-second: 3000" in editor._message.value
    editor._form.inputs["requests-per-second"].value = "1234"
    editor._form.choose("worker-1")
    for button in (editor._confirm_button, editor._save_button, editor._confirm_button):
        button.click()
    assert "Not saved" in editor._message.value and "peak requests/s of tron" in editor._form.note.value
    assert meshlab.load() == editor.original


def test_a_removal_names_the_lost_replica_and_a_second_click_removes_nothing() -> None:
    editor = open_editor(meshlab.load("hardened"))
    editor._form.choose("worker-1")
    for _ in range(2):
        editor._form.remove_button.click()
    assert editor.cluster == editor.original.remove("worker-1")
    assert "workload solana: worker-1 removed from machines; replicas 2 → 1" in editor._message.value


@pytest.mark.parametrize("name", ["geth", "acme", "tron-proxy"])
def test_a_client_provider_or_proxy_fails_like_a_machine(name: str) -> None:
    cluster = meshlab.reference().update("dc-1", provider="acme").update("tron", proxy={"retries": 1})
    failures = cluster.fail().widget()
    failures.widget()
    assert name in list_targets(failures.diagram)
    click(failures.diagram, name)
    assert failures.describe() == cluster.fail(name).title == cluster.fail(name).widget().describe()
    assert State.DOWN in failures.states.values() and name in failures.html()


def test_capacity_widget_keeps_its_inputs_and_saves_extra_workers() -> None:
    cluster = meshlab.reference().with_inputs(prices=[{"item": "omni", "price": "1200 USD/year"}])
    editor = cluster.capacity(growth=2.0, horizon="12mo", samples=SAMPLES).widget()
    editor.set_sliders(workers=2)
    editor.adopt()
    assert (editor.what_if.change.growth, editor.what_if.months) == (2.0, 12)
    assert editor.compare().to_frame()["fully_priced"].all()
    assert len(meshlab.load(editor.save()).workers) == 5


def test_an_edit_or_an_outside_change_cancels_the_confirmation() -> None:
    spec = make_shop().save("lab.yaml")
    editor = open_editor(meshlab.load(spec))
    for button in (editor._form.copy_button, editor._save_button, editor._form.copy_button):
        button.click()
    editor._confirm_button.click()
    editor._save_button.click()
    spec.write_text(spec.read_text() + "# mine\n")
    editor._confirm_button.click()
    assert 'role="alert"' in editor._message.value and len(meshlab.load(spec).workers) == 3


def test_the_difference_hides_patches_and_arguments() -> None:
    editor = open_editor(meshlab.load(meshlab.reference().save("cluster.yaml")))
    edited = editor.cluster.update("worker-1", patches=[{"machine": {"env": {"A": "hunter2"}}}])
    editor.edit(edited.update("ethereum", args={"--ethstats": "hunter2"}))
    editor._save_button.click()
    assert "--ethstats" in editor._message.value and "hunter2" not in editor._message.value


@pytest.mark.parametrize("file", ["", ".", "missing/lab.yaml", "x" * 5000, "a\0b"], ids=range(5))
def test_unusable_file_name_is_reported(file: str) -> None:
    editor = open_editor(make_shop())
    editor._file_input.value = file
    editor._save_button.click()
    assert 'role="alert"' in editor._message.value


def test_click_does_not_wait_for_the_comparison(monkeypatch: pytest.MonkeyPatch) -> None:
    editor = open_editor(make_shop())
    assert editor.settle()
    started, gate = threading.Event(), threading.Event()

    def fail_slowly(_request: object) -> tuple[str, str]:
        started.set()
        gate.wait(WAIT_TIMEOUT_S)
        raise InputError.single("prices.csv", "unreadable")

    monkeypatch.setattr(editor._outputs._worker, "_compute", fail_slowly)
    editor._form.copy_button.click()
    assert started.wait(WAIT_TIMEOUT_S)
    click(editor.failures.diagram, "worker-4")
    assert editor.failures.down == ("worker-4",) and STALE_CSS_CLASS in editor._comparison._dom_classes
    gate.set()
    with pytest.raises(InputError):
        editor.settle()
    assert "prices.csv" in editor._comparison.value and "<table" not in editor._comparison.value


def test_inline_patches_are_saved_but_never_displayed() -> None:
    patch = {"machine": {"env": {"TOKEN": "hunter2"}}}
    editor = open_editor(meshlab.reference().update("worker-1", patches=[patch]))
    submit(editor, "worker-1", {"memory": "lots"})
    shown = editor._message.value
    submit(editor, "worker-1", {"memory": "1TiB"})
    assert editor.settle()
    shown += str(Widget.get_manager_state()) + str(editor._repr_mimebundle_())
    assert "worker-1" in shown and "hunter2" not in shown
    assert "hunter2" in editor.save().read_text()


def test_copy_continues_the_numbering() -> None:
    cluster = make_shop().add_machine("node-09", like="worker-1").add_machine("gpu", like="worker-1")
    names = [choose_copy_name(cluster, name) for name in ("worker-1", "node-09", "gpu")]
    assert names == ["worker-4", "node-10", "gpu-2"]


def test_comparison_agrees_with_the_other_analyses() -> None:
    cluster = meshlab.load("hardened").update("ethereum", consensus_image="sigp/lighthouse:v8.3.3")
    row = (
        meshlab.compare({"today": cluster}, growth=4, on="2030-01-01", samples=SAMPLES)
        .to_frame()
        .loc["today"]
    )
    downtime = cluster.availability().to_frame().loc["solana", "downtime_min_per_year"]
    # By 2030, this Lighthouse lacks a fork.
    assert row["upgraded_downtime_min_per_year"] == pytest.approx(downtime)
    assert row["usd_per_month"] == cluster.cost(samples=SAMPLES).total_usd_per_month
    assert not row["fully_priced"]
    assert row["n_plus_one"] == "ends" and row["n_plus_one_date"].year in (2030, 2031)


def test_unknown_cost_is_missing_rather_than_zero() -> None:
    comparison = meshlab.compare({"<bare>": meshlab.new_cluster("bare")}, samples=SAMPLES)
    assert math.isnan(comparison.to_frame().loc["<bare>", "usd_per_month"])
    assert "<bare>" not in comparison._repr_html_() + comparison.render_columns()


@pytest.mark.parametrize("designs", [{}, None, ["a"], {"a": "cluster.yaml"}])
def test_compare_rejects_anything_but_labelled_clusters(designs: Any) -> None:
    with pytest.raises(InputError):
        meshlab.compare(designs)


@pytest.mark.long
def test_purchases_follow_the_edits(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(panel, "render_purchases", render_purchases)
    editor = open_editor(meshlab.starter())
    assert editor.settle()
    before = editor._purchases.value
    editor.edit(editor.cluster.add_machine("worker-3", like="worker-2"))
    assert editor.settle()
    assert (
        before
        != editor._purchases.value
        == render_purchases(editor.cluster.topology, editor.what_if.horizon, 1.0)
    )


@pytest.mark.long
def test_no_saving_removes_a_worker_that_the_horizon_needs() -> None:
    topology = meshlab.starter().add_machine("worker-3", like="worker-2").topology
    day_s = 86_400
    assert "worker-3" in render_purchases(topology, 90 * day_s, 1.0)
    assert "worker-3" not in render_purchases(topology, 730 * day_s, 1.0)
