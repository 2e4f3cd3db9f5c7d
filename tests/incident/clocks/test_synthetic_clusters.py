"""Test that corrected intervals on synthetic clusters are both accurate and narrow."""

from __future__ import annotations

import random
from statistics import median

import pytest
from synthetic_clusters import HOUR, SkewedMachine, generate_cluster, log_election, score_alignment

NOON = 1_770_000_000.0


@pytest.mark.long
def test_intervals_cover_99_percent_of_true_times():
    """Use 1,000 clusters with up to 12 h of skew, missing zones and years, and a step in about a third.

    The seeds are fixed. Over 10,000 clusters, 99.9 % of lines are correct and 97 % of clusters have no error.
    """
    scores = [score_alignment(generate_cluster(seed)) for seed in range(1_000)]
    assert sum(score.correct for score in scores) >= 0.99 * sum(score.lines for score in scores)
    assert sum(score.correct == score.lines for score in scores) >= 0.96 * len(scores)
    assert median(width for score in scores for width in score.widths) <= 1.0


@pytest.mark.parametrize("off", [1.9, -573.0, 2 * HOUR + 12 * 60, -12 * HOUR])
def test_two_members_reveal_skew_of_third(off):
    rng = random.Random(1)
    machines = [SkewedMachine(f"master-{n}", f"a{n}") for n in range(3)]
    machines[1].skew_s = off
    for term in range(2, 6):
        log_election(rng, machines, NOON + term * 1000, term)
    score = score_alignment(machines)
    assert score.correct == score.lines
    assert median(score.widths) <= 1.0  # a small offset may have started at the first election


@pytest.mark.parametrize("by", [-8 * HOUR, -40.0, 573.0])
def test_step_between_elections_is_corrected(by):
    rng = random.Random(2)
    machines = [SkewedMachine(f"master-{n}", f"a{n}") for n in range(3)]
    machines[2].step_at = NOON + 5500
    machines[2].skew_after_s = by
    for term in range(2, 10):
        log_election(rng, machines, NOON + term * 1000, term)
    score = score_alignment(machines)
    assert score.correct == score.lines
    assert median(score.widths) <= 1.0


@pytest.mark.parametrize("by", [-8 * HOUR, -27.0, 27.0, 573.0])
@pytest.mark.parametrize("when", ["before the first election", "after the last"])
def test_boundary_step_is_found_from_log_jump(by, when):
    rng = random.Random(3)
    machines = [SkewedMachine(f"master-{n}", f"a{n}") for n in range(3)]
    stepped = machines[2]
    if when == "after the last":
        stepped.skew_s = by
        stepped.step_at = NOON + 6000
    else:
        stepped.step_at = NOON + 1000
        stepped.skew_after_s = by
    for term in range(2, 6):
        log_election(rng, machines, NOON + term * 1000, term)
    stepped.lines += [
        (stepped.step_at + second + 0.5, "a2 switched to configuration voters=()") for second in range(-5, 5)
    ]
    score = score_alignment(machines)
    assert score.correct == score.lines
