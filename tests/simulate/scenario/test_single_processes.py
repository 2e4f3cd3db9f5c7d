"""Crashes and hangs of one process on a running machine: etcd, API server, Vault, kubelet or chain node."""

from __future__ import annotations

from dataclasses import replace
from functools import cache

import pytest

from meshlab.model import State, Timeline, Topology
from meshlab.model.components import Workload
from meshlab.model.spec import reference as read_reference
from meshlab.simulate.layers.clients import get_client_intervals
from meshlab.simulate.layers.faults import apply_faults
from meshlab.simulate.layers.processes import build_etcd_outages
from meshlab.simulate.parameters import Parameters
from meshlab.simulate.run.run import simulate
from meshlab.simulate.scenario.file import parse_scenario
from meshlab.simulate.scenario.scenario import Fault, Scenario
from meshlab.simulate.streams import RandomStreams

LEADERS = {"etcd": "master-1", "vault": "master-1"}


@cache
def reference() -> Topology:
    return read_reference()


def simulate_timelines(
    *faults: Fault, cluster: Topology | None = None, replicates: int = 5
) -> tuple[Timeline, ...]:
    scenario = Scenario("one process", 900.0, faults, LEADERS)
    return simulate(cluster or reference(), scenario, replicates=replicates, seed=7).timelines


@pytest.mark.parametrize(
    "fault",
    [
        Fault.fail("etcd", 60.0, machine="master-1"),
        Fault.pause("etcd", 60.0, 30.0, machine="master-1"),
        Fault.fail("kubernetes-api", 60.0, machine="master-2"),
        Fault.restart("vault", 60.0, machine="master-3"),
        Fault.fail("solana", 60.0, 5.0, machine="worker-1"),
    ],
    ids=str,
)
def test_process_fault_leaves_machines_and_mesh_up(fault: Fault) -> None:
    for timeline in simulate_timelines(fault):
        for name in ("mesh", *(machine.name for machine in reference().machines)):
            assert [i.state for i in timeline.get_intervals(name)] == [State.UP]


def test_etcd_leader_crash_causes_election_and_restart() -> None:
    """Talos 1.14.0-rc.1, runner/restart: RestartInterval 5 s; etcd starts within 3 s."""
    for timeline in simulate_timelines(Fault.restart("etcd", 60.0, machine="master-1")):
        up, leaderless, degraded, recovered = timeline.get_intervals("etcd")
        assert (up.state, leaderless.state) == (State.UP, State.NO_LEADER)
        assert 0.7 < leaderless.length < 5.0
        assert (degraded.state, recovered.state) == (State.DEGRADED, State.UP)
        assert 65.0 < degraded.end < 68.1


def test_crash_loop_ends_at_first_retry_after_fix() -> None:
    """Talos retries every 5 s, so a process that is fixed after 12 s starts at 15 s."""
    parameters = Parameters.for_topology(reference()).with_value("etcd.start", 0.0, "[E] test")
    ends = []
    for lasts in (0.0, 4.0, 5.0, 12.0, float("inf")):
        scenario = Scenario("x", 900.0, (Fault.fail("etcd", 100.0, lasts, machine="master-2"),))
        streams = RandomStreams(0, 0)
        faults = apply_faults(reference(), scenario, parameters, streams)
        ((_, end, _),) = build_etcd_outages("etcd", "master-2", faults, parameters, streams)
        ends.append(end)
    assert ends == [105.0, 105.0, 105.0, 115.0, float("inf")]


def test_etcd_crash_affects_only_local_api_server() -> None:
    for timeline in simulate_timelines(Fault.fail("etcd", 60.0, machine="master-2")):
        assert timeline.downtime("kubernetes-api") == 0.0
        # KubePrism can still connect to the server's port.
        assert timeline.state_at("kubernetes-api", 300.0) is State.DEGRADED
        (outage,) = get_client_intervals(timeline, "kubernetes-api", "open connection")
        assert 70.0 <= outage.length <= 130.0  # the kubelet restarts it after 8 /livez failures


def test_api_server_hang_delays_clients_unlike_crash() -> None:
    for timeline in simulate_timelines(Fault.fail("kubernetes-api", 60.0, machine="master-2")):
        assert timeline.downtime("kubernetes-api") == 0.0
        assert get_client_intervals(timeline, "kubernetes-api", "open connection") == ()
    for timeline in simulate_timelines(Fault.pause("kubernetes-api", 60.0, machine="master-2")):
        (outage,) = get_client_intervals(timeline, "kubernetes-api", "open connection")
        assert 35.0 <= outage.length <= 45.0  # client-go's HTTP/2 ping timeout
        assert timeline.state_at("kubernetes-api", 300.0) is State.UP  # the kubelet has restarted it


def test_vault_is_sealed_after_crash_but_not_pause() -> None:
    for timeline in simulate_timelines(Fault.restart("vault-server", 60.0, machine="master-2")):
        assert timeline.state_at("vault", 61.0) is State.DEGRADED
        unseals = [e.time for e in timeline.events if e.kind == "unseal"]
        assert all(time > 360.0 for time in unseals)  # operators take at least 5 min
    for timeline in simulate_timelines(Fault.pause("vault", 60.0, 30.0, machine="master-2")):
        assert [i.state for i in timeline.get_intervals("vault")] == [State.UP, State.DEGRADED, State.UP]
        assert timeline.get_intervals("vault")[1].end == pytest.approx(90.0, abs=3.0)


def test_kms_unseals_restarted_vault() -> None:
    server = reference()["vault-server"]
    assert isinstance(server, Workload)
    cluster = reference().with_component(replace(server, seal="awskms"))
    for timeline in simulate_timelines(Fault.restart("vault", 60.0, machine="master-2"), cluster=cluster):
        assert timeline.get_intervals("vault")[1].length < 15.0


def test_two_etcd_crashes_lose_quorum() -> None:
    faults = (Fault.fail("etcd", 60.0, machine="master-2"), Fault.fail("etcd", 90.0, machine="master-3"))
    for timeline in simulate_timelines(*faults):
        assert timeline.state_at("etcd", 300.0) is State.NO_QUORUM
        assert timeline.state_at("kubernetes-api", 300.0) is State.DOWN


def test_sole_process_crash_equals_workload_failure() -> None:
    workload_failures, process_failures = (
        simulate_timelines(Fault.fail("tron", 60.0, 30.0, machine=machine)) for machine in ("", "worker-3")
    )
    for a, b in zip(workload_failures, process_failures, strict=True):
        assert [(i.state, i.start, i.end) for i in a.get_intervals("tron")] == [
            (i.state, i.start, i.end) for i in b.get_intervals("tron")
        ]


def test_hung_kubelet_is_harmless_until_eviction() -> None:
    """The node is Unknown after 40-55 s and evicted 300 s later. Its pods stop when the kubelet resumes."""
    for timeline in simulate_timelines(Fault.pause("kubelet", 60.0, 200.0, machine="worker-3")):
        (unknown,) = (event.time for event in timeline.events if event.kind == "node")
        assert 100.0 <= unknown <= 115.0
        assert [i.state for i in timeline.get_intervals("tron")] == [State.UP]
    long_pauses = (Fault.pause("kubelet", 60.0, 500.0, machine=name) for name in ("worker-3", "master-2"))
    imported = reference().with_component(replace(reference().workload("tron"), object="StatefulSet/tron"))
    for timeline in simulate_timelines(*long_pauses, cluster=imported):
        assert [i.state for i in timeline.get_intervals("tron")][:2] == [State.UP, State.DOWN]
        assert timeline.get_intervals("tron")[1].start == 560.0  # the kubelet resumes and sees the eviction
        assert [(i.state, i.start) for i in timeline.get_intervals("vault")][:2] == [
            (State.UP, 0.0),
            (State.DEGRADED, 560.0),
        ]
        assert timeline.state_at("worker-3", 300.0) is State.UP


def test_container_restart_waits_for_kubelet() -> None:
    for timeline in simulate_timelines(Fault.restart("kubelet", 60.0, machine="worker-3")):
        assert not [event for event in timeline.events if event.kind == "node"]
    crash = Fault.restart("tron", 80.0, machine="worker-3")
    for timeline in simulate_timelines(Fault.fail("kubelet", 60.0, 100.0, machine="worker-3"), crash):
        assert (timeline.get_intervals("tron")[1].start, timeline.get_intervals("tron")[1].end) == (
            80.0,
            160.0,
        )


def test_api_recovers_with_etcd_after_transfer() -> None:
    restart = parse_scenario("name: a\nhorizon: 15m\nfaults: [{at: 100s, restart: master-1}]", reference())
    for history in simulate_timelines(*restart.faults):
        etcd, api = (
            [interval for interval in history.get_intervals(name) if not interval.state.serving]
            for name in ("etcd", "kubernetes-api")
        )
        assert (
            [(interval.start, interval.end) for interval in api]
            == [(interval.start, interval.end) for interval in etcd]
            != []
        )
