"""Tests for the layout, labels and greyscale legibility of the topology diagram."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from functools import cache
from itertools import combinations

import pytest
from matplotlib.artist import Artist
from matplotlib.figure import Figure
from matplotlib.lines import Line2D
from matplotlib.patches import FancyBboxPatch
from matplotlib.text import Text
from matplotlib.transforms import Bbox

from meshlab.model import Machine, State, Topology
from meshlab.model.spec import reference
from meshlab.model.states import SERVICES
from meshlab.views import style
from meshlab.views.topology.plot import plot_topology

CLUSTER = reference()
ALL_STATES = {
    "us-east-1": State.DEGRADED,
    "us-east-1a": State.DOWN,
    "dc-1": State.UNREACHABLE,
    "master-1": State.DOWN,
    "master-2": State.UNREACHABLE,
    "master-3": State.BOOTING,
    "worker-1": State.UP,
    "worker-2": State.UNREACHABLE,
    "worker-3": State.DEGRADED,
    "solana": State.SYNCING,
    "ethereum": State.UNREACHABLE,
    "tron": State.UP,
    "etcd": State.NO_QUORUM,
    "vault": State.SEALED,
    "kubernetes-api": State.DOWN,
    "mesh": State.UNREACHABLE,
    "management": State.UP,
    "omni": State.UNREACHABLE,
    "discovery": State.DOWN,
    "us-east-1--dc-1": State.UNREACHABLE,
}


def make_large_cluster() -> Topology:
    """Five masters, twelve workers, two sites."""
    master = CLUSTER.machine("master-1")
    worker = CLUSTER.machine("worker-2")
    cluster = CLUSTER
    for i, zone in ((4, "us-east-1a"), (5, "us-east-1b")):
        cluster = cluster.with_component(
            replace(master, name=f"master-{i}", zone=zone, address=f"10.20.9.{i}")
        )
    for i in range(4, 13):
        cluster = cluster.with_component(replace(worker, name=f"worker-{i}", address=f"10.40.0.{20 + i}"))
    voters = tuple(f"master-{i}" for i in range(1, 6))
    for group in CLUSTER.raft_groups:
        cluster = cluster.with_component(replace(group, voters=voters))
    return cluster


def make_three_site_cluster() -> Topology:
    """A second data centre with thirty workers, and etcd over two sites."""
    cluster = make_large_cluster().with_component(replace(CLUSTER.sites[-1], name="dc-2"))
    worker = CLUSTER.machine("worker-2")
    wan = CLUSTER.links[-1]
    for i in range(20, 50):
        cluster = cluster.with_component(
            replace(worker, name=f"worker-{i}", site="dc-2", address=f"10.41.0.{i}")
        )
    cluster = cluster.with_component(replace(wan, name="us-east-1--dc-2", b="dc-2"))
    etcd = replace(CLUSTER.raft_group("etcd"), voters=("master-1", "master-2", "worker-1"))
    return cluster.with_component(etcd)


def make_cluster_with_long_names() -> Topology:
    site = replace(CLUSTER.sites[-1], name="the-data-centre-behind-the-railway-station")
    worker = replace(
        CLUSTER.machine("worker-1"), name="bare-metal-worker-with-a-very-long-name-1", site=site.name
    )
    return CLUSTER.without("dc-1").with_component(site).with_component(worker)


CASES = {
    "reference": (CLUSTER, None),
    "states": (CLUSTER, ALL_STATES),
    "larger": (make_large_cluster(), None),
    "larger-states": (
        make_large_cluster(),
        ALL_STATES | {f"worker-{i}": State.UNREACHABLE for i in range(4, 13)},
    ),
    "three-sites": (make_three_site_cluster(), ALL_STATES),
    "pool-states": (
        make_three_site_cluster(),
        {f"worker-{i}": State.DEGRADED for i in range(20, 27)}
        | dict.fromkeys(("worker-49", "dc-1--dc-1"), State.DOWN),
    ),
    "one-site": (CLUSTER.without("us-east-1"), None),
    "one-machine": (
        CLUSTER.without("us-east-1", "worker-2", "worker-3", "omni", "discovery", "kubespan"),
        None,
    ),
    "no-management": (CLUSTER.without("omni", "discovery"), ALL_STATES),
    "long-names": (make_cluster_with_long_names(), ALL_STATES),
    "compact": (CLUSTER, ALL_STATES),
    "compact-long-names": (make_cluster_with_long_names(), ALL_STATES),
}


def iter_text_boxes(figure: Figure) -> Iterator[tuple[str, Bbox]]:
    for text in figure.findobj(Text):
        assert isinstance(text, Text)
        if text.get_text() and text.get_visible():
            plain = text.get_bbox_patch()
            box = Text.get_window_extent(text) if plain is None else text.get_window_extent()
            yield text.get_text(), box


def get_artists(figure: Figure) -> list[Artist]:
    parts = figure.axes[0].get_children()
    return [
        part
        for part in parts
        if isinstance(part, (FancyBboxPatch, Line2D)) or (isinstance(part, Text) and part.get_text())
    ]


@cache
def draw_case(case: str) -> Figure:
    topology, states = CASES[case]
    figure = plot_topology(topology, timeline_state=states, compact=case.startswith("compact"))
    figure.draw_without_rendering()
    return figure


@pytest.mark.parametrize("case", CASES)
def test_no_two_texts_overlap(case: str) -> None:
    text_boxes = list(iter_text_boxes(draw_case(case)))

    clashes = [
        (a, b)
        for (a, box), (b, other) in combinations(text_boxes, 2)
        if min(box.x1, other.x1) - max(box.x0, other.x0) > 0.5
        and min(box.y1, other.y1) - max(box.y0, other.y0) > 1.5
    ]
    assert clashes == []


@pytest.mark.parametrize("case", CASES)
def test_nothing_is_outside_the_frame(case: str) -> None:
    figure = draw_case(case)
    frame = figure.bbox

    for artist in get_artists(figure):
        box = artist.get_window_extent()
        assert box.x0 >= frame.x0 - 1 and box.x1 <= frame.x1 + 1, artist
        assert box.y0 >= frame.y0 - 1 and box.y1 <= frame.y1 + 1, artist


@pytest.mark.parametrize("dpi", [50, 72, 80, 100, 150, 300])
def test_service_labels_fit_at_any_dpi(dpi: int) -> None:
    figure = plot_topology(CLUSTER, timeline_state=dict.fromkeys(SERVICES, State.DEGRADED))
    figure.set_dpi(dpi)
    figure.draw_without_rendering()

    rows = {text: box for text, box in iter_text_boxes(figure) if text in SERVICES}
    assert set(rows) == set(SERVICES)
    for box in rows.values():
        assert box.x0 >= 0 and box.x1 <= figure.bbox.x1
        assert box.y0 >= 0 and box.y1 <= figure.bbox.y1


def test_machines_show_names_and_services() -> None:
    labels = [text for text, _ in iter_text_boxes(draw_case("reference"))]

    assert {m.name for m in CLUSTER.machines} <= set(labels)
    assert labels.count("etcd") == labels.count("Vault") == labels.count("API") == 3
    assert {"Solana", "Ethereum", "Tron", "us-east-1a", "Omni", "Discovery service"} <= set(labels)


def test_compact_diagram_fits_panel_with_all_labels() -> None:
    figure = draw_case("compact")

    assert figure.get_figwidth() <= 5.7 and figure.get_figheight() <= 7.9
    assert {*(m.name for m in CLUSTER.machines), *SERVICES} <= {text for text, _ in iter_text_boxes(figure)}


def test_links_and_quorums_have_numeric_labels() -> None:
    labels = {text for text, _ in iter_text_boxes(draw_case("reference"))}

    assert {"4 ms one way", "0.05% loss", "3 × 3 = 9 tunnels"} <= labels
    assert {"etcd: quorum 2 of 3", "vault: quorum 2 of 3"} <= labels


def test_quorum_label_shows_remaining_voters() -> None:
    labels = {text for text, _ in iter_text_boxes(draw_case("states"))}

    assert "etcd: 0 of 3, needs 2" in labels


@pytest.mark.parametrize(
    ("state", "label"),
    [
        (State.UP, "vault: 3 of 3, needs 2"),
        (State.NO_LEADER, "vault: 3 of 3, needs 2"),
        (State.NOT_BUILT, "vault: 0 of 3, needs 2"),
        (State.SEALED, "vault: sealed"),
        (State.DOWN, "vault: down"),
        (State.DEGRADED, "vault: quorum 2 of 3"),
        (None, "vault: quorum 2 of 3"),
    ],
)
def test_count_of_voters_on_running_machines_agrees_with_the_group(state: State | None, label: str) -> None:
    states = {machine.name: State.UP for machine in CLUSTER.machines} | ({"vault": state} if state else {})
    figure = plot_topology(CLUSTER, timeline_state=states, compact=True)

    assert label in {text.get_text() for text in figure.findobj(Text)}


def test_states_have_label_and_hatch() -> None:
    figure = draw_case("states")
    labels = " ".join(text for text, _ in iter_text_boxes(figure))

    for state in set(ALL_STATES.values()) - {State.UP}:
        assert str(state) in labels
    hatches = {part.get_hatch() for part in get_artists(figure) if isinstance(part, FancyBboxPatch)}
    assert {
        style.STATE_STYLES[s].hatch for s in (State.DOWN, State.UNREACHABLE, State.BOOTING, State.DEGRADED)
    } <= hatches


def test_identical_workers_share_one_card() -> None:
    labels = {text for text, _ in iter_text_boxes(draw_case("three-sites"))}

    assert {"30 workers", "9 workers", "worker-1"} <= labels
    assert "worker-25" not in labels


def test_failed_members_of_a_pool_are_named_or_counted() -> None:
    labels = {text for text, _ in iter_text_boxes(draw_case("pool-states"))}

    assert {"worker-49: down", "3 more degraded"} <= labels
    assert "all 9 unreachable" in {text for text, _ in iter_text_boxes(draw_case("larger-states"))}


def test_failed_link_within_a_site_is_drawn() -> None:
    assert "dc-1--dc-1" in {text for text, _ in iter_text_boxes(draw_case("pool-states"))}
    assert "dc-1--dc-1" not in {text for text, _ in iter_text_boxes(draw_case("three-sites"))}


def test_states_differ_in_grey() -> None:
    def grey(colour: str) -> float:
        red, green, blue = (int(colour[i : i + 2], 16) for i in (1, 3, 5))
        return 0.2126 * red + 0.7152 * green + 0.0722 * blue

    styles = style.STATE_STYLES.values()
    assert set(style.STATE_STYLES) == set(State)
    assert len({state_style.hatch for state_style in styles}) == len(styles)
    assert grey(style.STATE_STYLES[State.UP].colour) - grey(style.STATE_STYLES[State.DOWN].colour) > 120
    for state_style in styles:
        assert abs(grey(state_style.colour) - grey(state_style.text)) > 90


def test_draws_on_supplied_axes() -> None:
    figure = Figure(figsize=(12, 5))
    left, right = figure.subplots(1, 2)

    plot_topology(CLUSTER, ax=left)
    assert plot_topology(CLUSTER, timeline_state=ALL_STATES, ax=right) is figure

    assert left.texts and right.texts
    sizes = {t.get_fontsize() for t in left.texts}
    assert max(sizes) < 12


def test_topology_is_not_modified() -> None:
    before = [m for m in CLUSTER.machines if isinstance(m, Machine)]
    plot_topology(CLUSTER, timeline_state=ALL_STATES)

    assert list(CLUSTER.machines) == before
