"""Vault init when the pods are already initialised, with or without keys in the secret store."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from types import SimpleNamespace
from typing import Any

import pytest

from meshlab.live.target import Target
from meshlab.live.vault import Health
from meshlab.model import Topology
from meshlab.provision.bringup import plan_bringup
from meshlab.provision.plan.step import Step
from meshlab.provision.state.lease import Lease
from meshlab.provision.state.records import Kind
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.context import Context
from meshlab.provision.systems.operations import operation_for
from meshlab.provision.systems.outcome import Absent, Found, Probe, StepFailed, Unclear
from meshlab.provision.systems.session import opened

INIT = "vault/init"


@contextmanager
def initialised(pod: str, token: Any = None) -> Iterator[Any]:
    """Yield a fake client of an initialised, sealed pod."""
    yield SimpleNamespace(health=lambda: Health(503, True, True, True, "2.4", ""))


def looked(cluster: Topology, target: Target, *told: Kind) -> tuple[Probe, str]:
    """Return the probe outcome after these journal records and, unless it is `Absent`, the reaction to an init."""
    with Lease(Workspace.of(target, "hybrid")) as journal:
        for kind in told:
            journal.add("earlier", INIT, kind)
    init = operation_for(plan_bringup(cluster, target, looked=False)[INIT])
    connections: Any = SimpleNamespace(vault=initialised)
    with opened(target, "hybrid") as context:
        ctx = context.within(connections=connections, absent=frozenset())
        outcome = init.probe(ctx)
        if isinstance(outcome, Absent):
            return outcome, ""
        with pytest.raises(StepFailed) as caught:
            init.perform(ctx)
        return outcome, caught.value.reaction


def test_an_init_that_was_cut_off_is_begun_anew(cluster: Topology, target: Target) -> None:
    outcome, _ = looked(cluster, target, Kind.INTENT)
    assert isinstance(outcome, Absent) and "begins anew" in outcome.reason


@pytest.mark.parametrize("history", [(), (Kind.INTENT, Kind.RESULT), (Kind.INTENT, Kind.NEVER_HAPPENED)])
def test_a_vault_that_others_may_have_the_keys_of_is_left_alone(
    history: tuple[Kind, ...], cluster: Topology, target: Target
) -> None:
    outcome, reaction = looked(cluster, target, *history)
    assert isinstance(outcome, Unclear) and "outside meshlab" in outcome.reason
    assert reaction == "needs-you"


def test_another_seal_in_the_spec_is_told_before_a_pod_starts_with_it(
    on_vault: Context, cluster: Topology, target: Target
) -> None:
    step = plan_bringup(cluster, target, looked=False)[INIT]
    assert isinstance(operation_for(step).probe(on_vault), Found)
    changed = Step.from_dict(step.to_dict() | {"settings": {**step.settings, "seal": "awskms"}})
    with pytest.raises(StepFailed, match="shamir seal, but the spec has `seal: awskms`"):
        operation_for(changed).probe(on_vault)
