"""The compiled Raft kernel must match its Python reference bit for bit."""

from __future__ import annotations

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from raft_reference import ReferenceRaft

from meshlab.simulate.kernels import raft
from meshlab.simulate.kernels import raft_state as x

EVENT_NAMES = ("leader", "stepped down", "stood", "asked", "split", "committed")
FAULT_NAMES = ("kill", "restart", "pause", "resume", "cut", "heal")
TICK = 0.1
TICKS = 5

Fault = tuple[float, str, int, int]


def make_table(low: float, middle: float, high: float) -> np.ndarray:
    """Return the quantile table of a distribution between `low` and `middle`, with a tail up to `high`."""
    u = np.arange(x.CELLS + 1) / x.CELLS
    body = low + (middle - low) * u + (high - middle) * u**9
    tail = np.linspace(body[-2], high, x.CELLS + 1)
    return np.array([body, tail])


def make_tables(spread: float) -> np.ndarray:
    """Return tables for links, slow links, disks and clients. A `spread` of 0 makes all delays constant."""
    return np.array(
        [
            make_table(0.001, 0.001 + 0.004 * spread, 0.001 + 0.03 * spread),
            make_table(0.02, 0.02 + 0.04 * spread, 0.02 + 0.1 * spread),
            make_table(0.001, 0.001 + 0.002 * spread, 0.001 + 0.02 * spread),
            make_table(0.0005, 0.0005, 0.0005),
        ]
    )


def make_settings(**overrides: object) -> x.KernelSettings:
    defaults = x.KernelSettings(
        tick=TICK, election_ticks=TICKS, prevote=True, check_quorum=True, fast_forward=3,
        horizon=40.0, measure_from=2.0,
        stop_early=False, skip=False, max_delay=0.12, initial_leader=-1, client_timeout=3.0, backoff=0.05,
        warm_up=0.0, apply=0.0001,
    )  # fmt: skip
    return defaults._replace(**overrides)  # type: ignore[arg-type]


def run_kernel(
    key: int,
    members: int,
    config: x.KernelSettings,
    faults: list[Fault],
    slow: list[tuple[int, int]],
    spread: float,
    clients: int,
) -> tuple[x.GroupArrays, np.ndarray, np.ndarray]:
    delay_of = np.zeros((members, members), np.int64)
    for i, j in slow:
        delay_of[i % members, j % members] = 1
    arrays = x.allocate_group(
        delay_of,
        np.full(members, 2),
        make_tables(spread),
        np.array([f[0] for f in faults]),
        np.array([(FAULT_NAMES.index(f[1]), f[2], f[3]) for f in faults], np.int64).reshape(-1, 3),
        clients=clients,
        samples=100_000,
        history_rows=5000,
        capacity_factor=4,
    )
    times = np.zeros((1, 2))
    counts = np.zeros((1, 8), np.int64)
    assert raft.run_replicates(arrays, config, np.array([key], np.uint64), times, counts) == 0
    return arrays, times[0], counts[0]


targets = st.integers(-4, 4)
faults = st.lists(
    st.tuples(st.floats(0.5, 15.0), st.sampled_from(FAULT_NAMES), targets, targets).map(
        lambda f: (f[0], f[1], f[2], f[3] if f[2] != f[3] else f[3] - 1)
    ),
    max_size=8,
).map(sorted)


@settings(max_examples=80, deadline=None, derandomize=True)
@given(
    key=st.integers(0, 2**64 - 1),
    members=st.integers(1, 5),
    faults=faults,
    slow=st.lists(st.tuples(st.integers(0, 4), st.integers(0, 4)), max_size=5),
    spread=st.sampled_from([0.0, 1.0]),
    prevote=st.booleans(),
    check_quorum=st.booleans(),
    skip=st.booleans(),
    early=st.booleans(),
    clients=st.sampled_from([0, 0, 1, 4]),
)
def test_kernel_matches_reference(
    key: int, members: int, faults: list[Fault], slow: list[tuple[int, int]], spread: float,
    prevote: bool, check_quorum: bool, skip: bool, early: bool, clients: int,
) -> None:  # fmt: skip
    faults = [
        (at, kind, a % members if a >= 0 else a, b % members if b >= 0 else b) for at, kind, a, b in faults
    ]
    config = make_settings(
        prevote=prevote, check_quorum=check_quorum, skip=skip and not clients, stop_early=early,
        horizon=6.0 if clients else 40.0,
    )  # fmt: skip
    arrays, times, counts = run_kernel(key, members, config, faults, slow, spread, clients)
    reference = ReferenceRaft(
        key, members=members, settings=config, tables=arrays.tables, delay_of=arrays.delay_of, fsync_of=arrays.fsync_of,
        faults=faults, clients=clients,
    ).run()  # fmt: skip
    history = [
        (t, int(i), int(term), EVENT_NAMES[int(kind)])
        for t, i, term, kind in arrays.history[: arrays.counters[x.HISTORY_ROWS]]
    ]
    assert history == reference.told
    assert tuple(times) == (reference.elected, reference.serving)
    assert (counts[2], counts[3]) == (reference.splits, reference.campaigns)
    assert tuple(counts[:2]) == (reference.new or (-1, 0))
    assert counts[4] == reference.messages
    assert list(arrays.samples[: counts[7]]) == reference.samples


@pytest.mark.parametrize("members", [3, 5])
def test_skipping_idle_periods_changes_nothing(members: int) -> None:
    faults: list[Fault] = [(900.0, "kill", -1, 0), (1400.0, "restart", -1, 0), (2000.0, "pause", -2, 0)]
    for key in range(20):
        results = []
        for skip in (False, True):
            config = make_settings(horizon=2500.0, measure_from=900.0, skip=skip, max_delay=0.06)
            arrays, times, counts = run_kernel(key, members, config, faults, [], 1.0, 0)
            results.append(
                (
                    arrays.history[: arrays.counters[x.HISTORY_ROWS]].tolist(),
                    times.tolist(),
                    counts[:5].tolist(),
                )
            )
        assert counts[6] > 15_000
        assert results[0] == results[1]


def test_idle_year_counts_skipped_messages() -> None:
    _, _, counts = run_kernel(
        1, 5, make_settings(horizon=31_557_600.0, skip=True, max_delay=0.06), [], [], 1.0, 0
    )
    assert counts[4] == pytest.approx(8 * 315_576_000, rel=1e-7)
    assert counts[5] < 1000


def test_array_overflow_is_reported() -> None:
    arrays = x.allocate_group(
        np.zeros((3, 3), np.int64), np.full(3, 2), make_tables(1.0), np.zeros(0), np.zeros((0, 3), np.int64)
    )
    small = arrays._replace(outbox=np.zeros((3, 2, x.SLOT_COLUMNS), np.int64))
    times = np.zeros((2, 2))
    counts = np.zeros((2, 8), np.int64)
    keys = np.arange(2, dtype=np.uint64)
    kill = small._replace(fault_at=np.array([1.0]), fault=np.array([[x.KILL, -1, 0]]))
    assert raft.run_replicates(kill, make_settings(), keys, times, counts) in (0, 1, 2)
    tiny = arrays._replace(free_slots=arrays.free_slots[:4], slots=arrays.slots[:4])
    assert raft.run_replicates(tiny, make_settings(), keys, times, counts) == 1
