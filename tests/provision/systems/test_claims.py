"""Verification checks take their expectations from the spec, not from the reference cluster."""

from __future__ import annotations

from contextlib import nullcontext
from types import SimpleNamespace
from typing import Any, cast
from unittest.mock import MagicMock

import pytest

from meshlab.provision.systems.context import Context
from meshlab.provision.systems.interface import Subject, versions_claim
from meshlab.provision.systems.talos import claims
from meshlab.provision.systems.vault import claims as vault_claims
from support.message_values import values


def etcd_claim(monkeypatch: pytest.MonkeyPatch, places: list[str], voters: int) -> Any:
    """Run the etcd voter check for nodes in these locations, of which the first `voters` vote."""
    members = [SimpleNamespace(hostname=f"m{n}", is_learner=n >= voters) for n in range(len(places))]
    monkeypatch.setattr(claims, "etcd_members", lambda context, address, insist: members)
    status = SimpleNamespace(etcd_status=lambda: SimpleNamespace(leader=1))
    context = SimpleNamespace(
        connections=SimpleNamespace(talos=lambda address, timeout_s: nullcontext(status))
    )
    machines = [
        {"name": f"m{n}", "role": "control-plane", "address": f"10.0.0.{n}", "place": place}
        for n, place in enumerate(places)
    ]
    return next(claims.etcd_quorum(cast(Context, context), Subject(machines, {})))


def test_masters_of_one_hall_need_no_zones_of_their_own(monkeypatch: pytest.MonkeyPatch) -> None:
    """An imported Omni template has no zones, which must not fail verification."""
    result = etcd_claim(monkeypatch, ["hall", "hall", "hall"], voters=3)
    assert (values(result.claim), result.holds) == (["3"], True)


def test_masters_of_three_zones_are_told_so(monkeypatch: pytest.MonkeyPatch) -> None:
    result = etcd_claim(monkeypatch, ["a", "b", "c"], voters=3)
    assert (result.claim, result.holds) == ("etcd has 3 voters, one per zone", True)


def test_a_learner_is_no_voter(monkeypatch: pytest.MonkeyPatch) -> None:
    assert not etcd_claim(monkeypatch, ["a", "b", "c"], voters=2).holds


@pytest.mark.parametrize(
    ("replicas", "voters", "tolerance", "holds"),
    [(1, 1, 0, True), (2, 2, 0, True), (2, 1, 0, False), (3, 3, 1, True), (3, 3, 0, False), (5, 5, 1, False)],
)
def test_vault_needs_the_failure_tolerance_that_its_replica_count_allows(
    monkeypatch: pytest.MonkeyPatch, replicas: int, voters: int, tolerance: int, holds: bool
) -> None:
    pods = [f"vault-{n}" for n in range(replicas)]
    state = SimpleNamespace(voters=pods[:voters], failure_tolerance=tolerance, healthy=True)
    monkeypatch.setattr(vault_claims, "autopilot", lambda *_: state)
    monkeypatch.setattr(vault_claims, "health", MagicMock())
    checks = vault_claims.vault_group(MagicMock(), Subject([], {"vault": pods}))
    assert next(check for check in checks if "tolerance" in check.claim).holds is holds


def test_another_version_than_the_designs_is_named_with_its_place() -> None:
    result = versions_claim("node", "Kubernetes", "v1.36.2", {"a": "v1.36.2", "b": "v1.36.3", "c": ""})
    assert not result.holds and result.measured == "1 of 3; b v1.36.3, c unknown"
