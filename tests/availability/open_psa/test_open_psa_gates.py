"""Tests for Open-PSA gates: connectives, house events, constants, deep nesting and cycles."""

from __future__ import annotations

from pathlib import Path

import pytest
from small_models import (
    EVENTS,
    A,
    B,
    C,
    document_xml,
    gate_xml,
    read_first_error,
    solve_files,
    tree_xml,
    write_model,
)

from meshlab.availability.exact.solve import solve
from meshlab.availability.trees.open_psa.read import read_open_psa
from support.clock import WAIT_TIMEOUT_S


@pytest.mark.parametrize(
    ("formula", "probability"),
    [
        (f"<xor>{A}{B}</xor>", 0.1 * 0.8 + 0.9 * 0.2),
        (f"<nor>{A}{B}</nor>", 0.9 * 0.8),
        (f"<nand>{A}{B}</nand>", 1 - 0.1 * 0.2),
        (f"<iff>{A}{B}</iff>", 0.1 * 0.2 + 0.9 * 0.8),
        (f"<imply>{A}{B}</imply>", 1 - 0.1 * 0.8),
        (f'<cardinality min="1" max="1">{A}{B}</cardinality>', 0.1 * 0.8 + 0.9 * 0.2),
        (f'<atleast min="2">{A}{B}{B}</atleast>', 0.2),
        (f"<and>{A}<or>{B}<not>{A}</not></or></and>", 0.1 * 0.2),
        (f'<and>{A}<or>{B}<constant value="1"/></or></and>', 0.1),
        (f'<or>{A}<constant value=" false "/></or>', 0.1),
        (f'<and>{A}<house-event name="on"/></and>', 0.1),
        (f'<or>{A}<event name="off"/><house-event name="unsaid"/></or>', 0.1),
    ],
)
def test_connective_probabilities(formula: str, probability: float, tmp_path: Path) -> None:
    houses = '<define-house-event name="on"><constant value="1"/></define-house-event>'
    houses += '<define-house-event name="off"><constant value="0"/></define-house-event>'
    houses += '<define-house-event name="unsaid"/>'
    file = write_model(tmp_path, document_xml(tree_xml("t", gate_xml("top", formula), houses), EVENTS))
    assert solve_files(file)["top"] == pytest.approx(probability)


@pytest.mark.parametrize(
    ("formula", "message"),
    [
        (f'<and>{A}<basic-event name="zz"/></and>', "basic-event 'zz' is used but not defined"),
        (f'<and>{A}<gate name="b"/></and>', "gate 'b' is used but defined as a basic-event"),
        (f'<and>{A}<gate name="top"/></and>', "gate 'top' depends on itself: top → top"),
        (f"<xor>{A}{B}{C}</xor>", "<xor> has 3 arguments, expected 2"),
        (f"<atleast>{A}{B}</atleast>", "<atleast> min= must be an integer, got ''"),
        (f'<atleast min="²">{A}{B}</atleast>', "<atleast> min= must be an integer, got '²'"),
        (f'<atleast min="3">{A}{B}</atleast>', "<atleast min=3> has only 2 arguments"),
        (
            f'<cardinality min="3" max="1">{A}{B}{C}</cardinality>',
            "<cardinality min=3 max=1> has 3 arguments",
        ),
        (f"<sum>{A}{B}</sum>", "<sum> is not a logical operator"),
        (f'<or>{A}<constant value="yes"/></or>', "<constant> must be true or false, got 'yes'"),
        (f"{A}{B}", "gate 'top' has 2 formulas"),
    ],
)
def test_invalid_formula_is_rejected_with_line(formula: str, message: str, tmp_path: Path) -> None:
    file = write_model(tmp_path, document_xml(tree_xml("t", gate_xml("top", formula)), EVENTS))
    assert read_first_error(file) == (3, message)


def test_gate_cycle_is_reported(tmp_path: Path) -> None:
    cycle = [gate_xml("x", f'<and>{A}<or>{B}<gate name="y"/></or></and>'), gate_xml("y", '<gate name="x"/>')]
    file = write_model(tmp_path, document_xml(tree_xml("t", *cycle), EVENTS))
    assert read_first_error(file) == (3, "gate 'x' depends on itself: x → y → x")


def test_deeply_nested_formula(tmp_path: Path) -> None:
    depth = 5_000
    formula = "<or>" * depth + A + f"{B}</or>" * depth
    file = write_model(tmp_path, document_xml(tree_xml("t", gate_xml("top", formula)), EVENTS))
    assert solve_files(file)["top"] == pytest.approx(1 - 0.9 * 0.8)


def test_non_coherent_tree_uses_hull_cut_sets(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """In "(a and not b) or c", a alone causes the top event when everything else works."""
    monkeypatch.setattr("meshlab.availability.exact.solve._MIN_HULL_TIME_S", WAIT_TIMEOUT_S)
    formula = f"<or><and>{A}<not>{B}</not></and>{C}</or>"
    result = solve(
        read_open_psa(write_model(tmp_path, document_xml(tree_xml("t", gate_xml("top", formula)), EVENTS)))
    )
    assert result.probability == pytest.approx(1 - (1 - 0.1 * 0.8) * 0.7)
    assert result.cut_set_count == 2
    assert result.coherent is False
