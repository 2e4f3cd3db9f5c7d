"""Reproduce published Raft results on split votes, wide-area elections and partial partitions."""

from __future__ import annotations

from pathlib import Path

import pytest

with pytest.MonkeyPatch.context() as patch:
    patch.syspath_prepend(Path(__file__).parents[3] / "scripts")
    from literature.elections import ElectionStudy, simulate_elections
    from literature.partitions import PARTITIONS, RULES, simulate_partition
from meshlab.validation.statistics import estimate_proportion


@pytest.mark.parametrize(("latency", "published"), [(0.001, 0.0006), (0.01, 0.0523), (0.02, 0.1808)])
def test_split_vote_rate_matches_thesis(latency: float, published: float) -> None:
    """Ongaro's thesis, 9.3: the first three of four timeouts fall within one message delay.

    The seed is fixed, because one seed in twenty falls outside the confidence interval.
    """
    results = simulate_elections(ElectionStudy((0.1, 0.2), (latency, latency)), 400)
    assert estimate_proportion(sum(election.terms > 1 for election in results), 400).contains(published)


def test_wide_area_election_time_matches_thesis() -> None:
    """Ongaro's thesis, 9.5: the mean is about 475 ms with one of five servers down, and 650 ms with two."""
    for failed, published in ((0, 0.475), (1, 0.650)):
        durations = [
            election.duration_s
            for election in simulate_elections(ElectionStudy((0.3, 0.6), (0.03, 0.04), failed=failed), 400)
        ]
        assert sum(durations) / len(durations) == pytest.approx(published, rel=0.1)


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
def test_partial_partitions_match_literature(partition: str, outcomes: list[str]) -> None:
    """PreVote alone can leave a group stuck; CheckQuorum fixes it (Howard and Abraham 2020, Harrison and Ng 2023)."""
    assert [simulate_partition(PARTITIONS[partition], rules) for rules in RULES.values()] == outcomes
