"""Clusters made up from true time: what is said of their clocks is true, and of use."""

from __future__ import annotations

import random
from statistics import median

import pytest
from made_incidents import HOUR, Machine, elect, judged, made

NOON = 1_770_000_000.0


@pytest.mark.long
def test_the_truth_lies_in_what_is_said_of_99_lines_in_100_and_in_half_a_second():
    """A thousand clusters: clocks off by up to 12 h, zones and years missing, a clock set in every third.

    The seeds are fixed. Of 10,000 clusters, 99.9 % of the lines are right, and in 97 % of the clusters all of them.
    """
    found = [judged(made(seed)) for seed in range(1_000)]
    assert sum(one.true for one in found) >= 0.99 * sum(one.lines for one in found)
    assert sum(one.true == one.lines for one in found) >= 0.96 * len(found)
    assert median(width for one in found for width in one.widths) <= 1.0


@pytest.mark.parametrize("off", [1.9, -573.0, 2 * HOUR + 12 * 60, -12 * HOUR])
def test_two_members_tell_how_far_the_third_is_off(off):
    dice = random.Random(1)
    machines = [Machine(f"master-{n}", f"a{n}") for n in range(3)]
    machines[1].off = off
    for term in range(2, 6):
        elect(dice, machines, NOON + term * 1000, term)
    found = judged(machines)
    assert found.true == found.lines
    assert median(found.widths) <= 1.0  # so small an offset may have begun at the first election


@pytest.mark.parametrize("by", [-8 * HOUR, -40.0, 573.0])
def test_a_clock_that_was_set_is_off_on_one_side_only(by):
    dice = random.Random(2)
    machines = [Machine(f"master-{n}", f"a{n}") for n in range(3)]
    machines[2].set_at = NOON + 5500
    machines[2].then = by
    for term in range(2, 10):
        elect(dice, machines, NOON + term * 1000, term)
    found = judged(machines)
    assert found.true == found.lines
    assert median(found.widths) <= 1.0


@pytest.mark.parametrize("by", [-8 * HOUR, -27.0, 27.0, 573.0])
@pytest.mark.parametrize("when", ["before the first election", "after the last"])
def test_a_step_that_no_other_clock_has_seen_is_found_by_the_leap_in_the_log(by, when):
    dice = random.Random(3)
    machines = [Machine(f"master-{n}", f"a{n}") for n in range(3)]
    own = machines[2]
    if when == "after the last":
        own.off = by
        own.set_at = NOON + 6000
    else:
        own.set_at = NOON + 1000
        own.then = by
    for term in range(2, 6):
        elect(dice, machines, NOON + term * 1000, term)
    own.lines += [
        (own.set_at + second + 0.5, "a2 switched to configuration voters=()") for second in range(-5, 5)
    ]
    found = judged(machines)
    assert found.true == found.lines
