"""Tests for the plot of a plan's dependencies and critical path."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import networkx as nx
import pytest

from fakes.fake_operations import make_plan, make_step
from meshlab.live.target import Target
from meshlab.model.spec import reference
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.plan.plan import Action
from meshlab.views.images import render_png
from meshlab.views.plots.steps import critical_path, plot_steps


def test_critical_path_matches_networkx() -> None:
    plan = plan_bringup(reference(), Target.live(), "direct", compare_live=False)
    durations = {item.id: item.duration.quantile(0.5) for item in plan}
    graph = nx.DiGraph(
        (need, item.id, {"weight": durations[item.id]}) for item in plan for need in ("start", *item.needs)
    )
    chain = critical_path(plan)
    assert nx.is_path(graph, chain)
    assert sum(durations[name] for name in chain) == pytest.approx(nx.dag_longest_path_length(graph))


def test_unchanged_steps_are_hidden_but_keep_edges(tmp_path: Path) -> None:
    first, unchanged, last = (
        make_step(tmp_path, *item) for item in (("a", "once"), ("b", "tagged", "a"), ("$c^$", "tagged", "b"))
    )
    actions = {"a": Action.CREATE, "b": Action.UNCHANGED, "$c^$": Action.CHANGE}

    figure = plot_steps(replace(make_plan(first, unchanged, last), actions=actions))

    (axes,) = figure.axes
    assert [item.get_text() for item in axes.texts] == ["Make a · about 1 s", "Make $c^$ · about 1 s"]
    assert [[0, 0], [0, 1], [1, 1]] in [line.get_xydata().tolist() for line in axes.lines]
    assert figure.get_suptitle().endswith("about 2 s") and render_png(figure, 50)


def test_empty_plan_gives_empty_figure(tmp_path: Path) -> None:
    figure = plot_steps(
        replace(make_plan(make_step(tmp_path, "a", "tagged")), actions={"a": Action.UNCHANGED})
    )
    assert not figure.axes[0].texts and render_png(figure, 50)
