"""Error recovery, line numbers and performance of the Mermaid parsers."""

from __future__ import annotations

import pytest

from meshlab.base.errors import InputError
from meshlab.importers.mermaid import Edge, read
from support.clock import WAIT_TIMEOUT_S


def boxes(text: str) -> dict[str, str]:
    return {node.id: node.label for node in read(f"flowchart TD\n{text}").nodes}


def test_invalid_statements_are_skipped_with_line() -> None:
    chart = read(
        "flowchart TD\na[master-1]\nsome words here\nb[open\na --> c -> d\nc --> e\n", "design.mmd", 10
    )

    assert [(node.id, node.label) for node in chart.nodes] == [("a", "master-1"), ("c", "c"), ("e", "e")]
    assert [(edge.source, edge.target) for edge in chart.edges] == [("a", "c"), ("c", "e")]
    assert [(problem.file, problem.line) for problem in chart.unread] == [
        ("design.mmd", n) for n in (12, 13, 14)
    ]
    for problem, words in zip(chart.unread, ("some words here", "[open", "-> d"), strict=True):
        assert words in problem.message


def test_fully_invalid_diagram_reports_every_line() -> None:
    with pytest.raises(InputError) as refused:
        read("flowchart TD\n][\n}{\n")

    assert [problem.line for problem in refused.value.problems] == [2, 3]


def test_unsupported_diagram_type_is_rejected() -> None:
    with pytest.raises(InputError, match="sequenceDiagram") as refused:
        read("%% who calls whom\nsequenceDiagram\na->>b: hi\n", first_line=7)

    assert [problem.line for problem in refused.value.problems] == [8]


def test_line_numbers_survive_preprocessing() -> None:
    text = (
        '---\ntitle: x\n---\n%%{init: {\n}}%%\nflowchart TD\n%% one\na["two\nlines"]\n  %% more\nb\n  --> c\n'
    )

    chart = read(text, first_line=101)

    assert {node.id: node.line for node in chart.nodes} == {"a": 108, "b": 111, "c": 112}
    assert [edge.line for edge in chart.edges] == [112]


@pytest.mark.parametrize(
    ("statement", "label"),
    [
        ("a[Node (one)]", "Node (one)"),
        ("a(etcd (3 members)) --> b", "etcd (3 members)"),
        ("a{is it up (yes)?} -->|then| b", "is it up (yes)?"),
        ('a[say "hi"]', 'say "hi"'),
        ("a[/var/log]", "/var/log"),
        ("a [apart]", "apart"),
        ("a[Node] %% a comment behind it", "Node"),
    ],
)
def test_unambiguous_invalid_labels_are_accepted(statement: str, label: str) -> None:
    assert boxes(statement)["a"] == label


def test_unclosed_bracket_affects_only_its_line() -> None:
    assert set(boxes("a[open\nb --> c\nd[closed]")) == {"b", "c", "d"}


def test_inline_label_may_contain_arrow_symbol() -> None:
    chart = read("flowchart TD\na -. v1.2 .-> b\nb == x=1 ==> c\nc -- a--b --> d\n")

    assert [edge.label for edge in chart.edges] == ["v1.2", "x=1", "a--b"]


def test_unquoted_subgraph_title_with_parentheses() -> None:
    chart = read("flowchart TD\nsubgraph Cluster (three nodes)\na\nend\n")

    assert [(frame.label, frame.parent) for frame in chart.subgraphs] == [("Cluster (three nodes)", "")]
    assert chart.nodes[0].parent == chart.subgraphs[0].id


def test_unclosed_subgraph_is_kept_and_reported() -> None:
    chart = read("flowchart TD\nsubgraph dc\na\n")

    assert chart.nodes[0].parent == "dc"
    assert [problem.line for problem in chart.unread] == [2]


def test_subgraph_cycles_are_broken() -> None:
    chart = read("flowchart TD\nsubgraph a\nb\nend\nsubgraph b\na\nend\nsubgraph c\nc --> d\nend\n")

    parents = {frame.id: frame.parent for frame in chart.subgraphs}
    assert parents["c"] == ""
    assert sorted([parents["a"], parents["b"]]) in (["", "a"], ["", "b"])


def test_invisible_link_keeps_only_its_nodes() -> None:
    chart = read("flowchart TD\na ~~~ b -.-> c\n")

    assert [node.id for node in chart.nodes] == ["a", "b", "c"]
    assert chart.edges == (Edge("b", "c", dotted=True),)


@pytest.mark.parametrize("kind", ["architecture-beta", "C4Context", "block-beta"])
def test_other_diagram_types_report_errors(kind: str) -> None:
    box = {
        "architecture-beta": "service a(server)[One]",
        "C4Context": 'System(a, "One")',
        "block-beta": 'a["One"]',
    }[kind]

    chart = read(f"{kind}\n{box}\n(no such thing\n")

    assert [node.label for node in chart.nodes] == ["One"]
    assert [problem.line for problem in chart.unread] == [3]


@pytest.mark.parametrize(
    "piece",
    [
        "[",
        "a[",
        'a["\n',
        "a[x\n",
        "a>x\n",
        "a@{\n",
        "a--x\n",
        "a-->",
        "a -- ",
        "a(x (",
        " ",
        "%%{",
        "subgraph a[\n",
    ],
)
@pytest.mark.timeout(WAIT_TIMEOUT_S)
def test_parsing_time_is_linear(piece: str) -> None:
    """The largest accepted diagram takes about a second. Quadratic backtracking would take ten minutes."""
    text = "flowchart TD\n" + piece * (2**18 // len(piece))

    try:
        read(text)
    except InputError as refused:
        assert refused.problems


def test_block_diagram_nesting_and_spacers() -> None:
    chart = read(
        'block-beta\ncolumns 3\nblock:rack["Rack 7"]:2\n  a["master-1"] space:2 b:2\nend\n'
        'way<["&nbsp;"]>(down)\nc\na --> c\nrack -- "two lines" --> c\nstyle a fill:#969\n'
    )

    assert [(node.id, node.label, node.parent) for node in chart.nodes] == [
        ("a", "master-1", "rack"),
        ("b", "b", "rack"),
        ("c", "c", ""),
    ]
    assert [(frame.id, frame.label) for frame in chart.subgraphs] == [("rack", "Rack 7")]
    assert chart.edges == (Edge("a", "c"), Edge("rack", "c", "two lines"))
    assert chart.unread == ()
