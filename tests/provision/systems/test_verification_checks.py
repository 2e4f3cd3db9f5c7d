"""Verification checks take their expectations from the spec, not from the reference cluster."""

from __future__ import annotations

from contextlib import nullcontext
from types import SimpleNamespace
from typing import Any, cast
from unittest.mock import MagicMock

import pytest

from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.interface import VerificationSubject, verify_versions
from meshlab.provision.systems.talos import verification
from meshlab.provision.systems.vault import verification as vault_claims
from support.message_values import extract_values


def check_etcd_voters(monkeypatch: pytest.MonkeyPatch, places: list[str], voters: int) -> Any:
    """Run the etcd voter check for nodes in these locations, of which the first `voters` vote."""
    members = [SimpleNamespace(hostname=f"m{n}", is_learner=n >= voters) for n in range(len(places))]
    monkeypatch.setattr(verification, "list_etcd_members", lambda context, address, require_response: members)
    status = SimpleNamespace(etcd_status=lambda: SimpleNamespace(leader=1))
    context = SimpleNamespace(
        connections=SimpleNamespace(talos=lambda address, timeout_s: nullcontext(status))
    )
    machines = [
        {"name": f"m{n}", "role": "control-plane", "address": f"10.0.0.{n}", "place": place}
        for n, place in enumerate(places)
    ]
    return next(
        verification.check_etcd_quorum(cast(OperationContext, context), VerificationSubject(machines, {}))
    )


def test_single_site_needs_no_zones(monkeypatch: pytest.MonkeyPatch) -> None:
    """An imported Omni template has no zones, which must not fail verification."""
    result = check_etcd_voters(monkeypatch, ["hall", "hall", "hall"], voters=3)
    assert (extract_values(result.claim), result.holds) == (["3"], True)


def test_three_zones_are_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    result = check_etcd_voters(monkeypatch, ["a", "b", "c"], voters=3)
    assert (result.claim, result.holds) == ("etcd has 3 voters, one per zone", True)


def test_learner_does_not_count_as_voter(monkeypatch: pytest.MonkeyPatch) -> None:
    assert not check_etcd_voters(monkeypatch, ["a", "b", "c"], voters=2).holds


@pytest.mark.parametrize(
    ("replicas", "voters", "tolerance", "holds"),
    [(1, 1, 0, True), (2, 2, 0, True), (2, 1, 0, False), (3, 3, 1, True), (3, 3, 0, False), (5, 5, 1, False)],
)
def test_vault_tolerance_depends_on_replica_count(
    monkeypatch: pytest.MonkeyPatch, replicas: int, voters: int, tolerance: int, holds: bool
) -> None:
    pods = [f"vault-{n}" for n in range(replicas)]
    state = SimpleNamespace(voters=pods[:voters], failure_tolerance=tolerance, healthy=True)
    monkeypatch.setattr(vault_claims, "fetch_autopilot_state", lambda *_: state)
    monkeypatch.setattr(vault_claims, "fetch_health", MagicMock())
    checks = vault_claims.check_raft_group(MagicMock(), VerificationSubject([], {"vault": pods}))
    assert next(check for check in checks if "tolerance" in check.claim).holds is holds


def test_version_mismatch_names_the_node() -> None:
    result = verify_versions("node", "Kubernetes", "v1.36.2", {"a": "v1.36.2", "b": "v1.36.3", "c": ""})
    assert not result.holds and result.measured == "1 of 3; b v1.36.3, c unknown"
