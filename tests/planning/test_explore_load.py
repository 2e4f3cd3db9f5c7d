"""Design exploration under load: p99 values match the latency model, and overloaded designs are rejected."""

from __future__ import annotations

import json
import math

import pytest

from meshlab.model import InputError, Topology
from meshlab.model.spec import reference
from meshlab.planning.explore import DIMENSIONS, Exploration, Limits, explore, limits
from meshlab.planning.explore.bounds import bounds
from meshlab.planning.explore.words import columns, rejections, row
from meshlab.planning.latency import latency
from meshlab.planning.sampling import WORLDS

BEYOND = 1_550.0
"""Vault sustains this rate on the workers, but not on three control-plane nodes with two usable cores each."""
FREE = Limits(horizon=0.0)


@pytest.fixture(scope="module")
def busy() -> Exploration:
    return explore(reference(), ["vault=masters,workers"], asked=FREE, load=BEYOND, samples=600)


def by_hand(topology: Topology, kind: str) -> float:
    """Return the highest sustainable rate of a request type, according to the latency model."""
    return latency(topology, kind, samples=200).most


def test_at_rest_is_what_is_asked_when_no_load_is_named() -> None:
    explicit = explore(reference(), ["masters=3,5"], load=0.0, samples=600).to_dict()
    assert explicit == explore(reference(), ["masters=3,5"], samples=600).to_dict()
    assert explicit["load_per_s"] == 0.0
    idle = latency(reference(), "api-write").p99
    assert explicit["designs"][0]["latency_p99_s"]["api-write"] == pytest.approx(
        {"value": idle.value, "low": idle.low, "high": idle.high}
    )


def test_todays_p99_is_the_latency_commands_at_that_load_and_others_differ_by_the_same_worlds() -> None:
    far = DIMENSIONS["zones"].change(reference(), "regions")
    result = explore(reference(), ["zones=3,regions"], load=400.0, samples=600)
    for kind, tail in result.today.measures.latency.items():
        precise, coarse, farther = (
            latency(topology, kind, load=400.0, samples=samples).p99
            for topology, samples in ((reference(), WORLDS), (reference(), 600), (far, 600))
        )
        assert (tail.p99, tail.low, tail.high) == pytest.approx((precise.value, precise.low, precise.high))
        shown = result["zones=regions"].measures.latency[kind].p99
        assert shown == pytest.approx(precise.value + farther.value - coarse.value)
    idle = explore(reference(), ["zones=3,regions"], samples=600)
    assert result.today.measures.latency["etcd-put"].p99 > idle.today.measures.latency["etcd-put"].p99


def test_what_cannot_carry_the_load_is_rejected_by_it(busy: Exploration) -> None:
    max_rate = by_hand(reference(), "vault-write")
    assert max_rate < BEYOND < by_hand(DIMENSIONS["vault"].change(reference(), "workers"), "vault-write")
    violation = busy.today.rejected
    assert violation is not None
    assert (violation.constraint, violation.value, violation.limit) == (
        "load vault-write",
        pytest.approx(max_rate),
        BEYOND,
    )
    assert all(part in violation.reason for part in ("Vault", "1,550 vault-write", f"{max_rate:,.0f}"))
    assert busy["vault=workers"].rejected is None
    assert busy.recommendation.design == "vault=workers"
    assert violation.reason in busy.recommendation.why


def test_the_load_comes_before_limits_that_are_missed_by_more(busy: Exploration) -> None:
    constraints = limits(12, 1.0, [], ["vault-write=1us"], [])
    result = explore(reference(), ["vault=masters"], asked=constraints, load=BEYOND, samples=600)
    assert [violation.constraint for violation in result.today.missed] == ["load vault-write", "budget"]
    unsaturated = explore(reference(), ["vault=masters"], asked=constraints, load=100.0, samples=600).today
    assert [violation.constraint for violation in unsaturated.missed] == ["max-latency vault-write", "budget"]


def test_a_saturated_design_is_told_without_an_infinity(busy: Exploration) -> None:
    document = json.loads(json.dumps(busy.to_dict(), allow_nan=False))
    tail = document["designs"][0]["latency_p99_s"]["vault-write"]
    assert tail["value"] is None and tail["saturated"] == "Vault"
    assert tail["at_most_per_s"] == pytest.approx(by_hand(reference(), "vault-write"))
    shown = dict(zip(columns(busy), row(busy.today, busy), strict=True))
    assert shown["vault-write p99 under load"] == "saturates at 1,463 requests/s"
    assert shown["verdict"] == "rejected: load vault-write"
    assert rejections(busy)[0].startswith("1 rejected by load vault-write; today: overloaded")


def test_no_difference_to_a_p99_that_there_is_not(busy: Exploration) -> None:
    comparison = busy.recommendation.buys
    assert comparison is not None
    assert set(comparison.quicker) == {"api-write", "etcd-put"}
    assert all(
        math.isfinite(change.low) and math.isfinite(change.high) for change in comparison.quicker.values()
    )


def test_where_no_design_carries_the_load_none_is_recommended() -> None:
    result = explore(reference(), ["masters=3,5"], asked=FREE, load=1e6, samples=200)
    assert result.recommendation.design is None
    assert {entry.rejected.constraint for entry in result.designs if entry.rejected} == {"load vault-write"}
    assert {entry.constraint: entry.verdict for entry in bounds(result)} == {
        "fits": "met by all designs",
        "load api-write": "every design that fails this requirement was already rejected for another reason",
        "load vault-write": "rejects designs",
        "load etcd-put": "every design that fails this requirement was already rejected for another reason",
    }


@pytest.mark.parametrize("load", [-1.0, math.inf, math.nan])
def test_a_load_that_is_none_is_refused(load: float) -> None:
    with pytest.raises(InputError, match="--load"):
        explore(reference(), ["masters=3"], load=load, samples=200)


def test_a_limit_on_requests_that_nothing_answers_is_refused() -> None:
    constraints = limits(24, None, [], ["vault-write=50ms"], [])
    with pytest.raises(InputError, match=r"vault-write: .*does not serve"):
        explore(reference().without("vault"), ["masters=3"], asked=constraints, samples=200)
