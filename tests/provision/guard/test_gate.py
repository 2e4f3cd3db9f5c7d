"""The quorum gate admits, delays or refuses a step just before it acts."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable
from pathlib import Path

import pytest

from fakes.fake_operations import make_plan, make_step
from meshlab.model import State, Topology
from meshlab.provision.guard import gate as gates
from meshlab.provision.guard.gate import QuorumGate, StepRefused
from meshlab.provision.guard.guard import Guard
from meshlab.provision.plan.outcome import StepFailed
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Effect, Step
from support.provision.guard_plans import make_maintenance_plan, make_reboot_step

REBOOT_FIRST, REBOOT_SECOND, REBOOT_WORKER = (
    make_reboot_step(Path(), name) for name in ("master-1", "master-2", "worker-1")
)


@pytest.fixture(autouse=True)
def fast_polling(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(gates, "POLL_S", 0.001)


def build_gate(
    plan: Plan, cluster: Topology, down: Callable[[], Iterable[str]], *, overridden: bool = False
) -> QuorumGate:
    return QuorumGate(
        plan, cluster, Guard(cluster, down), get_completed_steps=tuple, is_overridden=lambda: overridden
    )


def try_admit(gate: QuorumGate, candidate: Step) -> str:
    """Return the gate's decision on a step, stopping the run as soon as the step has to wait."""
    stop = threading.Event()
    try:
        with gate.admit(candidate, stop, lambda _: stop.set()):
            return "waited" if stop.is_set() else "passes"
    except StepRefused:
        return "refused"
    except StepFailed:
        return "waits"


@pytest.mark.parametrize(
    ("candidate", "down", "overridden", "expected"),
    [
        (REBOOT_SECOND, [], False, "passes"),
        (REBOOT_SECOND, ["master-1"], False, "refused"),
        (REBOOT_SECOND, ["master-1"], True, "passes"),
        (REBOOT_WORKER, ["master-1", "master-2"], False, "passes"),
    ],
)
def test_existing_outage_refuses_step_unless_overridden(
    cluster: Topology, candidate: Step, down: list[str], overridden: bool, expected: str
) -> None:
    assert (
        try_admit(
            build_gate(make_maintenance_plan(candidate), cluster, lambda: down, overridden=overridden),
            candidate,
        )
        == expected
    )


def test_step_waits_for_recovery_until_timeout(cluster: Topology, monkeypatch: pytest.MonkeyPatch) -> None:
    down: list[str] = []
    gate = build_gate(
        make_maintenance_plan(REBOOT_FIRST, REBOOT_SECOND, REBOOT_WORKER), cluster, lambda: down
    )
    with gate.admit(REBOOT_FIRST, threading.Event(), print):
        assert (try_admit(gate, REBOOT_SECOND), try_admit(gate, REBOOT_WORKER)) == ("waits", "passes")
    down.append("master-1")
    assert try_admit(gate, REBOOT_SECOND) == "waits"
    monkeypatch.setattr(gates, "RECOVERY_TIMEOUT_S", 0.0)
    assert try_admit(gate, REBOOT_SECOND) == "refused"
    down.clear()
    assert try_admit(gate, REBOOT_SECOND) == "passes"


def test_wait_is_reported_once(cluster: Topology) -> None:
    outages = [[], ["master-1"], ["master-1"], ["master-1"], []]
    messages = list[str]()
    gate = build_gate(make_maintenance_plan(REBOOT_FIRST, REBOOT_SECOND), cluster, lambda: outages.pop(0))
    assert try_admit(gate, REBOOT_FIRST) == "passes"
    with gate.admit(REBOOT_SECOND, threading.Event(), messages.append):
        assert len(messages) == 1 and not outages


def test_full_destroy_does_not_query_outages(cluster: Topology) -> None:
    removals = [
        make_step(Path(), m.name, "named", effects=(Effect(m.name, after=State.DOWN),))
        for m in cluster.control_plane
    ]
    gate = build_gate(
        make_plan(*removals, purpose="destroy"), cluster, lambda: pytest.fail("asked what is down")
    )
    with gate.admit(removals[0], threading.Event(), print):
        assert try_admit(gate, removals[1]) == "passes"
