"""Output of a design search in which no design meets the constraints."""

from __future__ import annotations

import pytest

from meshlab.model.spec import reference
from meshlab.planning.explore import Exploration, explore, limits
from meshlab.planning.explore.words import advice, rejected_by, rejections
from meshlab.planning.report import Answers, Table, answers, capacity_plan
from meshlab.planning.report.document import plain

LONGEST = 200
"""Two terminal lines, or three in a narrow terminal."""


@pytest.fixture(scope="module")
def none() -> Exploration:
    constraints = limits(24, 2_300, [], [], [])
    return explore(reference(), ["masters=3,5", "spare-workers=0,1"], asked=constraints, samples=400)


@pytest.fixture(scope="module")
def found() -> Answers:
    return answers(reference(), samples=200)


def test_the_nearest_misses_the_fewest_limits_and_those_by_least(none: Exploration) -> None:
    assert none.recommendation.design is None
    closest = none.recommendation.nearest
    assert closest is not None and closest.design == "today"  # the others also exceed the budget
    assert closest.misses == ("horizon", "n+1")
    assert len(none.today.missed) == 2 and all(len(design.missed) == 3 for design in none.designs[1:])
    assert none.to_dict()["recommendation"]["nearest"]["design"] == "today"


def test_each_limit_has_one_line_with_its_count(none: Exploration) -> None:
    counts = rejected_by(none)
    assert sum(counts.values()) == len(none.designs) == 4
    lines = rejections(none)
    assert [line.split(";")[0] for line in lines] == [
        f"{n} rejected by {constraint}" for constraint, n in counts.items()
    ]


def test_no_line_is_longer_than_somebody_reads(none: Exploration) -> None:
    lines = advice(none.recommendation)
    assert none.recommendation.why in lines[0] and all(
        name in lines[1] for name in ("today", "horizon", "n+1")
    )
    assert "worker-1's memory" in lines[2] and "within 23." in lines[2]
    assert max(len(line) for line in [*lines, *rejections(none)]) <= LONGEST


def test_the_plans_answer_says_it_on_its_first_page(none: Exploration, found: Answers) -> None:
    cells = first_table(found, none)["Which design?"]
    assert cells[0] == "✖ none"
    assert cells[1].startswith("None of 4 designs")
    assert all(miss.constraint in cells[1] and miss.reason in cells[1] for miss in none.today.missed)


def test_the_plans_answer_names_the_design_to_build_with_gain_and_price(found: Answers) -> None:
    exploration = explore(reference(), ["spare-workers=0,1"], asked=limits(12, None, [], [], []), samples=400)
    comparison = exploration.recommendation.buys
    assert comparison is not None
    mark, line = first_table(found, exploration)["Which design?"]
    assert mark == "▲ another"
    assert line.startswith("One spare worker (spare-workers=1), out of 2 designs: 121 min (")
    assert f"solana, ethereum, tron, for {comparison.costs.mid:+,.0f} USD per month" in line
    stay = explore(reference(), ["masters=3,5"], asked=limits(12, None, [], [], []), samples=400)
    assert first_table(found, stay)["Which design?"][0] == "● as it is"


def test_a_search_that_begins_at_another_design_says_so(found: Answers) -> None:
    other = explore(reference().without("worker-3"), ["masters=3,5"], samples=300)
    assert "a different design" in first_table(found, other)["Which design?"][1]


def first_table(found: Answers, searched: Exploration) -> dict[str, tuple[str, str]]:
    section = capacity_plan(found, exploration=searched).sections[0]
    [table] = [block for block in section.blocks if isinstance(block, Table)]
    return {plain(row[0]): (plain(row[1]), plain(row[2])) for row in table.rows}
