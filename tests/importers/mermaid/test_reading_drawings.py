"""Error recovery, line numbers and performance of the Mermaid parsers."""

from __future__ import annotations

import pytest

from meshlab.importers.mermaid import Edge, read
from meshlab.model.errors import InputError
from support.clock import PATIENCE_S


def boxes(text: str) -> dict[str, str]:
    return {node.id: node.label for node in read(f"flowchart TD\n{text}").nodes}


def test_a_statement_that_cannot_be_read_is_named_with_its_line_and_the_others_are_kept() -> None:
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


def test_a_drawing_of_which_nothing_can_be_read_is_refused_with_every_line() -> None:
    with pytest.raises(InputError) as refused:
        read("flowchart TD\n][\n}{\n")

    assert [problem.line for problem in refused.value.problems] == [2, 3]


def test_another_kind_of_diagram_is_refused_by_its_first_line() -> None:
    with pytest.raises(InputError, match="sequenceDiagram") as refused:
        read("%% who calls whom\nsequenceDiagram\na->>b: hi\n", first_line=7)

    assert [problem.line for problem in refused.value.problems] == [8]


def test_lines_are_those_of_the_file_behind_front_matter_directives_and_comments() -> None:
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
def test_a_label_for_which_mermaid_refuses_the_drawing_is_read_where_its_end_is_plain(
    statement: str, label: str
) -> None:
    assert boxes(statement)["a"] == label


def test_a_bracket_that_is_not_closed_takes_no_machine_of_the_next_lines_with_it() -> None:
    assert set(boxes("a[open\nb --> c\nd[closed]")) == {"b", "c", "d"}


def test_words_in_an_arrow_may_have_its_own_sign_on_one_line() -> None:
    chart = read("flowchart TD\na -. v1.2 .-> b\nb == x=1 ==> c\nc -- a--b --> d\n")

    assert [edge.label for edge in chart.edges] == ["v1.2", "x=1", "a--b"]


def test_a_frame_keeps_its_title_with_brackets_without_quotes() -> None:
    chart = read("flowchart TD\nsubgraph Cluster (three nodes)\na\nend\n")

    assert [(frame.label, frame.parent) for frame in chart.subgraphs] == [("Cluster (three nodes)", "")]
    assert chart.nodes[0].parent == chart.subgraphs[0].id


def test_a_frame_without_an_end_goes_to_the_end_and_is_named() -> None:
    chart = read("flowchart TD\nsubgraph dc\na\n")

    assert chart.nodes[0].parent == "dc"
    assert [problem.line for problem in chart.unread] == [2]


def test_frames_that_name_one_another_are_not_in_a_circle() -> None:
    chart = read("flowchart TD\nsubgraph a\nb\nend\nsubgraph b\na\nend\nsubgraph c\nc --> d\nend\n")

    parents = {frame.id: frame.parent for frame in chart.subgraphs}
    assert parents["c"] == ""
    assert sorted([parents["a"], parents["b"]]) in (["", "a"], ["", "b"])


def test_an_invisible_link_is_no_arrow_but_its_nodes_are_drawn() -> None:
    chart = read("flowchart TD\na ~~~ b -.-> c\n")

    assert [node.id for node in chart.nodes] == ["a", "b", "c"]
    assert chart.edges == (Edge("b", "c", dotted=True),)


@pytest.mark.parametrize("kind", ["architecture-beta", "C4Context", "block-beta"])
def test_what_other_kinds_say_and_cannot_be_read_is_named_too(kind: str) -> None:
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
@pytest.mark.timeout(PATIENCE_S)
def test_time_grows_with_the_length_of_the_text_and_no_faster(piece: str) -> None:
    """The largest accepted diagram takes about a second. Quadratic backtracking would take ten minutes."""
    text = "flowchart TD\n" + piece * (2**18 // len(piece))

    try:
        read(text)
    except InputError as refused:
        assert refused.problems


def test_a_block_with_others_in_it_is_a_frame_and_what_only_moves_blocks_is_not_drawn() -> None:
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
