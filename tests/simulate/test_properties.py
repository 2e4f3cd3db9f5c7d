"""Property tests: timelines are contiguous, have causes, and are deterministic and causal."""

from __future__ import annotations

import itertools
from functools import cache
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from meshlab.model import InputError, Timeline, Topology
from meshlab.model.components import Discovery, Orchestrator, Overlay
from meshlab.model.spec import reference
from meshlab.simulate.run.run import simulate
from meshlab.simulate.scenario.kinds.table import KINDS
from meshlab.simulate.scenario.scenario import Fault, Scenario
from support.chain_designs import build_pair

HORIZON = 4000.0
MACHINES = ("master-1", "master-2", "master-3", "worker-1", "worker-2")
FAILING = (*MACHINES, "us-east-1a", "us-east-1", "dc-1", "us-east-1--dc-1", "us-east-1a--us-east-1b", "kubespan",
           "discovery", "omni", "etcd", "vault", "vault-server", "solana", "kubernetes-api", "workers")  # fmt: skip
LOCATIONS = ("us-east-1", "dc-1", "us-east-1a", "us-east-1b", "master-1", "worker-1")


@cache
def build_topologies() -> tuple[Topology, ...]:
    full = reference()
    bare = Topology("bare", tuple(c for c in full if not isinstance(c, (Overlay, Discovery, Orchestrator))))
    return full, full.without("master-3"), full.without("us-east-1a"), full.without("dc-1"), bare


times = st.floats(0, HORIZON - 1).map(lambda t: round(t, 1))
spans = st.one_of(st.just(float("inf")), st.floats(0.1, 3000).map(lambda t: round(t, 1)))
PROCESSES = (
    *((name, machine) for name in ("etcd", "vault", "kubernetes-api") for machine in MACHINES[:3]),
    *(("solana", "worker-1"), ("ethereum", "worker-2"), ("kubelet", "worker-1"), ("kubelet", "master-1")),
)
COMPONENT_TARGETS = {
    "stall-disk": MACHINES, "delete-node": MACHINES, "drain": MACHINES, "fill": ("etcd",), "halt": ("solana",),
    "seal": ("vault",), "block-audit": ("vault",), "refuse-pods": ("kubernetes-api",), "add-voter": ("etcd",),
}  # fmt: skip
PROCESS_TARGETS = {"fail": PROCESSES, "pause": PROCESSES, "remove": PROCESSES[:6], "seal": PROCESSES[3:6]}


def sample_kind_and_target(table: dict[str, tuple[Any, ...]]) -> st.SearchStrategy[tuple[str, Any]]:
    return st.sampled_from([(kind, target) for kind, targets in table.items() for target in targets])


faults = st.one_of(
    st.builds(
        lambda pair, at, lasts: Fault(pair[0], at, (pair[1],), lasts),
        sample_kind_and_target(COMPONENT_TARGETS), times, spans,
    ),
    st.builds(
        lambda pair, at, lasts: Fault(pair[0], at, pair[1][:1], lasts, machine=pair[1][1]),
        sample_kind_and_target(PROCESS_TARGETS), times, spans,
    ),
    st.builds(lambda process, at: Fault.restart(process[0], at, process[1]), st.sampled_from(PROCESSES), times),
    st.builds(lambda at, back: Fault("rewind", at, ("ethereum",), 0.0, rewind_s=back), times, st.floats(0, 1e6)),
    st.builds(
        lambda end, at, lasts: Fault("narrow", at, (), lasts, (("us-east-1",), (end,))),
        st.sampled_from(LOCATIONS), times, spans,
    ),
    st.builds(Fault.fail, st.sampled_from(FAILING), times, spans),
    st.builds(Fault.restart, st.sampled_from(MACHINES), times),
    st.builds(
        lambda roll, target, at, timeout: roll(target, at=at, timeout=timeout, on_timeout="reboot"),
        st.sampled_from([Fault.rolling_reboot, Fault.rolling_upgrade]), st.sampled_from(LOCATIONS), times,
        st.floats(1, 1e5),
    ),
    st.builds(Fault.load, st.just("ethereum"), times, st.floats(0.1, 10), spans),
    st.builds(Fault.slow, st.just("ethereum"), times, st.floats(1, 10), spans),
    st.builds(Fault.errors, st.just("ethereum"), times, st.floats(0.01, 1), spans, st.just("worker-2")),
    st.builds(Fault.pause, st.sampled_from(MACHINES), times, spans),
    st.builds(Fault.lose_disk, st.sampled_from(MACHINES), times, spans),
    st.builds(
        lambda a, b, at, lasts, direction: Fault.partition((a,), (b,), at=at, lasts=lasts, direction=direction),
        st.sampled_from(LOCATIONS), st.sampled_from(LOCATIONS), times, spans, st.sampled_from(["both", "forward"]),
    ),
    st.builds(
        Fault.degrade, st.sampled_from(LOCATIONS), st.sampled_from([*LOCATIONS, "internet"]), times,
        st.floats(0, 2), st.floats(0, 1), spans,
    ),
)  # fmt: skip


def test_strategy_covers_every_fault_kind() -> None:
    others = {
        "restart",
        "rewind",
        "lose-disk",
        "partition",
        "degrade",
        "narrow",
        "load",
        "slow",
        "errors",
        "rolling-reboot",
        "rolling-upgrade",
    }
    assert {*COMPONENT_TARGETS, *PROCESS_TARGETS, *others} == set(KINDS)


def assert_contiguous(timeline: Timeline) -> None:
    for component in timeline.components:
        intervals = timeline.get_intervals(component)
        assert intervals[0].start == 0.0 and intervals[-1].end == HORIZON
        for before, after in itertools.pairwise(intervals):
            assert before.end == after.start, component
            assert before.state is not after.state
            assert after.cause, f"{component} at {after.start}"


@pytest.mark.parametrize(
    ("fault", "cause"),
    [
        (Fault.slow("ethereum", 0, 1, 1), "ethereum serves its requests as usual again"),
        (Fault.errors("ethereum", 10, 0.5, 10), "ethereum serves its requests as usual again"),
        (Fault.restart("ethereum", 10, "worker-2"), "ethereum has caught up and is healthy"),
        (Fault.restart("ethereum", 10, "worker-5"), "ethereum has caught up and is healthy"),
    ],
)
def test_recovery_of_a_service_has_its_own_cause(fault: Fault, cause: str) -> None:
    [timeline] = simulate(build_pair().topology, Scenario("any", HORIZON, (fault,)), replicates=1).timelines
    assert timeline.get_intervals("ethereum")[-1].cause == cause


@settings(max_examples=120, deadline=None)
@given(st.lists(faults, max_size=5), st.integers(0, 4), st.integers(0, 3))
def test_timelines_are_contiguous_and_deterministic(chosen: list[Fault], which: int, seed: int) -> None:
    topology = build_topologies()[which]
    scenario = Scenario("any", HORIZON, tuple(chosen))
    try:
        prediction = simulate(topology, scenario, replicates=2, seed=seed)
    except InputError:
        return  # conflicting faults, or a target that this topology lacks
    for timeline in prediction.timelines:
        assert_contiguous(timeline)
    assert simulate(topology, scenario, replicates=2, seed=seed).timelines == prediction.timelines


@settings(max_examples=80, deadline=None)
@given(st.lists(faults, min_size=1, max_size=3), st.integers(0, 3))
def test_fault_does_not_affect_earlier_history(chosen: list[Fault], seed: int) -> None:
    topology = build_topologies()[0]
    last = max(chosen, key=lambda f: f.at)
    others = tuple(f for f in chosen if f is not last)
    try:
        with_last = simulate(topology, Scenario("any", HORIZON, (*others, last)), replicates=1, seed=seed)
        without_last = simulate(topology, Scenario("any", HORIZON, others), replicates=1, seed=seed)
    except InputError:
        return
    a = with_last.timelines[0]
    b = without_last.timelines[0]
    for service in b.components:
        assert abs(a.downtime(service, 0.0, last.at) - b.downtime(service, 0.0, last.at)) < 1e-6, service
