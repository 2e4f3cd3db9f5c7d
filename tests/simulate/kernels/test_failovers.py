"""Failover sampling: agreement with theory and the Python model, reproducibility and input validation."""

from __future__ import annotations

import math
import subprocess
import sys
from pathlib import Path

import numpy as np
import pytest

from meshlab.model.distribution import Distribution
from meshlab.model.errors import InputError
from meshlab.simulate.kernels.compiling import get_cache_dir
from meshlab.simulate.raft.timed.environment import RaftEnvironment
from meshlab.simulate.raft_groups import failovers
from meshlab.simulate.raft_groups.etcd import EtcdGroup
from meshlab.simulate.raft_groups.failovers import (
    GROUP_FAULT_KINDS,
    FailoverSamples,
    GroupFault,
    GroupSettings,
    sample_failovers,
)
from meshlab.simulate.tracks import Track
from support.clock import WAIT_TIMEOUT_S

DELAY = 0.0005
FSYNC = 0.002
CONSTANT_DELAYS = {"delay": Distribution.constant(DELAY), "fsync": Distribution.constant(FSYNC)}


def sample_python_failovers(members: int, kills: int, **settings: bool) -> np.ndarray:
    """Return election times from `EtcdGroup`, killing the leader at a random heartbeat phase."""
    samples = []
    for seed in range(kills):
        names = tuple(f"m{i}" for i in range(members))
        environment = RaftEnvironment(
            members=names,
            running={m: Track(True) for m in names},
            frozen={m: Track(False) for m in names},
            flows={(a, b): Track(True) for a in names for b in names if a != b},
            delay=lambda a, b, time: DELAY,
            fsync=lambda member: FSYNC,
        )
        environment.running["m0"].set(5.0, False, "killed")
        rng = np.random.default_rng(seed)
        group = EtcdGroup(environment, heartbeat=0.1, election=1.0, rng=rng, leader="m0", **settings)
        leaderships, _ = group.run(40.0)
        samples.append(
            min(leadership.elected for leadership in leaderships if leadership.elected > 5.0) - 5.0
        )
    return np.array(samples)


@pytest.mark.parametrize(("members", "prevote"), [(3, True), (5, True), (3, False)])
def test_kernel_matches_python_model(members: int, prevote: bool) -> None:
    """Two-sample Kolmogorov-Smirnov, 300 against 20,000; false alarm 1 in 10^5 each."""
    compiled_times = sample_failovers(
        GroupSettings(members, prevote=prevote, **CONSTANT_DELAYS), n=20_000, seed=7
    ).elected
    from scipy import stats  # slow import

    assert (
        stats.ks_2samp(compiled_times, sample_python_failovers(members, 300, prevote=prevote)).pvalue > 1e-5
    )


def test_election_time_follows_shortest_timeout() -> None:
    """Each follower waits U(9, 19) ticks, so the earlier of two waits 9 + 10/3 ticks on average.

    Subtract half a tick between the last heartbeat and the kill. Add the heartbeat's delay, a round trip and
    two writes. PreVote and leases are off, because they make a candidate wait for slower clocks. The tolerance
    is five standard errors (false alarm 1 in 10^6), plus 0.5 % for excluding the 1 % of split votes.
    """
    basic_raft = GroupSettings(3, prevote=False, check_quorum=False, **CONSTANT_DELAYS)
    samples = sample_failovers(basic_raft, n=20_000, seed=3)
    first_round = samples.elected[samples.split_votes == 0]
    expected = (9 + 10 / 3 - 0.5) * 0.1 + DELAY + 2 * DELAY + 2 * FSYNC
    error = first_round.std() / math.sqrt(len(first_round))
    assert first_round.mean() == pytest.approx(expected, abs=0.005 * expected + 5 * error)
    assert samples.elected.min() > 0.8


def are_identical(a: FailoverSamples, b: FailoverSamples) -> bool:
    return all(np.array_equal(getattr(a, name), getattr(b, name)) for name in vars(a))


def test_samples_are_independent_of_worker_count() -> None:
    group = GroupSettings(5)
    baseline = sample_failovers(group, n=2300, seed=11)
    assert are_identical(baseline, sample_failovers(group, n=2300, seed=11, workers=3))
    assert not are_identical(baseline, sample_failovers(group, n=2300, seed=12))
    assert np.array_equal(baseline.elected[:1000], sample_failovers(group, n=1000, seed=11).elected)


def test_machine_code_is_cached_on_disk() -> None:
    sample_failovers(GroupSettings(), n=1)
    assert any(Path(get_cache_dir()).rglob("*.nbc"))


@pytest.mark.timeout(WAIT_TIMEOUT_S)
def test_progress_is_reported_per_block_and_can_interrupt() -> None:
    updates: list[tuple[int, int]] = []
    sample_failovers(
        GroupSettings(), n=1200, workers=2, progress=lambda done, total: updates.append((done, total))
    )
    assert updates == [(500, 1200), (1000, 1200), (1200, 1200)]

    def interrupt(done: int, total: int) -> None:
        raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):  # a full run would take half an hour
        sample_failovers(GroupSettings(), n=10_000_000, workers=2, progress=interrupt)


@pytest.mark.parametrize("kind", GROUP_FAULT_KINDS)
def test_every_leader_fault_causes_failover(kind: str) -> None:
    samples = sample_failovers(GroupSettings(3), GroupFault(kind), n=300)  # type: ignore[arg-type]
    assert np.isfinite(samples.elected).all()
    assert (samples.serving > samples.elected).all()
    assert (samples.terms >= 1).all()
    assert samples.elected.max() < 15


def test_inbound_cut_deposes_leader_only_with_check_quorum() -> None:
    """The leader's heartbeats still arrive, so only CheckQuorum can depose it."""
    inbound_cut = GroupFault("nothing-arrives")
    assert np.isinf(
        sample_failovers(GroupSettings(3, check_quorum=False), inbound_cut, n=50, within=20).elected
    ).all()
    assert np.isfinite(sample_failovers(GroupSettings(3), inbound_cut, n=50).elected).all()


@pytest.mark.parametrize("kind", ["kill", "pause", "isolate", "nothing-leaves"])
def test_returning_follower_does_not_depose_leader(kind: str) -> None:
    samples = sample_failovers(GroupSettings(3), GroupFault(kind, "follower", lasts=10.0), n=200, within=30)  # type: ignore[arg-type]
    assert np.isinf(samples.elected).all()
    assert (samples.leader == -1).all()


def test_inbound_cut_follower_disrupts_without_prevote() -> None:
    """As at Cloudflare on 2020-11-02, a member that can send but gets no heartbeats forces elections."""
    inbound_cut = GroupFault("nothing-arrives", "follower")
    basic_raft = sample_failovers(
        GroupSettings(3, prevote=False, check_quorum=False), inbound_cut, n=50, within=30
    )
    assert np.isfinite(basic_raft.elected).all()
    assert np.isinf(sample_failovers(GroupSettings(3), inbound_cut, n=50, within=30).elected).all()


def test_no_leader_without_majority() -> None:
    samples = sample_failovers(GroupSettings(2), n=20, within=20)
    assert np.isinf(samples.elected).all()


def sample_commit_latencies(
    group: GroupSettings,
    clients: int,
    *,
    seconds: float,
    seed: int = 0,
    client_delay: Distribution = Distribution.constant(0.00005),
) -> np.ndarray:
    """Return the write latencies of closed-loop clients, which exercise the kernel's log replication."""
    max_delay, tables = failovers._build_delay_tables(group, client_delay)
    settings = failovers._build_kernel_settings(
        group, max_delay, horizon=seconds + 1.0, measure_from=math.inf, stop_early=False
    )
    state = failovers._allocate_group(tables, [], clients=clients, samples=100_000, capacity_factor=4)
    _, counts = failovers._run_kernel(lambda _: state, settings, failovers._generate_keys(seed, 0, 1))
    return state.samples[: counts[0, 7]]


def test_single_writer_waits_for_round_trip_and_fsync() -> None:
    """Latency is two client hops, two peer hops and the follower's write. The leader writes in parallel."""
    group = GroupSettings(3, **CONSTANT_DELAYS)
    samples = sample_commit_latencies(group, 1, seconds=20.0, client_delay=Distribution.constant(0.0001))
    assert np.median(samples) == pytest.approx(2 * 0.0001 + 2 * DELAY + FSYNC, rel=0.01)


def test_concurrent_writes_are_batched() -> None:
    """Sixteen clients get much higher throughput at two to three times the latency."""
    group = GroupSettings(3, **CONSTANT_DELAYS)
    alone, many = (sample_commit_latencies(group, clients, seconds=10.0) for clients in (1, 16))
    assert len(many) > 6 * len(alone)
    assert np.median(alone) < np.median(many) < 3 * np.median(alone)


def test_slow_link_matters_only_if_quorum_needs_it() -> None:
    far = Distribution.constant(0.05)
    slow_links = {(0, 2): far, (2, 0): far, (1, 2): far, (2, 1): far}
    samples = sample_commit_latencies(
        GroupSettings(3, delays=slow_links, **CONSTANT_DELAYS), 1, seconds=60.0, seed=5
    )
    assert np.median(samples) in (pytest.approx(0.0032, rel=0.1), pytest.approx(0.1022, rel=0.1))


def test_observations_can_replace_a_distribution() -> None:
    observations = np.random.default_rng(1).lognormal(math.log(0.004), 0.5, 5000)
    observed = sample_commit_latencies(GroupSettings(3, fsync=observations), 1, seconds=30.0)
    parametric = sample_commit_latencies(
        GroupSettings(3, fsync=Distribution.lognormal(0.004, 0.5)), 1, seconds=30.0
    )
    assert np.quantile(observed, [0.5, 0.9]) == pytest.approx(np.quantile(parametric, [0.5, 0.9]), rel=0.06)


@pytest.mark.parametrize(
    "invalid_call",
    [
        lambda: GroupSettings(0),
        lambda: GroupSettings(12),
        lambda: GroupSettings(heartbeat=0.0),
        lambda: GroupSettings(heartbeat=1.0, election=1.0),
        lambda: GroupSettings(delays={(0, 3): Distribution.constant(0.1)}),
        lambda: GroupFault("flood"),  # type: ignore[arg-type]
        lambda: GroupFault(target="everybody"),  # type: ignore[arg-type]
        lambda: GroupFault(lasts=0.0),
        lambda: sample_failovers(GroupSettings(), n=0),
        lambda: sample_failovers(GroupSettings(delay=np.array([-1.0])), n=1),
    ],
)
def test_invalid_settings_are_rejected(invalid_call: object) -> None:
    with pytest.raises(InputError, match=r"\w+ .+"):
        invalid_call()  # type: ignore[operator]


def test_cached_kernel_loads_without_compiler_imports() -> None:
    sample_failovers(GroupSettings(), n=1)
    code = (
        "import sys; from meshlab.simulate.raft_groups.failovers import GroupSettings, sample_failovers;"
        "sample_failovers(GroupSettings(), n=1); print('numba.np.linalg' in sys.modules)"
    )
    result = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert result.stdout == "False\n"
