"""Import of the sample design and other diagrams, and export to Mermaid, GraphML and node-link JSON."""

from __future__ import annotations

import json
from pathlib import Path

import networkx as nx
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from meshlab.importers import import_design
from meshlab.importers.mermaid import Edge, Flowchart, Node, Subgraph, read, write
from meshlab.importers.node_link import to_graphml, to_node_link
from meshlab.importers.to_mermaid import build_flowchart, to_mermaid
from meshlab.model import InputError, MachineGroup
from meshlab.model.spec import dump, parse, reference
from meshlab.model.topology import Topology

DATA = Path(__file__).parents[1] / "data"
SAMPLE_DESIGN = DATA / "design.md"
"""An unmodified design document from a user."""

RACK_DIAGRAM = """graph LR
    subgraph rack["Colo rack"]
        direction TB
        cp-1[node one] & cp-2 & cp-3
        subgraph chains [Worker Pool]
            w["worker-1<br/>• geth"]:::metal; worker-2("worker-2<br/>• java-tron")
        end
    end
    cp-1 & cp-2 -->|api| w
    cp-3 -. sync .-> worker-2
    %% a comment --> of no meaning
    w <--> worker-2
"""


def write_diagram(text: str, tmp_path: Path, name: str = "design.mmd") -> Path:
    file = tmp_path / name
    file.write_text(text, encoding="utf-8")
    return file


@pytest.fixture(scope="module")
def sample() -> Topology:
    return import_design(SAMPLE_DESIGN).topology


def test_sample_machines_zones_and_groups(sample: Topology) -> None:
    assert [(m.name, m.role, m.place) for m in sample.machines] == [
        ("master-1", "control-plane", "us-east-1a"),
        ("master-2", "control-plane", "us-east-1b"),
        ("master-3", "control-plane", "us-east-1c"),
        ("worker-1", "worker", "dc-1"),
        ("worker-2", "worker", "dc-1"),
        ("worker-3", "worker", "dc-1"),
    ]
    assert [(g.name, g.technology) for g in sample.get_components(MachineGroup)] == [
        ("control-plane", "autoscaling-group"),
        ("workers", "pool"),
    ]


def test_sample_workload_placement(sample: Topology) -> None:
    masters = ("master-1", "master-2", "master-3")

    assert sample.raft_group("etcd").voters == masters
    assert sample.raft_group("vault").voters == masters
    assert {w.role: w.machines for w in sample.workloads} == {
        "vault": masters,
        "solana": ("worker-1",),
        "ethereum": ("worker-2",),
        "tron": ("worker-3",),
    }
    assert sample.orchestrator is not None
    assert sample.orchestrator.endpoint == "https://omni.siderolabs.com"


def test_sample_overlay_prefix_and_arrows(sample: Topology) -> None:
    assert sample.overlay is not None
    assert sample.overlay.claimed_prefix == 24
    assert ("control-plane", "workers", "etcd quorum (encrypted via KubeSpan)", True) in [
        (e.source, e.target, e.label, e.both) for e in sample.drawn
    ]


def test_workload_missing_from_prose_gets_gap() -> None:
    gaps = import_design(SAMPLE_DESIGN).gaps

    notes = [gap for gap in gaps if gap.field == "role"]
    assert [gap.component for gap in notes] == ["solana"]
    assert "not in the text" in notes[0].text


def test_unspecified_fields_become_gaps() -> None:
    imported = import_design(SAMPLE_DESIGN)

    fields = {(gap.component, gap.field) for gap in imported.gaps}
    for machine in imported.topology.machines:
        assert {(machine.name, "address"), (machine.name, "disks"), (machine.name, "fails")} <= fields
    assert ("vault-server", "seal") in fields
    assert ("us-east-1", "firewall") in fields
    assert ("us-east-1--dc-1", "latency") in fields
    assert ("omni", "disk-encryption") in fields


def test_dumped_sample_has_gap_comments(sample: Topology) -> None:
    text = dump(sample)

    assert parse(text).components == sample.components
    assert parse(text).drawn == sample.drawn
    for machine in sample.machines:
        assert f"# gap: not specified; assuming {machine.address}\n" in text
    assert text.count("# gap: ") == sum(len(component.gaps) for component in sample)


def test_rack_diagram_is_imported(tmp_path: Path) -> None:
    cluster = import_design(write_diagram(RACK_DIAGRAM, tmp_path)).topology

    assert {m.name: m.role for m in cluster.machines} == {
        "cp-1": "control-plane",
        "cp-2": "control-plane",
        "cp-3": "control-plane",
        "worker-1": "worker",
        "worker-2": "worker",
    }
    assert [site.name for site in cluster.sites] == ["dc-1"]
    assert cluster.raft_group("etcd").voters == ("cp-1", "cp-2", "cp-3")
    assert {w.role: w.machines for w in cluster.workloads} == {
        "ethereum": ("worker-1",),
        "tron": ("worker-2",),
    }
    assert cluster.orchestrator is None
    assert parse(dump(cluster)).components == cluster.components


def test_two_clouds_and_many_workers_are_imported(tmp_path: Path) -> None:
    boxes = "\n".join(f"worker-{i}" for i in range(1, 301))
    text = f"""flowchart TD
subgraph east["AWS us-east-1"]
  subgraph a["us-east-1a"]
    master-1
  end
  master-2["master-2 (AZ-b)"]
end
subgraph west["AWS eu-west-1"]
  master-3
end
subgraph home["Data centre"]
{boxes}
end
"""
    cluster = import_design(write_diagram(text, tmp_path)).topology

    assert [m.place for m in cluster.control_plane] == ["us-east-1a", "us-east-1b", "eu-west-1a"]
    assert len(cluster.workers) == 300
    assert len({m.address for m in cluster.machines}) == 303
    assert parse(dump(cluster)).components == cluster.components


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("flowchart TD\nmaster-1[open\n", r"drawn\.mmd:2: '\[' is not closed"),
        ("sequenceDiagram\nA->>B: hi\n", r"drawn\.mmd:1: expected a flowchart"),
        ("# Only words\n\nNo drawing.\n", r"drawn\.mmd:1: expected a flowchart"),
        ("flowchart TD\n", r"drawn\.mmd:1: .*no machines"),
        ("", r"drawn\.mmd:1: no diagram"),
    ],
)
def test_no_machines_error_includes_reason(text: str, words: str, tmp_path: Path) -> None:
    with pytest.raises(InputError, match=f"no machines .*{words}"):
        import_design(write_diagram(text, tmp_path, "drawn.mmd"))


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("flowchart TD\nsubgraph a\nmaster-1\n", "drawn.mmd:2: subgraph 'a' has no `end`, in 'subgraph a'"),
        ("flowchart TD\nmaster-1\nend\n", "drawn.mmd:3: `end` without a subgraph, in 'end'"),
        ("# Words\n```mermaid\nflowchart TD\nmaster-1 --> \n```\n", "drawn.mmd:4: expected a node, in '-->'"),
    ],
)
def test_invalid_statement_is_skipped_with_line(text: str, said: str, tmp_path: Path) -> None:
    cluster = import_design(write_diagram(text, tmp_path, "drawn.mmd")).topology

    assert [machine.name for machine in cluster.machines] == ["master-1"]
    assert cluster.left_out == (said,)


@settings(max_examples=80, deadline=None)
@given(st.text(alphabet=' ab1[](){}"|<>-=.&;%\n', max_size=60))
def test_random_flowchart_does_not_crash(text: str) -> None:
    try:
        read("flowchart TD\n" + text)
    except InputError as error:
        assert error.problems


def test_flowchart_round_trip() -> None:
    chart = Flowchart(
        "LR",
        (Node("a-1", 'say "hi"\nsecond line', "s"), Node("b", "b")),
        (Subgraph("s", "Outer"), Subgraph("t", "Inner (x)", "s")),
        (Edge("a-1", "b", "label", True), Edge("s", "b"), Edge("b", "a-1", "4 ms", dotted=True)),
    )

    round_tripped = read(write(chart))

    assert set(round_tripped.nodes) == set(chart.nodes)
    assert (round_tripped.subgraphs, round_tripped.edges, round_tripped.direction) == (
        chart.subgraphs,
        chart.edges,
        "LR",
    )


def test_the_exported_mermaid_keeps_nodes_and_edges() -> None:
    cluster = reference()

    round_tripped = read(to_mermaid(cluster))
    expected = build_flowchart(cluster)

    assert set(round_tripped.nodes) == set(expected.nodes)
    assert set(round_tripped.subgraphs) == set(expected.subgraphs)
    assert round_tripped.edges == expected.edges
    assert {n.id for n in round_tripped.nodes} >= {m.name for m in cluster.machines}


def test_mermaid_export_round_trip(tmp_path: Path) -> None:
    cluster = reference()

    round_tripped = import_design(write_diagram(to_mermaid(cluster), tmp_path)).topology

    assert [(m.name, m.role, m.place) for m in round_tripped.machines] == [
        (m.name, m.role, m.place) for m in cluster.machines
    ]
    assert {w.role: w.machines for w in round_tripped.workloads} == {
        w.role: w.machines for w in cluster.workloads
    }
    assert {g.name: g.voters for g in round_tripped.raft_groups} == {
        g.name: g.voters for g in cluster.raft_groups
    }
    assert {(g.name, g.technology) for g in round_tripped.get_components(MachineGroup)} == {
        (g.name, g.technology) for g in cluster.get_components(MachineGroup)
    }
    assert round_tripped.drawn == cluster.drawn
    assert round_tripped.overlay is not None
    assert round_tripped.overlay.claimed_prefix == 24
    wan = round_tripped.link_between("us-east-1", "dc-1")
    assert wan is not None
    assert wan.latency.quantile(0.5) == pytest.approx(0.004)


def test_networkx_reads_the_graphml() -> None:
    cluster = reference()

    graph = nx.parse_graphml(to_graphml(cluster), force_multigraph=True)

    assert set(graph.nodes) == set(cluster.graph.nodes)
    assert graph.number_of_edges() == cluster.graph.number_of_edges() + len(cluster.drawn)
    assert graph.nodes["master-1"]["kind"] == "machine"
    assert graph.nodes["master-1"]["cores"] == 4


def test_networkx_reads_the_node_link_form() -> None:
    cluster = reference()

    graph = nx.node_link_graph(json.loads(to_node_link(cluster)), edges="edges")

    assert set(graph.nodes) == set(cluster.graph.nodes)
    assert graph.has_edge("master-1", "etcd", key="member-of")
    assert graph.nodes["us-east-1--dc-1"]["latency"]["a"] == pytest.approx(0.004)
    assert graph.has_edge("control-plane", "workers", key="drawn")
