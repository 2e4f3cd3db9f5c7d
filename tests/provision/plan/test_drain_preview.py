"""The preview of what reboots, upgrades and removals do to pods."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from meshlab.live.target import Target
from meshlab.model.constraints import DisruptionBudget
from meshlab.provision.drain_preview import preview_drains
from meshlab.provision.maintenance import reboot, retire, upgrade
from meshlab.provision.notices import passed_over
from meshlab.provision.plan.draft import Draft
from meshlab.provision.plan.plan import Plan
from support.workload_clusters import app, rack

ONE_AT_A_TIME = DisruptionBudget(max_unavailable=1)
STEPS = {
    "upgrade": lambda draft, machine, before: upgrade._talos(draft, machine, None, "", before),
    "remove": lambda draft, machine, before: [retire._leave(draft, machine, False, (), before)],
    "reboot": lambda draft, machine, before: [reboot.reboot_step(draft, machine, before)],
    "reboot-at-once": lambda draft, machine, before: [reboot.reboot_step(draft, machine, ())],
}


def plan(topology, kind: str, *machines: str) -> Plan:
    draft = Draft(topology, Target("embedded", Path("unused")))
    before = []
    for name in machines:
        before = STEPS[kind](draft, topology.machine(name), before)
    return Plan(kind, "maintenance", topology.name, "embedded", "direct", tuple(draft.steps))


def outcomes(topology, kind: str, *machines: str) -> list[tuple[list[str], tuple[str, ...]]]:
    drains = preview_drains(plan(topology, kind, *machines), topology)
    return [([pod.outcome for pod in drain.pods], drain.interrupted) for drain in drains]


@pytest.mark.parametrize(
    ("kind", "workload", "expected", "interrupted"),
    [
        ("upgrade", app("x", "w0 w1"), ["moves"], False),
        ("upgrade", app("x", "w0", controller="statefulset", volume="zonal"), ["moves"], True),
        ("upgrade", app("x", "w0", storage=1e9), ["waits"], True),
        ("remove", app("x", "w0", storage=1e9), ["pending"], True),
        ("upgrade", app("x", "w0 w1", 10), ["pending"], False),
        ("upgrade", app("x", "w0", controller="none"), ["blocked"], False),
        ("upgrade", app("x", "w0", controller="daemonset"), [], False),
        ("upgrade", app("x", "w0", disruption_budget=DisruptionBudget(1)), ["blocked"], False),
        ("reboot", app("x", "w0", disruption_budget=DisruptionBudget(1)), ["moves"], True),
        ("upgrade", app("x", "w0 w0"), ["moves", "moves"], True),
        ("upgrade", app("x", "w0 w0", disruption_budget=ONE_AT_A_TIME), ["moves", "moves"], False),
        (
            "upgrade",
            app("x", "w0 w0 w1 w1", 7, disruption_budget=ONE_AT_A_TIME),
            ["pending", "blocked"],
            False,
        ),
    ],
)
def test_one_node(kind, workload, expected, interrupted) -> None:
    assert outcomes(rack(workload, workers=2), kind, "w0") == [(expected, ("x",) * interrupted)]


def test_an_upgraded_node_takes_pods_again_but_a_removed_one_does_not() -> None:
    topology = rack(app("x", "w0 w1 w2", 10, disruption_budget=ONE_AT_A_TIME))
    assert outcomes(topology, "upgrade", "w0", "w1") == [(["pending"], ()), (["pending"], ())]
    assert outcomes(topology, "remove", "w0", "w1") == [(["pending"], ()), (["blocked"], ())]


def test_simultaneous_reboots_interrupt_a_workload_and_its_clients() -> None:
    topology = rack(app("db", "w0 w1", storage=1e9), app("web", "w2", needs=("db",)))
    assert outcomes(topology, "reboot", "w0", "w1") == [(["waits"], ())] * 2
    assert outcomes(topology, "reboot-at-once", "w0", "w1") == [(["waits"] * 2, ("db", "web"))]


def test_the_notices_of_a_long_plan_lead_with_the_blocked_node() -> None:
    names = [f"w{i}" for i in range(30)]
    topology = rack(
        app("web", " ".join(names)), app("ledger", "w29", disruption_budget=DisruptionBudget(1)), workers=30
    )
    lines = passed_over(plan(topology, "upgrade", *names), topology)
    assert len(lines) <= 10 and "w29" in lines[1] and "ledger" in lines[1]


@pytest.mark.parametrize("mode", ["direct", "omni"])
def test_a_talos_upgrade_drains_every_machine_once(cluster, target, mode) -> None:
    upgrade_plan = upgrade.plan_upgrade(cluster, replace(target, mode=mode), "talos", looked=False)
    drains = preview_drains(upgrade_plan, cluster)
    assert sorted(drain.machines for drain in drains) == [(machine.name,) for machine in cluster.machines]
    assert {name for drain in drains for name in drain.interrupted} == {"solana", "ethereum", "tron"}
