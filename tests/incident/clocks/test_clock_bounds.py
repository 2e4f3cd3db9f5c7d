"""Test solving difference constraints and reporting conflicts between them."""

from __future__ import annotations

import pytest
from clock_lines import Evidence, holds, said
from hypothesis import given
from hypothesis import strategies as st

from meshlab.incident.clocks.solver.bounds import bounds, consistent

NODES = "abcde"


@given(skew=st.floats(-43_200, 43_200), slack=st.floats(0.01, 2.0))
def test_an_offset_lies_between_what_came_before_and_what_came_after(skew, slack):
    intervals = bounds({("utc", "m"): skew + slack, ("m", "utc"): slack - skew}, "utc")
    low, high = intervals["m"]
    assert low <= skew <= high
    assert high - low == pytest.approx(2 * slack, abs=1e-6)


@given(
    st.dictionaries(st.sampled_from(NODES), st.floats(-1e5, 1e5), min_size=2),
    st.lists(st.tuples(st.sampled_from(NODES), st.sampled_from(NODES), st.floats(0, 100)), max_size=30),
)
def test_bounds_that_all_hold_are_left_as_they_are_and_hold_the_truth(true_offsets, margins):
    edges = {
        (a, b): true_offsets[b] - true_offsets[a] + margin
        for a, b, margin in margins
        if a in true_offsets and b in true_offsets and a != b
    }
    relaxed, widened = consistent(edges)
    assert (relaxed, widened) == (edges, [])
    root = min(true_offsets)
    for node, (low, high) in bounds(edges, root).items():
        assert low - 1e-3 <= true_offsets[node] - true_offsets[root] <= high + 1e-3


@given(
    st.dictionaries(
        st.tuples(st.sampled_from(NODES), st.sampled_from(NODES)).filter(lambda pair: pair[0] != pair[1]),
        st.floats(-1e6, 1e6),
        max_size=20,
    )
)
def test_bounds_of_any_kind_are_made_to_leave_room(edges):
    relaxed, _ = consistent(edges)
    assert all(relaxed[pair] >= limit for pair, limit in edges.items())
    assert all(low <= high + 1e-3 for low, high in bounds(relaxed, "a").values())


def leads(when: str, term: int, member: str = "b2"):
    return said(when, "", "etcd", "election", term=term, member=member)


def knows(when: str, term: int, member: str):
    return said(when, "", "etcd", "leader-known", term=term, member=member, leader="b2")


def test_a_contradiction_is_said_with_its_lines_and_a_step_explains_it():
    """master-1 first logs each leader promptly, and later 9.5 minutes before the election."""
    hours = [f"2026-03-11T{hour:02}" for hour in range(4, 12)]
    logs = (
        Evidence()
        .file("b.log", "master-2", [leads(f"{hour}:30:00.1Z", n) for n, hour in enumerate(hours)])
        .file("c.log", "master-3", [knows(f"{hour}:30:00.2Z", n, "c3") for n, hour in enumerate(hours)])
        .file(
            "a.log",
            "master-1",
            [knows(f"{hour}:{'30:00' if n < 4 else '20:27'}.2Z", n, "a1") for n, hour in enumerate(hours)],
        )
    )
    (contradiction,) = logs.settled.contradictions
    assert "the clock of master-1 was stepped in between" in contradiction
    assert {"a.log:4", "a.log:5"} <= set(
        contradiction.replace(")", ",").replace("(", " ").replace(",", " ").split()
    )
    assert holds(logs.when("a.log:1"), "2026-03-11T04:30:00.2", 1.0)
    assert holds(logs.when("a.log:8"), "2026-03-11T11:30:00.2", 3.1)
    ((low, high),) = (step["by_s"] for step in logs.told("a.log")["steps"])
    assert low <= -573 <= high


def test_of_two_clocks_that_differ_it_is_said_that_either_may_be_right():
    """The logs are still aligned, using the clock that is ahead."""
    hours = [f"2026-03-11T{hour:02}" for hour in range(4, 8)]
    logs = (
        Evidence()
        .file("b.log", "master-2", [leads(f"{hour}:30:00.1Z", n) for n, hour in enumerate(hours)])
        .file("a.log", "master-1", [knows(f"{hour}:20:27.2Z", n, "a1") for n, hour in enumerate(hours)])
    )
    assert logs.settled.contradictions == (
        "reference clock: master-2; master-1 differs by 573 s and may be correct",
    )
    assert holds(logs.when("a.log:1"), "2026-03-11T04:30:00.2", 4.0)


def test_settling_twice_gives_the_same():
    """This includes inferred zones, and solving again after more records are added."""
    layers = [said("Apr 17 17:42:41", ""), said("2026-04-17T15:42:41.012Z", "x", "etcd")]
    evidence = Evidence(now=0.0).file("syslog", "worker-1", [layers, said("Apr 17 17:42:50", "y", "cron")])
    first = evidence.clocks.settled().told()
    assert evidence.clocks.settled().told() == first
    evidence.file("syslog.1", "worker-1", [layers])
    assert evidence.clocks.settled().told()[: len(first)] == first
