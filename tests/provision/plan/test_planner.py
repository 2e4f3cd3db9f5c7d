"""Matching a request to an unfinished run, and retries when observing the cluster."""

from __future__ import annotations

from collections import Counter
from dataclasses import replace
from typing import Any

import pytest

from meshlab.live.target import Target
from meshlab.model import Topology
from meshlab.provision.maintenance.reboot import plan_reboot
from meshlab.provision.maintenance.recovery.vault import plan_vault_recovery
from meshlab.provision.observed_state import ObservedState
from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.plan.durations import StepDuration
from meshlab.provision.plan.outcome import StepFailed
from meshlab.provision.plan.step import Cost
from meshlab.provision.planner import build_plan
from meshlab.provision.systems.retries import query_each
from support.provision.started_runs import record_run_start


def test_open_run_is_reused_only_for_same_request(cluster: Topology, target: Target) -> None:
    open_run = record_run_start(plan_reboot(cluster, target, ["worker-1"]), target).run
    assert plan_reboot(cluster, target, ["worker-1"]).run == open_run
    assert plan_reboot(cluster, target, ["worker-1"], fresh=True).run != open_run
    assert plan_reboot(cluster, target, ["worker-2"]).run != open_run


@pytest.mark.parametrize(
    ("change", "resumed"),
    [
        ({"title": "a", "why": "b", "natural_key": "c", "preconditions": ("d",), "caution": "e"}, True),
        ({"cost": Cost(source="an older price list")}, True),
        ({"settings": {"address": "192.0.2.1"}}, False),
        ({"operation": "talos.empty"}, False),
        ({"intent": "remove"}, False),
        ({"effects": ()}, False),
        ({"irreversible": True}, False),
    ],
)
def test_open_run_is_matched_by_work_not_wording(
    cluster: Topology, target: Target, change: dict[str, Any], resumed: bool
) -> None:
    plan = plan_reboot(cluster, target, ["worker-1"])
    steps = tuple(replace(step, **change) if step.operation == "talos.reboot" else step for step in plan)
    old = record_run_start(replace(plan, name="an older name", steps=steps), target)
    assert (plan_reboot(cluster, target, ["worker-1"]).run == old.run) is resumed


def test_vault_restart_is_not_mistaken_for_recovery(
    cluster: Topology, target: Target, monkeypatch: pytest.MonkeyPatch
) -> None:
    def add_steps(draft: PlanBuilder, _: ObservedState) -> None:
        draft.add(
            "vault/restart",
            "vault.restart",
            "Start anew",
            "Why.",
            StepDuration(1.0, 0.5, 0.2),
            settings={"pods": []},
        )

    record_run_start(build_plan(cluster, target, "A new certificate authority", add_steps), target)
    monkeypatch.setattr(
        ObservedState,
        "read_vault_statuses",
        lambda _, pods: dict.fromkeys(pods, "empty") | {pods[0]: "has data"},
    )
    assert plan_vault_recovery(cluster, target).purpose == "recovery"


def test_single_lost_request_is_retried() -> None:
    attempts = Counter[str]()

    def request(name: str) -> str:
        attempts[name] += 1
        if name == "dead" or (name == "busy" and attempts[name] == 1):
            raise StepFailed("no answer", "retry", unresponsive=True)
        return name

    assert query_each(request, ["well", "busy", "dead"]) == ["well", "busy", None]


def test_rejected_credentials_are_not_an_outage() -> None:
    def request(_: str) -> str:
        raise StepFailed("the certificate has expired", "stop")

    with pytest.raises(StepFailed, match="has expired"):
        query_each(request, ["master-1"])
