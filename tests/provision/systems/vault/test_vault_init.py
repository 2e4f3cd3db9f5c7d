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
from meshlab.provision.plan.outcome import Absent, Found, Probe, StepFailed, Unclear
from meshlab.provision.plan.step import Step
from meshlab.provision.state.lease import Lease
from meshlab.provision.state.records import RecordKind
from meshlab.provision.state.workspace import Workspace
from meshlab.provision.systems.context import OperationContext
from meshlab.provision.systems.operations import create_operation
from meshlab.provision.systems.session import open_context

INIT = "vault/init"


@contextmanager
def connect_to_initialized_pod(pod: str, token: Any = None) -> Iterator[Any]:
    """Yield a fake client of an initialised, sealed pod."""
    yield SimpleNamespace(health=lambda: Health(503, True, True, True, "2.4", ""))


def probe_and_try_init(cluster: Topology, target: Target, *history: RecordKind) -> tuple[Probe, str]:
    """Return the probe outcome after these journal records and, unless it is `Absent`, the reaction to an init."""
    with Lease(Workspace.ensure(target, "hybrid")) as journal:
        for kind in history:
            journal.add("earlier", INIT, kind)
    init = create_operation(plan_bringup(cluster, target, compare_live=False)[INIT])
    connections: Any = SimpleNamespace(vault=connect_to_initialized_pod)
    with open_context(target, "hybrid") as context:
        ctx = context.with_changes(connections=connections, absent=frozenset())
        outcome = init.probe(ctx)
        if isinstance(outcome, Absent):
            return outcome, ""
        with pytest.raises(StepFailed) as caught:
            init.perform(ctx)
        return outcome, caught.value.reaction


def test_interrupted_init_is_repeated(cluster: Topology, target: Target) -> None:
    outcome, _ = probe_and_try_init(cluster, target, RecordKind.INTENT)
    assert isinstance(outcome, Absent) and "begins anew" in outcome.reason


@pytest.mark.parametrize(
    "history", [(), (RecordKind.INTENT, RecordKind.RESULT), (RecordKind.INTENT, RecordKind.NEVER_HAPPENED)]
)
def test_externally_initialized_vault_is_left_alone(
    history: tuple[RecordKind, ...], cluster: Topology, target: Target
) -> None:
    outcome, reaction = probe_and_try_init(cluster, target, *history)
    assert isinstance(outcome, Unclear) and "outside meshlab" in outcome.reason
    assert reaction == "needs-you"


def test_seal_mismatch_is_reported_early(
    on_vault: OperationContext, cluster: Topology, target: Target
) -> None:
    step = plan_bringup(cluster, target, compare_live=False)[INIT]
    assert isinstance(create_operation(step).probe(on_vault), Found)
    changed = Step.from_dict(step.to_dict() | {"settings": {**step.settings, "seal": "awskms"}})
    with pytest.raises(StepFailed, match="shamir seal, but the spec has `seal: awskms`"):
        create_operation(changed).probe(on_vault)

    def refuse_connection(pod: str) -> None:
        raise StepFailed(f"{pod} is down", "retry", unresponsive=True)

    stopped = on_vault.with_changes(connections=SimpleNamespace(vault=refuse_connection))
    with pytest.raises(StepFailed, match="shamir seal, but the spec has `seal: awskms`"):
        create_operation(changed).probe(stopped)
