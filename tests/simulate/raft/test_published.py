"""Numbers that others published of raft: split votes, elections far apart, partial partitions."""

from __future__ import annotations

from pathlib import Path

import pytest

with pytest.MonkeyPatch.context() as patch:
    patch.syspath_prepend(Path(__file__).parents[3] / "scripts")
    from literature.elections import Study, elections
    from literature.partitions import PARTITIONS, RULES, outcome
from meshlab.validation.statistics import share


@pytest.mark.parametrize(("latency", "published"), [(0.001, 0.0006), (0.01, 0.0523), (0.02, 0.1808)])
def test_votes_split_as_often_as_the_thesis_reckons(latency: float, published: float) -> None:
    """Ongaro's thesis, 9.3: the first three of four time-outs lie within a message's way.

    The seed is fixed; of other seeds one in twenty would be outside of the interval.
    """
    found = elections(Study((0.1, 0.2), (latency, latency)), 400)
    assert share(sum(one.terms > 1 for one in found), 400).holds(published)


def test_a_leader_across_a_continent_takes_half_a_second() -> None:
    """Ongaro's thesis, 9.5: with one of five failed about 475 ms on average, with two 650 ms."""
    for failed, published in ((0, 0.475), (1, 0.650)):
        took = [one.after for one in elections(Study((0.3, 0.6), (0.03, 0.04), failed=failed), 400)]
        assert sum(took) / len(took) == pytest.approx(published, rel=0.1)


@pytest.mark.parametrize(
    ("partition", "outcomes"),
    [
        ("two members see one voter each", ["leaders come and go", "stable", "stable"]),
        ("the leader keeps one follower", ["stable", "no leader", "stable"]),
        ("quorum loss", ["stable", "no leader", "stable"]),
        ("constrained election", ["no leader", "no leader", "no leader"]),
        ("chained", ["leaders come and go", "stable", "stable"]),
    ],
)
def test_partial_partitions_end_as_published(partition: str, outcomes: list[str]) -> None:
    """Howard and Abraham 2020, Harrison and Ng 2023: PreVote alone can lock a group, CheckQuorum frees it."""
    assert [outcome(PARTITIONS[partition], rules) for rules in RULES.values()] == outcomes
