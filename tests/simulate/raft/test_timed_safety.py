"""Property tests of safety and termination for timed Raft groups under random faults."""

from __future__ import annotations

import math
import random

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from fakes.timer_group import TimerGroup
from meshlab.simulate.raft.settings import RaftSettings
from meshlab.simulate.raft.timed.environment import RaftEnvironment
from meshlab.simulate.raft.timed.timed_group import TimedGroup
from meshlab.simulate.tracks import Track

FAULTS_END_S = 120.0
HORIZON = 400.0


def make_faulty_environment(members: int, seed: int) -> RaftEnvironment:
    """Return an environment with random crashes, pauses, partitions and demotions that all end."""
    rng = random.Random(seed)
    names = tuple(f"m{i}" for i in range(members))
    environment = RaftEnvironment(
        members=names,
        running={m: Track(True) for m in names},
        frozen={m: Track(False) for m in names},
        flows={(a, b): Track(True) for a in names for b in names if a != b},
        delay=lambda a, b, time: 1e-4 + rng.random() * 0.02,
        fsync=lambda member: 1e-3 + rng.random() * 0.01,
        voting={m: Track(True) for m in names},
        leaving={names[0]: {50.0}},
    )
    tracks: list[tuple[Track[bool], bool]] = [(track, False) for track in environment.running.values()]
    tracks += [(track, True) for track in environment.frozen.values()]
    tracks += [(track, False) for track in environment.flows.values()]
    tracks += [(environment.voting[names[-1]], False)]
    for track, faulty_value in tracks:
        times = sorted(rng.uniform(1, FAULTS_END_S) for _ in range(2 * rng.randrange(3)))
        for position, time in enumerate(times):
            track.set(time, faulty_value if position % 2 == 0 else not faulty_value, "trouble")
    return RaftEnvironment(
        **{name: getattr(environment, name) for name in RaftEnvironment.__dataclass_fields__}
    )


@settings(max_examples=40, deadline=None)
@given(st.integers(1, 5), st.integers(0, 2**32), st.booleans())
@pytest.mark.parametrize("timer_model", ["ticks", "timers"])
def test_group_stays_safe_and_recovers(timer_model: str, members: int, seed: int, prevote: bool) -> None:
    environment = make_faulty_environment(members, seed)
    rng = np.random.default_rng(seed)
    group: TimedGroup
    if timer_model == "ticks":
        rules = RaftSettings(prevote=prevote, check_quorum=True, max_inflight=512, step_down_on_removal=True)
        group = TimedGroup(environment, rules, 0.1, rng, fast_forward=8)
    else:
        group = TimerGroup(environment, heartbeat=5.0, election=5.0, lease=2.5, rng=rng, prevote=prevote)
    leaderships, _ = group.run(HORIZON)
    leaders: dict[int, str] = {}
    for leadership in leaderships:
        assert leaders.setdefault(leadership.term, leadership.leader) == leadership.leader
        assert leadership.elected <= leadership.serving <= leadership.end
    hosts = list(group.hosts.values())
    for host in hosts:
        for other in hosts:
            low = max(host.storage.first_index, other.storage.first_index)
            for index in range(low, min(host.applied, other.applied) + 1):
                assert host.storage.term(index) == other.storage.term(index)
    last = [leadership for leadership in leaderships if math.isinf(leadership.end)]
    assert len(last) == 1 and last[0].serving < HORIZON
    assert group.queue._count < 60_000
