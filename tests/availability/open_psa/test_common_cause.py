"""Tests for Open-PSA common-cause failure groups."""

from __future__ import annotations

from math import comb
from pathlib import Path

import pytest
from small_models import answers, document, gate, refusal, tree, written

from meshlab.availability.trees.open_psa.common_cause import shares

PUMPS = ["p1", "p2", "p3"]
MEMBERS = "".join(f'<basic-event name="{pump}"/>' for pump in PUMPS)


def group(model: str, factors: dict[int, float], total: float = 0.04) -> str:
    xml = "".join(f'<factor level="{k}"><float value="{value}"/></factor>' for k, value in factors.items())
    return (
        f'<define-CCF-group name="pumps" model="{model}"><members>{MEMBERS}</members>'
        f'<distribution><float value="{total}"/></distribution><factors>{xml}</factors></define-CCF-group>'
    )


def all_fail(folder: Path, said: str) -> float | None:
    return answers(written(folder, document(tree("t", gate("top", f"<and>{MEMBERS}</and>")), said)))["top"]


def test_a_beta_factor_is_the_share_of_the_cause_that_takes_all(tmp_path: Path) -> None:
    """Each pump fails independently with probability 0.036, and all fail together with 0.004."""
    actual = all_fail(tmp_path, group("beta-factor", {3: 0.1}))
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
def test_each_model_shares_out_a_members_probability(
    model: str, factors: dict[int, float], expected: dict[int, float]
) -> None:
    actual = shares(model, 4, factors)
    assert actual == pytest.approx(expected)
    if model != "phi-factor":
        assert sum(comb(3, k - 1) * share for k, share in actual.items()) == pytest.approx(1)


@pytest.mark.parametrize(
    ("xml", "message"),
    [
        (group("beta-factor", {2: 0.1}), "group 'pumps': beta-factor of 3 members needs a factor of level 3"),
        (
            group("MGL", {3: 0.1}),
            "group 'pumps': MGL of 3 members needs a factor of each level from 2, to 3 at most",
        ),
        (group("phi-factor", {1: 0.5, 2: 0.2}), "group 'pumps': the common-cause factors must add up to 1"),
        (group("gamma", {1: 0.5}), "unsupported common-cause model 'gamma'"),
        (group("MGL", {2: 1.5}), "1.5 is not a probability between 0 and 1"),
        (
            group("MGL", {2: 0.1}).replace("distribution", "label"),
            "common-cause group 'pumps' has no distribution",
        ),
    ],
)
def test_a_group_that_says_too_little_or_nonsense_is_refused(xml: str, message: str, tmp_path: Path) -> None:
    file = written(tmp_path, document(tree("t", gate("top", f"<and>{MEMBERS}</and>")), xml))
    assert refusal(file)[1] == message


def test_a_group_that_stands_for_too_many_causes_is_refused(tmp_path: Path) -> None:
    members = "".join(f'<basic-event name="m{i}"/>' for i in range(60))
    xml = group("MGL", dict.fromkeys(range(2, 31), 0.1)).replace(MEMBERS, members)
    file = written(tmp_path, document(tree("t", gate("top", f"<and>{members}</and>")), xml))
    assert "combinations; the limit is 100000" in refusal(file)[1]
