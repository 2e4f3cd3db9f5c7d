"""Design exploration under load: p99 values match the latency model, and overloaded designs are rejected."""

from __future__ import annotations

import json
import math

import pytest

import meshlab
from meshlab.simulate.latency import latency
from support.chain_designs import build_slow_vault
from support.searches import get_designs

OVERLOAD_RATE = 200.0
"""Vault sustains this rate on the workers, but not on the slow disks of the control plane."""
SLOW = build_slow_vault()


def test_p99_under_load_matches_latency_model() -> None:
    search = meshlab.reference().explore(zones=[3, "regions"], load=400.0, samples=600, service="etcd")
    for name, p99_ms in search.to_frame()["etcd_put_p99_ms"].items():
        expected = latency(search.design(name).topology, "etcd-put", load=400.0, samples=600)
        assert p99_ms == pytest.approx(1000 * expected.p99.value)


def test_overloaded_design_is_rejected() -> None:
    search = SLOW.explore(vault=["masters", "workers"], horizon="1mo", load=OVERLOAD_RATE, samples=600)
    today, moved = json.loads(json.dumps(search.to_dict(), allow_nan=False))["designs"]
    max_rate = pytest.approx(latency(SLOW.topology, "vault-write", samples=200).most)
    rejection = today["rejected"]
    assert (rejection["constraint"], rejection["value"]) == ("load vault-write", max_rate)
    assert rejection["reason"] in search.title
    tail = today["latency_p99_s"]["vault-write"]
    assert (tail["value"], tail["saturated"], tail["at_most_per_s"]) == (None, "Vault's storage", max_rate)
    assert "load vault-write" not in moved["missed"]


def test_overload_ranks_before_other_violations() -> None:
    search = SLOW.explore(vault="masters", horizon="12mo", budget=1, load=OVERLOAD_RATE, samples=600)
    assert get_designs(search)["today"]["missed"] == ["load vault-write", "budget"]


@pytest.mark.parametrize("load", [-1.0, math.inf, math.nan])
def test_invalid_load_is_rejected(load: float) -> None:
    with pytest.raises(meshlab.InputError, match="load"):
        meshlab.reference().explore(masters=3, load=load, samples=200)


def test_limit_on_unserved_request_is_rejected() -> None:
    with pytest.raises(meshlab.InputError, match=r"vault-write.*does not serve"):
        meshlab.reference().remove("vault").explore(
            masters=3, max_latency={"vault-write": "50ms"}, samples=200
        )
