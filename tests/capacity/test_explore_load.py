"""Design exploration under load: p99 values match the latency model, and overloaded designs are rejected."""

from __future__ import annotations

import json
import math

import pytest

from meshlab.capacity.explore import DIMENSIONS, Exploration, Limits, explore, parse_limits
from meshlab.capacity.explore.formatting import format_design_row, format_headings, format_rejections
from meshlab.model import InputError, Topology
from meshlab.model.spec import reference
from meshlab.simulate.input_samples import DEFAULT_SAMPLE_COUNT
from meshlab.simulate.latency import latency
from support.chain_designs import build_slow_vault

OVERLOAD_RATE = 200.0
"""Vault sustains this rate on the workers, but not on the slow disks of the control plane."""
SLOW = build_slow_vault().topology
UNCONSTRAINED = Limits(horizon=0.0)


@pytest.fixture(scope="module")
def overloaded() -> Exploration:
    return explore(SLOW, ["vault=masters,workers"], limits=UNCONSTRAINED, load=OVERLOAD_RATE, samples=600)


def compute_max_rate(topology: Topology, kind: str) -> float:
    """Return the highest sustainable rate of a request type, according to the latency model."""
    return latency(topology, kind, samples=200).most


def test_default_load_is_zero() -> None:
    explicit = explore(reference(), ["masters=3,5"], load=0.0, samples=600).to_dict()
    assert explicit == explore(reference(), ["masters=3,5"], samples=600).to_dict()
    assert explicit["load_per_s"] == 0.0
    idle = latency(reference(), "api-write").p99
    assert explicit["designs"][0]["latency_p99_s"]["api-write"] == pytest.approx(
        {"value": idle.value, "low": idle.low, "high": idle.high}
    )


def test_p99_under_load_matches_latency_model() -> None:
    far = DIMENSIONS["zones"].change(reference(), "regions")
    result = explore(reference(), ["zones=3,regions"], load=400.0, samples=600)
    for kind, tail in result.today.measures.latency.items():
        precise, coarse, farther = (
            latency(topology, kind, load=400.0, samples=samples).p99
            for topology, samples in ((reference(), DEFAULT_SAMPLE_COUNT), (reference(), 600), (far, 600))
        )
        assert (tail.p99, tail.low, tail.high) == pytest.approx((precise.value, precise.low, precise.high))
        shown = result["zones=regions"].measures.latency[kind].p99
        assert shown == pytest.approx(precise.value + farther.value - coarse.value)
    idle = explore(reference(), ["zones=3,regions"], samples=600)
    assert result.today.measures.latency["etcd-put"].p99 > idle.today.measures.latency["etcd-put"].p99


def test_overloaded_design_is_rejected(overloaded: Exploration) -> None:
    max_rate = compute_max_rate(SLOW, "vault-write")
    assert (
        max_rate
        < OVERLOAD_RATE
        < compute_max_rate(DIMENSIONS["vault"].change(SLOW, "workers"), "vault-write")
    )
    violation = overloaded.today.rejected
    assert violation is not None
    assert (violation.constraint, violation.value, violation.limit) == (
        "load vault-write",
        pytest.approx(max_rate),
        OVERLOAD_RATE,
    )
    assert all(part in violation.reason for part in ("Vault", "200 vault-write", f"{max_rate:,.0f}"))
    assert overloaded["vault=workers"].rejected is None
    assert overloaded.recommendation.design == "vault=workers"
    assert violation.reason in overloaded.recommendation.why


def test_overload_ranks_before_other_violations(overloaded: Exploration) -> None:
    constraints = parse_limits(12, 1.0, [], ["vault-write=1us"], [])
    result = explore(SLOW, ["vault=masters"], limits=constraints, load=OVERLOAD_RATE, samples=600)
    assert [violation.constraint for violation in result.today.missed_limits] == [
        "load vault-write",
        "budget",
    ]
    unsaturated = explore(SLOW, ["vault=masters"], limits=constraints, load=100.0, samples=600).today
    assert [violation.constraint for violation in unsaturated.missed_limits] == [
        "max-latency vault-write",
        "budget",
    ]


def test_saturated_output_has_no_infinity(overloaded: Exploration) -> None:
    document = json.loads(json.dumps(overloaded.to_dict(), allow_nan=False))
    tail = document["designs"][0]["latency_p99_s"]["vault-write"]
    assert tail["value"] is None and tail["saturated"] == "Vault's storage"
    assert tail["at_most_per_s"] == pytest.approx(compute_max_rate(SLOW, "vault-write"))
    shown = dict(
        zip(format_headings(overloaded), format_design_row(overloaded.today, overloaded), strict=True)
    )
    assert shown["vault-write p99 under load"] == "saturates at 143 requests/s"
    assert shown["verdict"] == "rejected: load vault-write"
    assert format_rejections(overloaded)[0].startswith("1 rejected by load vault-write; today: overloaded")


def test_saturated_request_has_no_p99_difference(overloaded: Exploration) -> None:
    comparison = overloaded.recommendation.comparison
    assert comparison is not None
    assert set(comparison.p99_change_s) == {"api-write", "etcd-put"}
    assert all(
        math.isfinite(change.low) and math.isfinite(change.high)
        for change in comparison.p99_change_s.values()
    )


def test_no_recommendation_if_all_are_overloaded() -> None:
    result = explore(reference(), ["masters=3,5"], limits=UNCONSTRAINED, load=1e6, samples=200)
    assert result.recommendation.design is None
    assert {entry.rejected.constraint for entry in result.designs if entry.rejected} == {"load vault-write"}
    missed = {violation.constraint for entry in result.designs for violation in entry.missed_limits}
    assert missed == {"load api-write", "load vault-write", "load etcd-put"}


@pytest.mark.parametrize("load", [-1.0, math.inf, math.nan])
def test_invalid_load_is_rejected(load: float) -> None:
    with pytest.raises(InputError, match="--load"):
        explore(reference(), ["masters=3"], load=load, samples=200)


def test_limit_on_unserved_request_is_rejected() -> None:
    constraints = parse_limits(24, None, [], ["vault-write=50ms"], [])
    with pytest.raises(InputError, match=r"vault-write: .*does not serve"):
        explore(reference().without("vault"), ["masters=3"], limits=constraints, samples=200)
