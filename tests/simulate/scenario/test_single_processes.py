"""One process ends or hangs on a machine that lives: etcd, an API server, a Vault pod, a chain node."""

from __future__ import annotations

from dataclasses import replace
from functools import cache

import pytest

from meshlab.model import State, Timeline, Topology
from meshlab.model.components import Workload
from meshlab.model.spec import reference as read_reference
from meshlab.parameters import Parameters
from meshlab.simulate import Fault, Scenario, parse_scenario, simulate
from meshlab.simulate.layers.clients import client_intervals
from meshlab.simulate.layers.faults import apply_faults
from meshlab.simulate.layers.processes import etcd_away
from meshlab.simulate.streams import Streams

LEADERS = {"etcd": "master-1", "vault": "master-1"}


@cache
def reference() -> Topology:
    return read_reference()


def histories(*faults: Fault, cluster: Topology | None = None, replicates: int = 5) -> tuple[Timeline, ...]:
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
def test_machines_and_mesh_live_on_when_one_process_does_not(fault: Fault) -> None:
    for timeline in histories(fault):
        for name in ("mesh", *(machine.name for machine in reference().machines)):
            assert [i.state for i in timeline.of(name)] == [State.UP]


def test_an_etcd_leader_whose_process_ends_costs_an_election_and_talos_starts_it_anew_after_five_seconds() -> (
    None
):
    """Talos 1.14.0-rc.1, runner/restart: RestartInterval 5 s; etcd starts within 3 s."""
    for timeline in histories(Fault.restart("etcd", 60.0, machine="master-1")):
        up, leaderless, without, whole = timeline.of("etcd")
        assert (up.state, leaderless.state) == (State.UP, State.NO_LEADER)
        assert 0.7 < leaderless.length < 5.0
        assert (without.state, whole.state) == (State.DEGRADED, State.UP)
        assert 65.0 < without.end < 68.1


def test_what_keeps_ending_comes_back_with_the_first_try_after_it_was_mended() -> None:
    """Talos tries every 5 s: mended 12 s after the crash, it runs from the try at 15 s on."""
    table = Parameters.for_topology(reference()).with_value("etcd.start", 0.0, "[E] test")
    ends = []
    for lasts in (0.0, 4.0, 5.0, 12.0, float("inf")):
        scenario = Scenario("x", 900.0, (Fault.fail("etcd", 100.0, lasts, machine="master-2"),))
        streams = Streams(0, 0)
        faults = apply_faults(reference(), scenario, table, streams)
        ((_, end, _),) = etcd_away("etcd", "master-2", faults, table, streams)
        ends.append(end)
    assert ends == [105.0, 105.0, 105.0, 115.0, float("inf")]


def test_the_api_server_beside_a_lost_etcd_member_has_no_answers_and_the_other_two_do() -> None:
    for timeline in histories(Fault.fail("etcd", 60.0, machine="master-2")):
        assert timeline.downtime("kubernetes-api") == 0.0
        assert (
            timeline.state_at("kubernetes-api", 300.0) is State.DEGRADED
        )  # KubePrism still reaches its port
        (held,) = client_intervals(timeline, "kubernetes-api", "open connection")
        assert 70.0 <= held.length <= 130.0  # until the kubelet starts it anew: 8 failures of /livez


def test_clients_of_an_api_server_that_ends_go_on_at_once_and_those_of_one_that_hangs_after_their_time_out() -> (
    None
):
    for timeline in histories(Fault.fail("kubernetes-api", 60.0, machine="master-2")):
        assert timeline.downtime("kubernetes-api") == 0.0
        assert client_intervals(timeline, "kubernetes-api", "open connection") == ()
    for timeline in histories(Fault.pause("kubernetes-api", 60.0, machine="master-2")):
        (held,) = client_intervals(timeline, "kubernetes-api", "open connection")
        assert 35.0 <= held.length <= 45.0  # D.k8s client_http2_dead_connection_detection
        assert timeline.state_at("kubernetes-api", 300.0) is State.UP  # its kubelet has started it anew


def test_a_vault_pod_that_ends_comes_back_sealed_and_one_that_hangs_does_not() -> None:
    for timeline in histories(Fault.restart("vault-server", 60.0, machine="master-2")):
        assert timeline.state_at("vault", 61.0) is State.DEGRADED
        opened = [e.time for e in timeline.events if e.kind == "unseal"]
        assert all(time > 360.0 for time in opened)  # people come after 5 min at the soonest
    for timeline in histories(Fault.pause("vault", 60.0, 30.0, machine="master-2")):
        assert [i.state for i in timeline.of("vault")] == [State.UP, State.DEGRADED, State.UP]
        assert timeline.of("vault")[1].end == pytest.approx(90.0, abs=3.0)


def test_a_vault_pod_whose_key_is_with_a_kms_serves_again_by_itself() -> None:
    server = reference()["vault-server"]
    assert isinstance(server, Workload)
    cluster = reference().with_component(replace(server, seal="awskms"))
    for timeline in histories(Fault.restart("vault", 60.0, machine="master-2"), cluster=cluster):
        assert timeline.of("vault")[1].length < 15.0


def test_two_members_of_three_whose_processes_end_stop_etcd() -> None:
    faults = (Fault.fail("etcd", 60.0, machine="master-2"), Fault.fail("etcd", 90.0, machine="master-3"))
    for timeline in histories(*faults):
        assert timeline.state_at("etcd", 300.0) is State.NO_QUORUM
        assert timeline.state_at("kubernetes-api", 300.0) is State.DOWN


def test_the_one_process_of_a_chain_fails_as_the_chain_does() -> None:
    whole, one = (histories(Fault.fail("tron", 60.0, 30.0, machine=machine)) for machine in ("", "worker-3"))
    for a, b in zip(whole, one, strict=True):
        assert [(i.state, i.start, i.end) for i in a.of("tron")] == [
            (i.state, i.start, i.end) for i in b.of("tron")
        ]


def test_a_kubelet_that_hangs_stops_nothing_until_its_pods_are_told_to_go() -> None:
    """D.k8s: Unknown 40-55 s after the last lease, and 300 s later the pods are to go; who runs on hears it late."""
    for timeline in histories(Fault.pause("kubelet", 60.0, 200.0, machine="worker-3")):
        (unknown,) = (event.time for event in timeline.events if event.kind == "node")
        assert 100.0 <= unknown <= 115.0
        assert [i.state for i in timeline.of("tron")] == [State.UP]
    long = (Fault.pause("kubelet", 60.0, 500.0, machine=name) for name in ("worker-3", "master-2"))
    for timeline in histories(*long):
        assert [i.state for i in timeline.of("tron")][:2] == [State.UP, State.DOWN]
        assert timeline.of("tron")[1].start == 560.0  # it is back, and hears that its pod was to go
        assert [(i.state, i.start) for i in timeline.of("vault")][:2] == [
            (State.UP, 0.0),
            (State.DEGRADED, 560.0),
        ]
        assert timeline.state_at("worker-3", 300.0) is State.UP


def test_a_kubelet_that_ends_once_is_not_missed_and_one_that_is_away_starts_no_container() -> None:
    for timeline in histories(Fault.restart("kubelet", 60.0, machine="worker-3")):
        assert not [event for event in timeline.events if event.kind == "node"]
    ended = Fault.restart("tron", 80.0, machine="worker-3")
    for timeline in histories(Fault.fail("kubelet", 60.0, 100.0, machine="worker-3"), ended):
        assert (timeline.of("tron")[1].start, timeline.of("tron")[1].end) == (80.0, 160.0)


def test_after_a_hand_over_the_api_answers_as_soon_as_etcd_does() -> None:
    restart = parse_scenario("name: a\nhorizon: 15m\nfaults: [{at: 100s, restart: master-1}]", reference())
    for history in histories(*restart.faults):
        etcd, api = (
            [one for one in history.of(name) if not one.state.serving] for name in ("etcd", "kubernetes-api")
        )
        assert [(one.start, one.end) for one in api] == [(one.start, one.end) for one in etcd] != []
