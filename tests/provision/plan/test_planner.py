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
from meshlab.provision.observed_state import Situation, of_each
from meshlab.provision.plan.draft import Draft
from meshlab.provision.plan.durations import Takes
from meshlab.provision.plan.step import Cost
from meshlab.provision.planner import planned
from meshlab.provision.systems.outcome import StepFailed
from support.provision.started_runs import begin


def test_an_open_run_is_given_to_who_asks_for_the_same_and_to_nobody_else(
    cluster: Topology, target: Target
) -> None:
    open_run = begin(plan_reboot(cluster, target, ["worker-1"]), target).run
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
def test_an_open_run_is_matched_by_its_work_and_not_its_wording(
    cluster: Topology, target: Target, change: dict[str, Any], resumed: bool
) -> None:
    plan = plan_reboot(cluster, target, ["worker-1"])
    steps = tuple(replace(step, **change) if step.operation == "talos.reboot" else step for step in plan)
    old = begin(replace(plan, name="an older name", steps=steps), target)
    assert (plan_reboot(cluster, target, ["worker-1"]).run == old.run) is resumed


def test_an_open_run_that_also_starts_vault_anew_is_not_taken_for_its_recovery(
    cluster: Topology, target: Target, monkeypatch: pytest.MonkeyPatch
) -> None:
    def add_steps(draft: Draft, _: Situation) -> None:
        draft.add(
            "vault/restart",
            "vault.restart",
            "Start anew",
            "Why.",
            Takes(1.0, 0.5, 0.2),
            settings={"pods": []},
        )

    begin(planned(cluster, target, "A new certificate authority", add_steps), target)
    monkeypatch.setattr(
        Situation, "vault", lambda _, pods: dict.fromkeys(pods, "empty") | {pods[0]: "has data"}
    )
    assert plan_vault_recovery(cluster, target).purpose == "recovery"


def test_one_lost_question_is_no_silence() -> None:
    attempts = Counter[str]()

    def request(name: str) -> str:
        attempts[name] += 1
        if name == "dead" or (name == "busy" and attempts[name] == 1):
            raise StepFailed("no answer", "retry", silent=True)
        return name

    assert of_each(request, ["well", "busy", "dead"]) == ["well", "busy", None]


def test_who_refuses_our_credentials_is_not_called_silent() -> None:
    def request(_: str) -> str:
        raise StepFailed("the certificate has expired", "stop")

    with pytest.raises(StepFailed, match="has expired"):
        of_each(request, ["master-1"])
