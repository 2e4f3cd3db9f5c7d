"""Tests for multi-file Open-PSA models, includes and the read timeout."""

from __future__ import annotations

from pathlib import Path

import pytest
from small_models import EVENTS, A, B, answers, document, gate, refusal, tree, written

from meshlab.availability.trees.open_psa.read import fault_trees

TREE = document(tree("t", gate("top", f"<or>{A}{B}</or>")))
XI = 'xmlns:xi="http://www.w3.org/2001/XInclude"'


def test_files_that_need_each_other_are_one_model(tmp_path: Path) -> None:
    file = written(tmp_path, TREE)
    data = written(tmp_path, document(EVENTS), "data.xml")
    assert answers(file, data) == answers(data, file) == {"top": pytest.approx(0.28)}
    assert [model.file for model in fault_trees([data, file])] == [str(file)], "where the top stands"


def test_files_that_are_whole_are_models_of_their_own(tmp_path: Path) -> None:
    """Both define a, b and c."""
    first = written(tmp_path, document(tree("t", gate("one", A)), EVENTS))
    second = written(tmp_path, document(tree("t", gate("two", B)), EVENTS), "second.xml")
    assert answers(first, second) == {"one": pytest.approx(0.1), "two": pytest.approx(0.2)}


@pytest.mark.parametrize(
    "include",
    [
        f'<xi:include {XI} href="parts/data.xml" xpointer="xpointer(/opsa-mef/*)"/>',
        f'<xi:include {XI} href="parts/data.xml"/>',
        '<include file="parts/data.xml"/>',
        f'<xi:include {XI} href="none.xml"><xi:fallback>{EVENTS}</xi:fallback></xi:include>',
        f'<xi:include {XI} href="parts/data.xml" xpointer="xpointer(/opsa-mef/model-data/*)"/>',
    ],
)
def test_an_include_stands_for_what_it_includes(include: str, tmp_path: Path) -> None:
    written(tmp_path, document(EVENTS), "parts/data.xml")
    file = written(tmp_path, document(tree("t", gate("top", f"<or>{A}{B}</or>")), include))
    assert answers(file)["top"] == pytest.approx(0.28)


@pytest.mark.parametrize(
    ("text", "line", "message"),
    [
        ("<opsa-mef>\n<oops></opsa-mef>", 2, "not XML: mismatched tag"),
        ("<scram/>", 1, "<scram> is not an Open-PSA document"),
        (document("<define-event-tree name='e'/>"), 2, "<define-event-tree> is not supported"),
        (document(EVENTS), 0, "the fault tree has no gate"),
    ],
)
def test_what_is_no_fault_tree_is_refused(text: str, line: int, message: str, tmp_path: Path) -> None:
    assert refusal(written(tmp_path, text)) == (line, message)


def test_a_problem_in_an_included_file_is_told_in_that_file(tmp_path: Path) -> None:
    written(tmp_path, document("<nonsense/>"), "data.xml")
    file = written(tmp_path, document('<include file="data.xml"/>'))
    assert refusal(file) == (2, "<nonsense> is not supported")


@pytest.mark.parametrize(
    ("name", "message"),
    [
        ("tree.xml", "a file includes itself: tree.xml → tree.xml"),
        ("../secret.xml", "included file '../secret.xml' is outside the main file's folder"),
        ("/etc/passwd", "included file '/etc/passwd' is outside the main file's folder"),
        ("https://example.com/a.xml", "unsupported include 'https://example.com/a.xml'"),
        ("gone.xml", "included file 'gone.xml' does not exist"),
    ],
)
def test_an_include_reaches_no_further_than_the_folder(name: str, message: str, tmp_path: Path) -> None:
    written(tmp_path, document(EVENTS), "secret.xml")
    file = written(tmp_path, document(EVENTS, f'<include file="{name}"/>'), "model/tree.xml")
    assert refusal(file) == (7, message)


def test_includes_that_double_at_every_level_are_beyond_the_limits(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("MESHLAB_LIMITS", "values=500")
    for i in range(30):
        written(tmp_path, document(*[f'<include file="{i + 1}.xml"/>'] * 2), f"{i}.xml")
    written(tmp_path, document(EVENTS), "30.xml")
    assert refusal(tmp_path / "0.xml")[1] == "the XML has more than 500 elements, counting included files"


def test_reading_is_within_the_time_that_is_given(tmp_path: Path) -> None:
    assert refusal(written(tmp_path, TREE), timeout=0.0)[1] == "the fault tree could not be read within 0 s"
