"""Plots of the user's own values: the coloured diagram and a sweep."""

from __future__ import annotations

import math
from typing import Any

import networkx as nx
import pandas as pd
import pytest
from matplotlib.figure import Figure

import meshlab
from meshlab.api.colours import parse_colouring
from meshlab.model import InputError, UnknownComponent
from meshlab.views.plots.sweep import plot_sweep
from meshlab.views.topology.drawing import TopologyDrawer

STARTER = meshlab.starter()


@pytest.mark.parametrize(
    "cluster", [STARTER, meshlab.load("hardened"), meshlab.new_cluster("pool", workers=9)]
)
def test_every_component_shows_its_colour(cluster: meshlab.Cluster) -> None:
    marks = parse_colouring(cluster.topology, {part.name: part.name for part in cluster}).marks
    colours = {mark.colour for mark in marks.values()}
    shapes = TopologyDrawer(cluster.topology, marks=marks).draw({}).shapes
    assert len(colours) == len(marks)
    assert colours <= {getattr(shape, "fill", "") for shape in shapes}


def test_colour_bar_spans_the_finite_numbers() -> None:
    values = {"cp-1": 0.9999, "cp-2": 0.99999, "cp-3": math.nan, "db": math.inf}
    [bar] = STARTER.plot(color=values).axes[0].child_axes
    assert bar.get_xlim() == (0.9999, 0.99999)
    labels = {name: mark.label for name, mark in parse_colouring(STARTER.topology, values).marks.items()}
    assert labels == {"cp-1": "0.9999", "cp-2": "0.99999", "db": "inf"}


def test_booleans_are_categories() -> None:
    legend = STARTER.plot(color=STARTER.to_frame()["role"] == "worker").axes[0].get_legend()
    assert [text.get_text() for text in legend.get_texts()] == ["False", "True"]


def test_result_of_networkx_may_include_the_internet() -> None:
    cluster = meshlab.load("hardened")
    values = nx.degree_centrality(cluster.to_networkx("physical"))
    assert set(parse_colouring(cluster.topology, values).marks) == {
        name for name in values if name in cluster
    }


@pytest.mark.parametrize(
    "color", ["red", {"cp-9": 1}, {("cp-1", "cores"): 1}, {"cp-1": [1, 2]}, pd.Series([1, 2], ["db", "db"])]
)
def test_wrong_colours_are_refused(color: Any) -> None:
    with pytest.raises((InputError, UnknownComponent)):
        STARTER.plot(color=color)


def test_sweep_draws_what_varies_to_scale() -> None:
    index = pd.MultiIndex.from_product([["80ms", "4ms"], ["write", "local"]], names=["latency", "request"])
    frame = pd.DataFrame({"p50_ms": [8, 1, 8, 1], "p99_ms": [170, 900, 18, 900]}, index)
    own_axes = Figure().subplots()
    plot_sweep(frame, "", own_axes)
    for axes in (*plot_sweep(frame, "").axes, own_axes):
        [line] = axes.lines
        assert (axes.get_ylabel(), line.get_label()) == ("p99_ms", "write")
        assert line.get_xydata().tolist() == [[0.004, 18], [0.08, 170]]
