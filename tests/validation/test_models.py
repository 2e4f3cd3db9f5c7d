"""Compare the validation models with closed-form results."""

from __future__ import annotations

import numpy as np
import pytest

from meshlab.simulate.raft_groups.commit_latency import (
    CommitCosts,
    CommitPath,
    SharedMachine,
    sample_put_latencies,
)
from meshlab.validation.etcd.commit import simulate_commit_latency
from meshlab.validation.etcd.host_measurements import HostMeasurements
from meshlab.validation.etcd.model import EtcdModel
from meshlab.validation.experiment import Experiment
from meshlab.validation.vault.model import VaultModel

IDLE_HOST = HostMeasurements(fsync=[1e-3] * 200, ask=[2e-4] * 200, put=[1e-3] * 200)


def make_costs(hop: float = 5e-3, fsync: float = 2e-3, shared: SharedMachine | None = None) -> CommitCosts:
    return CommitCosts(overhead=lambda: 1e-3, fsync=lambda: fsync, hop=lambda: hop, shared=shared)


def make_shared_machine(processors: int = 2, pace: float = 1.0, **work: float) -> SharedMachine:
    """Return CPUs shared by members and clients. Unspecified kinds of work cost nothing."""
    rng = np.random.default_rng(1)
    cpu_costs = dict.fromkeys(("client", "serve", "store", "message", "relay"), 0.0) | work
    return SharedMachine(
        processors, turn=5e-5, choose=lambda n: int(rng.integers(n)), pace=lambda time: pace, **cpu_costs
    )


def test_put_waits_for_round_trip_and_follower_fsync() -> None:
    assert sample_put_latencies(3, 1, make_costs(), 50) == pytest.approx(1e-3 + 2 * 5e-3 + 2e-3)


def test_single_member_waits_only_for_fsync() -> None:
    assert sample_put_latencies(1, 1, make_costs(), 50) == pytest.approx(1e-3 + 2e-3)


def test_five_members_wait_for_the_second_fastest_follower() -> None:
    hops = iter(range(10**6))
    slow = CommitCosts(lambda: 0.0, lambda: 0.0, lambda: 1e-3 * (1 + next(hops) % 4))
    path = CommitPath(5, 1, slow)
    first = path.run(1)[0]  # Outbound hops take 1, 2, 3, 4 ms; replies take 1, 2, ... ms in arrival order.
    assert first == pytest.approx(2e-3 + 2e-3)


def test_concurrent_puts_share_an_fsync() -> None:
    """With group commit, 64 clients exceed the disk's 100 writes per second."""
    latencies = sample_put_latencies(1, 64, make_costs(fsync=10e-3), 2000)
    assert 64 / np.mean(latencies) > 2000


def test_client_cpu_limits_throughput() -> None:
    latencies = sample_put_latencies(
        3, 64, make_costs(hop=0.0, fsync=1e-4, shared=make_shared_machine(client=1e-3)), 3000
    )
    assert 64 / np.mean(latencies) == pytest.approx(1000, rel=0.02)


@pytest.mark.parametrize("processors", [1, 2, 4])
def test_colocated_members_share_cpus(processors: int) -> None:
    """Each put is stored three times, so total CPU time limits throughput."""
    shared = make_shared_machine(processors, serve=1e-4, store=4e-4)
    latencies = sample_put_latencies(3, 64, make_costs(hop=0.0, fsync=1e-4, shared=shared), 3000)
    cpu_limit = processors / (1e-4 + 3 * 4e-4)
    serial_limit = 1 / (4e-4 / 2 + 1e-4 / 2)  # The leader applies and responds in one loop.
    assert 64 / np.mean(latencies) == pytest.approx(min(cpu_limit, serial_limit), rel=0.06)


def test_half_cpu_speed_doubles_latency() -> None:
    latencies = [
        np.mean(
            sample_put_latencies(
                3, 64, make_costs(0.0, 1e-5, make_shared_machine(pace=pace, store=3e-4)), 2000
            )
        )
        for pace in (1.0, 0.5)
    ]
    assert latencies[1] / latencies[0] == pytest.approx(2.0, rel=0.05)


def test_single_client_has_no_contention() -> None:
    """The costs already include a put's CPU time. Shared CPUs add only queueing."""
    shared = make_shared_machine(processors=16, client=2e-4, serve=1e-4, store=1e-4, message=5e-5, relay=5e-5)
    assert sample_put_latencies(3, 1, make_costs(shared=shared), 50) == pytest.approx(1e-3 + 2 * 5e-3 + 2e-3)


def test_relay_batches_queued_messages() -> None:
    """At 1 ms per batch, a relay forwards more than 1000 messages per second."""
    latencies = sample_put_latencies(
        3, 64, make_costs(hop=0.0, fsync=1e-5, shared=make_shared_machine(relay=1e-3)), 2000
    )
    assert 64 / np.mean(latencies) > 4000


@pytest.mark.parametrize(("etcd", "expected"), [("3.5.1", 1.0e-3), ("3.5.5", 0.0)])
def test_old_single_member_did_not_wait_for_fsync(etcd: str, expected: float) -> None:
    """Before the fix for etcd#14370, the measured put latency contains no fsync time."""
    inputs = HostMeasurements(IDLE_HOST.fsync, IDLE_HOST.ask, IDLE_HOST.put, together=[1e-3] * 200)
    result = simulate_commit_latency(Experiment(measure="commit"), inputs, 20, etcd)
    assert result.latencies == pytest.approx([expected + 1e-3 + 2e-4] * 20)


def test_election_time_is_minimum_of_two_timeouts() -> None:
    """Each follower waits 10 to 19 ticks from the last heartbeat, on average half a tick before the kill."""
    election_times = [trial.leader_after for trial in EtcdModel(Experiment(), IDLE_HOST).simulate_trials(300)]
    times = np.array([t for t in election_times if t is not None])
    assert len(times) == 300
    assert times.min() > 0.79 and np.median(times) == pytest.approx(1.2, abs=0.06)
    assert times.mean() == pytest.approx(
        1.285 - 0.05 + 0.05 * 0.33, abs=0.06
    )  # 300 draws: standard error 0.014


def test_isolated_leader_steps_down_in_two_timeouts() -> None:
    times = [
        trial.stepped_down_after
        for trial in EtcdModel(Experiment(fault="partition"), IDLE_HOST).simulate_trials(100)
    ]
    assert all(t is not None and t < 2.05 for t in times)


def test_lost_put_waits_for_request_timeout() -> None:
    experiment = Experiment(measure="outage", client_timeout=10.0)
    outages = [v for trial in EtcdModel(experiment, IDLE_HOST).simulate_trials(200) for v in trial.outages]
    in_flight = [v for v in outages if v > 6.9]
    assert in_flight and max(in_flight) < 7.1  # etcd's limit (5 s + 2 election timeouts) applies first.


def test_follower_kill_keeps_the_leader() -> None:
    assert {
        trial.terms for trial in EtcdModel(Experiment(fault="kill-follower"), IDLE_HOST).simulate_trials(100)
    } == {0}


def make_vault_experiment(fault: str) -> Experiment:
    return Experiment(system="vault", heartbeat=5.0, election=5.0, poll=0.05, fault=fault)


def test_vault_has_no_failover_before_promotion() -> None:
    """Three real OpenBao processes also elected no leader while they were observed."""
    trials = list(VaultModel(make_vault_experiment("kill-before-promotion"), IDLE_HOST).simulate_trials(30))
    assert all(trial.serving_after is None for trial in trials)


def test_vault_failover_waits_for_both_standbys() -> None:
    election_times = [
        trial.leader_after
        for trial in VaultModel(make_vault_experiment("kill"), IDLE_HOST).simulate_trials(200)
    ]
    times = [t for t in election_times if t is not None]
    assert len(times) == 200 and min(times) > 5.0 and np.median(times) == pytest.approx(10.2, abs=1.0)
