"""Tests for Open-PSA common-cause failure groups."""

from __future__ import annotations

from math import comb
from pathlib import Path

import pytest
from small_models import document_xml, gate_xml, read_first_error, solve_files, tree_xml, write_model

from meshlab.availability.trees.open_psa.common_cause import compute_level_shares

PUMPS = ["p1", "p2", "p3"]
MEMBERS = "".join(f'<basic-event name="{pump}"/>' for pump in PUMPS)


def group_xml(model: str, factors: dict[int, float], total: float = 0.04) -> str:
    xml = "".join(f'<factor level="{k}"><float value="{value}"/></factor>' for k, value in factors.items())
    return (
        f'<define-CCF-group name="pumps" model="{model}"><members>{MEMBERS}</members>'
        f'<distribution><float value="{total}"/></distribution><factors>{xml}</factors></define-CCF-group>'
    )


def solve_all_members_fail(folder: Path, xml: str) -> float | None:
    return solve_files(
        write_model(folder, document_xml(tree_xml("t", gate_xml("top", f"<and>{MEMBERS}</and>")), xml))
    )["top"]


def test_beta_factor_probability(tmp_path: Path) -> None:
    """Each pump fails independently with probability 0.036, and all fail together with 0.004."""
    actual = solve_all_members_fail(tmp_path, group_xml("beta-factor", {3: 0.1}))
    assert actual == pytest.approx(1 - (1 - 0.004) * (1 - 0.036**3))


@pytest.mark.parametrize(
    ("model", "factors", "expected"),
    [
        ("beta-factor", {4: 0.1}, {1: 0.9, 4: 0.1}),
        ("MGL", {2: 0.1, 3: 0.4, 4: 0.5}, {1: 0.9, 2: 0.1 * 0.6 / 3, 3: 0.1 * 0.4 * 0.5 / 3, 4: 0.02}),
        ("MGL", {2: 0.1}, {1: 0.9, 2: 0.1 / 3}),
        ("alpha-factor", {1: 0.9, 2: 0.1}, {1: 0.9 / 1.1, 2: 0.2 / 1.1 / 3}),
        ("phi-factor", {1: 0.7, 2: 0.2, 3: 0.1}, {1: 0.7, 2: 0.2, 3: 0.1}),
    ],
)
def test_level_shares_for_each_model(
    model: str, factors: dict[int, float], expected: dict[int, float]
) -> None:
    actual = compute_level_shares(model, 4, factors)
    assert actual == pytest.approx(expected)
    if model != "phi-factor":
        assert sum(comb(3, k - 1) * share for k, share in actual.items()) == pytest.approx(1)


@pytest.mark.parametrize(
    ("xml", "message"),
    [
        (
            group_xml("beta-factor", {2: 0.1}),
            "group 'pumps': beta-factor of 3 members needs a factor of level 3",
        ),
        (
            group_xml("MGL", {3: 0.1}),
            "group 'pumps': MGL of 3 members needs a factor of each level from 2, to 3 at most",
        ),
        (
            group_xml("phi-factor", {1: 0.5, 2: 0.2}),
            "group 'pumps': the common-cause factors must add up to 1",
        ),
        (group_xml("gamma", {1: 0.5}), "unsupported common-cause model 'gamma'"),
        (group_xml("MGL", {2: 1.5}), "1.5 is not a probability between 0 and 1"),
        (
            group_xml("MGL", {2: 0.1}).replace("distribution", "label"),
            "common-cause group 'pumps' has no distribution",
        ),
    ],
)
def test_invalid_group_is_rejected(xml: str, message: str, tmp_path: Path) -> None:
    file = write_model(tmp_path, document_xml(tree_xml("t", gate_xml("top", f"<and>{MEMBERS}</and>")), xml))
    assert read_first_error(file)[1] == message


def test_group_with_too_many_causes_is_rejected(tmp_path: Path) -> None:
    members = "".join(f'<basic-event name="m{i}"/>' for i in range(60))
    xml = group_xml("MGL", dict.fromkeys(range(2, 31), 0.1)).replace(MEMBERS, members)
    file = write_model(tmp_path, document_xml(tree_xml("t", gate_xml("top", f"<and>{members}</and>")), xml))
    assert "combinations; the limit is 100000" in read_first_error(file)[1]
