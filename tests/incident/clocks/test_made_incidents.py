"""Test that corrected intervals on synthetic clusters are both accurate and narrow."""

from __future__ import annotations

import random
from statistics import median

import pytest
from made_incidents import HOUR, Machine, elect, judged, made

NOON = 1_770_000_000.0


@pytest.mark.long
def test_the_truth_lies_in_what_is_said_of_99_lines_in_100_and_in_half_a_second():
    """Use 1,000 clusters with up to 12 h of skew, missing zones and years, and a step in about a third.

    The seeds are fixed. Over 10,000 clusters, 99.9 % of lines are correct and 97 % of clusters have no error.
    """
    scores = [judged(made(seed)) for seed in range(1_000)]
    assert sum(score.true for score in scores) >= 0.99 * sum(score.lines for score in scores)
    assert sum(score.true == score.lines for score in scores) >= 0.96 * len(scores)
    assert median(width for score in scores for width in score.widths) <= 1.0


@pytest.mark.parametrize("off", [1.9, -573.0, 2 * HOUR + 12 * 60, -12 * HOUR])
def test_two_members_tell_how_far_the_third_is_off(off):
    rng = random.Random(1)
    machines = [Machine(f"master-{n}", f"a{n}") for n in range(3)]
    machines[1].off = off
    for term in range(2, 6):
        elect(rng, machines, NOON + term * 1000, term)
    score = judged(machines)
    assert score.true == score.lines
    assert median(score.widths) <= 1.0  # a small offset may have started at the first election


@pytest.mark.parametrize("by", [-8 * HOUR, -40.0, 573.0])
def test_a_clock_that_was_set_is_off_on_one_side_only(by):
    rng = random.Random(2)
    machines = [Machine(f"master-{n}", f"a{n}") for n in range(3)]
    machines[2].set_at = NOON + 5500
    machines[2].then = by
    for term in range(2, 10):
        elect(rng, machines, NOON + term * 1000, term)
    score = judged(machines)
    assert score.true == score.lines
    assert median(score.widths) <= 1.0


@pytest.mark.parametrize("by", [-8 * HOUR, -27.0, 27.0, 573.0])
@pytest.mark.parametrize("when", ["before the first election", "after the last"])
def test_a_step_that_no_other_clock_has_seen_is_found_by_the_leap_in_the_log(by, when):
    rng = random.Random(3)
    machines = [Machine(f"master-{n}", f"a{n}") for n in range(3)]
    stepped = machines[2]
    if when == "after the last":
        stepped.off = by
        stepped.set_at = NOON + 6000
    else:
        stepped.set_at = NOON + 1000
        stepped.then = by
    for term in range(2, 6):
        elect(rng, machines, NOON + term * 1000, term)
    stepped.lines += [
        (stepped.set_at + second + 0.5, "a2 switched to configuration voters=()") for second in range(-5, 5)
    ]
    score = judged(machines)
    assert score.true == score.lines
