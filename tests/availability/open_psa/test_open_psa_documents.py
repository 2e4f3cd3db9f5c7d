"""Tests for multi-file Open-PSA models, includes and the read timeout."""

from __future__ import annotations

from pathlib import Path

import pytest
from small_models import (
    EVENTS,
    A,
    B,
    document_xml,
    gate_xml,
    read_first_error,
    solve_files,
    tree_xml,
    write_model,
)

from meshlab.availability.trees.open_psa.read import read_fault_trees

TREE = document_xml(tree_xml("t", gate_xml("top", f"<or>{A}{B}</or>")))
XI = 'xmlns:xi="http://www.w3.org/2001/XInclude"'


def test_dependent_files_form_one_model(tmp_path: Path) -> None:
    file = write_model(tmp_path, TREE)
    data = write_model(tmp_path, document_xml(EVENTS), "data.xml")
    assert solve_files(file, data) == solve_files(data, file) == {"top": pytest.approx(0.28)}
    assert [model.file for model in read_fault_trees([data, file])] == [str(file)], "where the top stands"


def test_self_contained_files_are_separate_models(tmp_path: Path) -> None:
    """Both define a, b and c."""
    first = write_model(tmp_path, document_xml(tree_xml("t", gate_xml("one", A)), EVENTS))
    second = write_model(tmp_path, document_xml(tree_xml("t", gate_xml("two", B)), EVENTS), "second.xml")
    assert solve_files(first, second) == {"one": pytest.approx(0.1), "two": pytest.approx(0.2)}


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
def test_includes_are_expanded(include: str, tmp_path: Path) -> None:
    write_model(tmp_path, document_xml(EVENTS), "parts/data.xml")
    file = write_model(tmp_path, document_xml(tree_xml("t", gate_xml("top", f"<or>{A}{B}</or>")), include))
    assert solve_files(file)["top"] == pytest.approx(0.28)


@pytest.mark.parametrize(
    ("text", "line", "message"),
    [
        ("<opsa-mef>\n<oops></opsa-mef>", 2, "not XML: mismatched tag"),
        ("<scram/>", 1, "<scram> is not an Open-PSA document"),
        (document_xml("<define-event-tree name='e'/>"), 2, "<define-event-tree> is not supported"),
        (document_xml(EVENTS), 0, "the fault tree has no gate"),
    ],
)
def test_invalid_document_is_rejected(text: str, line: int, message: str, tmp_path: Path) -> None:
    assert read_first_error(write_model(tmp_path, text)) == (line, message)


def test_error_in_included_file_is_reported(tmp_path: Path) -> None:
    write_model(tmp_path, document_xml("<nonsense/>"), "data.xml")
    file = write_model(tmp_path, document_xml('<include file="data.xml"/>'))
    assert read_first_error(file) == (2, "<nonsense> is not supported")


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
def test_invalid_include_target_is_rejected(name: str, message: str, tmp_path: Path) -> None:
    write_model(tmp_path, document_xml(EVENTS), "secret.xml")
    file = write_model(tmp_path, document_xml(EVENTS, f'<include file="{name}"/>'), "model/tree.xml")
    assert read_first_error(file) == (7, message)


def test_exponential_includes_hit_element_limit(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("MESHLAB_LIMITS", "values=500")
    for i in range(30):
        write_model(tmp_path, document_xml(*[f'<include file="{i + 1}.xml"/>'] * 2), f"{i}.xml")
    write_model(tmp_path, document_xml(EVENTS), "30.xml")
    assert (
        read_first_error(tmp_path / "0.xml")[1]
        == "the XML has more than 500 elements, counting included files"
    )


def test_read_timeout(tmp_path: Path) -> None:
    assert (
        read_first_error(write_model(tmp_path, TREE), timeout=0.0)[1]
        == "the fault tree could not be read within 0 s"
    )
