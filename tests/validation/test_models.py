"""Compare the validation models with closed-form results."""

from __future__ import annotations

import numpy as np
import pytest

from meshlab.model.spec import reference
from meshlab.simulate.latency import latency
from meshlab.simulate.paths.commit import Replication
from meshlab.validation.etcd.commit import simulate_commit_latency
from meshlab.validation.etcd.host_measurements import HostMeasurements
from meshlab.validation.etcd.model import EtcdModel
from meshlab.validation.experiment import Experiment
from meshlab.validation.vault.model import VaultModel

IDLE_HOST = HostMeasurements(fsync=[1e-3] * 200, ask=[2e-4] * 200, put=[1e-3] * 200)


def sample_puts(*, fsync_s: float = 2e-3, etcd: str = "3.6.0", **settings: float) -> np.ndarray:
    """Return the modelled latencies on a host whose single member needs one fsync and 1 ms for a put."""
    host = HostMeasurements([fsync_s] * 200, [0.0] * 200, [fsync_s + 1e-3] * 200, together=[fsync_s] * 200)
    experiment = Experiment(measure="commit", **settings)
    return np.array(simulate_commit_latency(experiment, host, 2000, etcd).latencies)


@pytest.mark.parametrize("members", [3, 5])
def test_put_waits_for_round_trip_and_follower_fsync(members: int) -> None:
    assert sample_puts(members=members, link_delay=5e-3).mean() == pytest.approx(
        1e-3 + 2 * 5e-3 + 2e-3, rel=0.005
    )


def test_single_member_waits_only_for_fsync() -> None:
    assert sample_puts(members=1, link_delay=5e-3).mean() == pytest.approx(1e-3 + 2e-3, rel=0.005)


def test_concurrent_puts_share_an_fsync() -> None:
    """A put waits for half of the previous batch on average, and then for its own."""
    assert sample_puts(members=1, clients=64, fsync_s=10e-3).mean() == pytest.approx(1e-3 + 15e-3, rel=0.03)


def test_old_single_member_did_not_wait_for_fsync() -> None:
    """Before the fix for etcd#14370, the measured put latency contains no fsync time."""
    assert sample_puts(etcd="3.5.1").mean() - sample_puts(etcd="3.5.5").mean() == pytest.approx(2e-3)


def test_validation_follows_the_commit_model_of_latency(monkeypatch: pytest.MonkeyPatch) -> None:
    def estimate() -> np.ndarray:
        return np.array([np.median(sample_puts()), latency(reference(), "etcd-put", samples=500).p50.value])

    before = estimate()
    commit_at_rest = Replication.commit_at_rest
    monkeypatch.setattr(
        Replication, "commit_at_rest", lambda self: commit_at_rest(self) + 0.1 * (self.quorum - 1)
    )
    assert estimate() - before == pytest.approx([0.1, 0.1])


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
