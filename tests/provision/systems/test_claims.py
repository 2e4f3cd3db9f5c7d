"""What is proven of a running cluster is what its design says, and not what the reference cluster has."""

from __future__ import annotations

from contextlib import nullcontext
from types import SimpleNamespace
from typing import Any, cast

import pytest

from meshlab.provision.systems.context import Context
from meshlab.provision.systems.interface import Subject, versions_claim
from meshlab.provision.systems.talos import claims


def etcd_claim(monkeypatch: pytest.MonkeyPatch, places: list[str], voters: int) -> Any:
    """The claim on etcd's voters, for masters in these places, of whom so many vote."""
    members = [SimpleNamespace(hostname=f"m{n}", is_learner=n >= voters) for n in range(len(places))]
    monkeypatch.setattr(claims, "etcd_members", lambda context, address: members)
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
    """An imported Omni template names no places: its cluster came up, and `apply` failed for want of zones."""
    claim = etcd_claim(monkeypatch, ["hall", "hall", "hall"], voters=3)
    assert (claim.claim, claim.holds) == ("etcd has 3 voters in their specified zones", True)


def test_masters_of_three_zones_are_told_so(monkeypatch: pytest.MonkeyPatch) -> None:
    claim = etcd_claim(monkeypatch, ["a", "b", "c"], voters=3)
    assert (claim.claim, claim.holds) == ("etcd has 3 voters, one per zone", True)


def test_a_learner_is_no_voter(monkeypatch: pytest.MonkeyPatch) -> None:
    assert not etcd_claim(monkeypatch, ["a", "b", "c"], voters=2).holds


def test_another_version_than_the_designs_is_named_with_its_place() -> None:
    claim = versions_claim("node", "Kubernetes", "v1.36.2", {"a": "v1.36.2", "b": "v1.36.3", "c": ""})
    assert not claim.holds and claim.measured == "1 of 3; b v1.36.3, c does not say"
