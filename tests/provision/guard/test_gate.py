"""Just before its effect a step passes, waits for its turn, or is refused."""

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
    """Says what becomes of a step in a run that is stopped as soon as the step has to wait."""
    stop = threading.Event()
    try:
        with gate.act(asking, stop, lambda _: stop.set()):
            return "waited" if stop.is_set() else "passes"
    except StepRefused:
        return "refused"
    except StepFailed:
        return "waits"


@pytest.mark.parametrize(
    ("asking", "down", "overridden", "met"),
    [
        (TWO, [], False, "passes"),
        (TWO, ["master-1"], False, "refused"),
        (TWO, ["master-1"], True, "passes"),
        (WORKER, ["master-1", "master-2"], False, "passes"),
    ],
)
def test_what_is_down_by_itself_refuses_a_step_unless_a_person_has_overruled_that(
    cluster: Topology, asking: Step, down: list[str], overridden: bool, met: str
) -> None:
    assert meets(gate_of(maintenance(asking), cluster, lambda: down, overridden=overridden), asking) == met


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
    answers = [[], ["master-1"], ["master-1"], ["master-1"], []]
    said = list[str]()
    gate = gate_of(maintenance(ONE, TWO), cluster, lambda: answers.pop(0))
    assert meets(gate, ONE) == "passes"
    with gate.act(TWO, threading.Event(), said.append):
        assert len(said) == 1 and not answers


def test_nobody_is_asked_about_a_quorum_that_a_destroy_gives_up(cluster: Topology) -> None:
    ends = [
        step(Path(), m.name, "named", effects=(Effect(m.name, after=State.DOWN),))
        for m in cluster.control_plane
    ]
    gate = gate_of(plan_of(*ends, purpose="destroy"), cluster, lambda: pytest.fail("asked what is down"))
    with gate.act(ends[0], threading.Event(), print):
        assert meets(gate, ends[1]) == "passes"
