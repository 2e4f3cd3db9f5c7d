"""The quorum gate admits, delays or refuses a step just before it acts."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable
from pathlib import Path

import pytest

from fakes.fake_world import plan_of, step
from meshlab.model import State, Topology
from meshlab.provision.guard import gate as gates
from meshlab.provision.guard.gate import Gate, StepRefused
from meshlab.provision.guard.guard import Guard
from meshlab.provision.plan.plan import Plan
from meshlab.provision.plan.step import Effect, Step
from meshlab.provision.systems.outcome import StepFailed
from support.provision.guard_plans import maintenance, reboot

ONE, TWO, WORKER = (reboot(Path(), name) for name in ("master-1", "master-2", "worker-1"))


@pytest.fixture(autouse=True)
def quick_turns(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(gates, "TURN_S", 0.001)


def gate_of(
    plan: Plan, cluster: Topology, down: Callable[[], Iterable[str]], *, overridden: bool = False
) -> Gate:
    return Gate(plan, cluster, Guard(cluster, down), done=tuple, overridden=lambda: overridden)


def meets(gate: Gate, asking: Step) -> str:
    """Return the gate's decision on a step, stopping the run as soon as the step has to wait."""
    stop = threading.Event()
    try:
        with gate.act(asking, stop, lambda _: stop.set()):
            return "waited" if stop.is_set() else "passes"
    except StepRefused:
        return "refused"
    except StepFailed:
        return "waits"


@pytest.mark.parametrize(
    ("candidate", "down", "overridden", "expected"),
    [
        (TWO, [], False, "passes"),
        (TWO, ["master-1"], False, "refused"),
        (TWO, ["master-1"], True, "passes"),
        (WORKER, ["master-1", "master-2"], False, "passes"),
    ],
)
def test_what_is_down_by_itself_refuses_a_step_unless_a_person_has_overruled_that(
    cluster: Topology, candidate: Step, down: list[str], overridden: bool, expected: str
) -> None:
    assert (
        meets(gate_of(maintenance(candidate), cluster, lambda: down, overridden=overridden), candidate)
        == expected
    )


def test_a_step_waits_for_one_in_flight_and_then_for_its_group_to_be_whole_but_not_for_ever(
    cluster: Topology, monkeypatch: pytest.MonkeyPatch
) -> None:
    down: list[str] = []
    gate = gate_of(maintenance(ONE, TWO, WORKER), cluster, lambda: down)
    with gate.act(ONE, threading.Event(), print):
        assert (meets(gate, TWO), meets(gate, WORKER)) == ("waits", "passes")
    down.append("master-1")
    assert meets(gate, TWO) == "waits"
    monkeypatch.setattr(gates, "WHOLE_AGAIN_S", 0.0)
    assert meets(gate, TWO) == "refused"
    down.clear()
    assert meets(gate, TWO) == "passes"


def test_who_waits_says_so_once(cluster: Topology) -> None:
    outages = [[], ["master-1"], ["master-1"], ["master-1"], []]
    messages = list[str]()
    gate = gate_of(maintenance(ONE, TWO), cluster, lambda: outages.pop(0))
    assert meets(gate, ONE) == "passes"
    with gate.act(TWO, threading.Event(), messages.append):
        assert len(messages) == 1 and not outages


def test_nobody_is_asked_about_a_quorum_that_a_destroy_gives_up(cluster: Topology) -> None:
    removals = [
        step(Path(), m.name, "named", effects=(Effect(m.name, after=State.DOWN),))
        for m in cluster.control_plane
    ]
    gate = gate_of(plan_of(*removals, purpose="destroy"), cluster, lambda: pytest.fail("asked what is down"))
    with gate.act(removals[0], threading.Event(), print):
        assert meets(gate, removals[1]) == "passes"
