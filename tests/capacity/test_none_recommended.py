"""Output of a design search in which no design meets the constraints."""

from __future__ import annotations

import pytest

from fakes.priced_clusters import make_busy_reference
from meshlab.capacity.explore import Exploration, explore, parse_limits
from meshlab.capacity.explore.formatting import count_rejections, format_recommendation, format_rejections

MAX_LINE_LENGTH = 200
"""Two terminal lines, or three in a narrow terminal."""


@pytest.fixture(scope="module")
def infeasible() -> Exploration:
    constraints = parse_limits(24, 2_385, [], [], [])
    return explore(
        make_busy_reference(), ["masters=3,5", "spare-workers=0,1"], limits=constraints, samples=400
    )


def test_closest_design_has_fewest_violations(infeasible: Exploration) -> None:
    assert infeasible.recommendation.design is None
    closest = infeasible.recommendation.nearest
    assert closest is not None and closest.design == "today"  # the others also exceed the budget
    assert closest.misses == ("horizon", "n+1")
    assert len(infeasible.today.missed_limits) == 2 and all(
        len(design.missed_limits) == 3 for design in infeasible.designs[1:]
    )
    assert infeasible.to_dict()["recommendation"]["nearest"]["design"] == "today"


def test_rejections_have_one_line_per_constraint(infeasible: Exploration) -> None:
    counts = count_rejections(infeasible)
    assert sum(counts.values()) == len(infeasible.designs) == 4
    lines = format_rejections(infeasible)
    assert [line.split(";")[0] for line in lines] == [
        f"{n} rejected by {constraint}" for constraint, n in counts.items()
    ]


def test_output_lines_stay_short(infeasible: Exploration) -> None:
    lines = format_recommendation(infeasible.recommendation)
    assert infeasible.recommendation.why in lines[0] and all(
        name in lines[1] for name in ("today", "horizon", "n+1")
    )
    assert "worker-1's memory" in lines[2] and "within 23." in lines[2]
    assert max(len(line) for line in [*lines, *format_rejections(infeasible)]) <= MAX_LINE_LENGTH
