"""Inject one fault into each of many real WireGuard peer pairs and measure their recovery.

All pairs run concurrently in one wireguard-go process. Both peers send a small packet every ``poll`` to imitate
constant cluster traffic, and use KubeSpan's 25 s persistent keepalive. Peer state is derived from the real
handshakes with the Talos rule in :mod:`meshlab.simulate.layers.peers`.
"""

import asyncio
import json
import random
from collections.abc import AsyncIterator, Iterable
from dataclasses import asdict, dataclass, field
from itertools import pairwise
from pathlib import Path

from meshlab.emulate.processes.processes import ChildProcess, ProcessTable
from meshlab.simulate.layers.peers import classify_peer
from meshlab.simulate.parameters import Parameters
from meshlab.validation.experiment import CannotValidate, Experiment
from meshlab.validation.mesh.wireguard_binary import ensure_wireguard_binary

PAIRS_PER_BATCH = 60
"""This many concurrent pairs use about a tenth of a CPU."""
WARMUP_S = 250.0
"""Pairs start spread over one rekey interval (120 s), and each rekeys at least once before the fault."""
RESTART_WARMUP_S = 10.0
"""A restart discards all session keys, so their age does not matter."""
RECOVERY_TIMEOUT_S = 15.0
HEAL_SPREAD_S = 10.0
"""The maximum random extension of a fault. It spans two handshake retries, so every phase is sampled."""
KEEPALIVE_S = 25


@dataclass(frozen=True)
class PairSchedule:
    """The timetable of one pair of peers, in seconds. The field names are the JSON keys that ``pairs.go`` reads.

    The first peer starts at `start` and the second at `join`. The fault lasts from `cut` to `heal`. Both peers
    stop at `end`.
    """

    start: float
    join: float
    cut: float
    heal: float
    end: float


@dataclass(frozen=True)
class MeshTrial:
    """The effect of one fault on one pair, in seconds. None means that the event did not occur.

    Attributes
    ----------
    key_age
        From the last handshake to the fault.
    back_after
        From the repair or restart until packets have arrived in both directions.
    black_hole
        From the fault until packets have arrived in both directions.
    carried_on
        From a one-way partition to the last packet in the open direction, at most until the repair.
    marked_down
        From the fault until Talos marks the peer down.
    noticed
        From the fault until missing replies make a peer start a handshake.
    renewals
        The intervals between handshakes before the fault.
    """

    key_age: float | None
    back_after: float | None
    black_hole: float | None
    carried_on: float | None = None
    marked_down: float | None = None
    noticed: float | None = None
    renewals: list[float] = field(default_factory=list)


@dataclass(frozen=True)
class PairEvent:
    """One event reported by ``wireguard/pairs.go``.

    `side` is the peer within the pair (0 or 1), and `t` is the time in seconds. For a ``resumed`` event,
    `since` is when packets had stopped arriving.
    """

    pair: int
    side: int
    kind: str
    """Such as "cut" (the fault), "heal" (its repair), "noticed" (missing replies) or "last" (the final packet)."""
    t: float
    since: float = -1.0


async def run_trials(
    experiment: Experiment, folder: Path, *, progress: bool = True
) -> AsyncIterator[MeshTrial]:
    """Yield one trial per pair, running the pairs in batches."""
    rng = random.Random(experiment.seed)
    remaining = experiment.repeats
    batch = 0
    while remaining > 0:
        schedules = schedule_pairs(experiment, min(remaining, PAIRS_PER_BATCH), rng)
        for trial in await _run_batch(experiment, schedules, folder / f"batch-{batch}", rng, progress):
            yield trial
        remaining = remaining - len(schedules)
        batch = batch + 1


def schedule_pairs(experiment: Experiment, pairs: int, rng: random.Random) -> list[PairSchedule]:
    """Return a randomized schedule for each pair."""
    warmup, spread = (RESTART_WARMUP_S, 1.0) if experiment.fault == "restart" else (WARMUP_S, 120.0)
    schedules = []
    for _ in range(pairs):
        start = rng.random() * spread
        fault_time = warmup + rng.random()
        heal_time = fault_time + experiment.cut + rng.random() * HEAL_SPREAD_S
        schedules.append(
            PairSchedule(
                start, start + 0.2 + rng.random(), fault_time, heal_time, heal_time + RECOVERY_TIMEOUT_S
            )
        )
    return schedules


async def _run_batch(
    experiment: Experiment, schedules: list[PairSchedule], folder: Path, rng: random.Random, progress: bool
) -> list[MeshTrial]:
    program = await asyncio.to_thread(ensure_wireguard_binary)
    folder.mkdir(parents=True)
    config = {
        "fault": experiment.fault,
        "interval_s": experiment.poll,
        "delay_s": experiment.link_delay,
        "jitter_s": experiment.jitter,
        "keepalive_s": KEEPALIVE_S,
        "pairs": [asdict(schedule) for schedule in schedules],
    }
    (folder / "orders.json").write_text(json.dumps(config))
    table = ProcessTable(folder)
    try:
        child = await table.spawn(
            "pairs", [str(program), str(folder / "orders.json")], log=folder / "events.jsonl"
        )
        await _wait_with_progress(
            child, max(schedule.end for schedule in schedules), f"{len(schedules)} pairs", progress
        )
    finally:
        await table.close(0.0)
    events = parse_events((folder / "events.jsonl").read_text())
    check_interval_s = Parameters.defaults().value("kubespan.reconcile-tick")
    return [
        summarize_trial(
            [event for event in events if event.pair == pair],
            experiment,
            rng.random() * check_interval_s,
            check_interval_s,
        )
        for pair in range(len(schedules))
    ]


async def _wait_with_progress(child: ChildProcess, seconds: float, label: str, progress: bool) -> None:
    from tqdm import tqdm

    with tqdm(total=round(seconds), desc=label, unit="s", disable=not progress) as bar:
        exit_task = asyncio.create_task(child.wait())
        while not (await asyncio.wait([exit_task], timeout=1.0))[0]:
            bar.update(min(1, bar.total - bar.n))


def parse_events(text: str) -> list[PairEvent]:
    """Parse the program's output into events sorted by time.

    Raises
    ------
    CannotValidate
        The output contains an error message.
    """
    events = []
    for line in text.splitlines():
        if not line.startswith("{"):
            raise CannotValidate(f"mesh: the WireGuard process exited: {line}")
        record = json.loads(line)
        events.append(
            PairEvent(record["pair"], record["side"], record["kind"], record["t"], record.get("from", -1.0))
        )
    return sorted(events, key=lambda event: event.t)


def summarize_trial(
    events: list[PairEvent], experiment: Experiment, first_check_time: float, check_interval_s: float
) -> MeshTrial:
    """Summarize one pair's events.

    Talos checks its peers every `check_interval_s` seconds, starting at `first_check_time`.
    """
    fault_time = next(event.t for event in events if event.kind == "cut")
    heal_time = next(event.t for event in events if event.kind == "heal")
    handshakes = [event.t for event in events if event.kind == "handshake"]
    earlier_handshakes = [t for t in handshakes if t < fault_time]
    recovery_times = [_find_recovery_time(events, side, heal_time) for side in (0, 1)]
    recovered_at = max(t for t in recovery_times if t is not None) if None not in recovery_times else None
    detection_delays = [
        event.t - fault_time
        for event in events
        if event.kind == "noticed" and fault_time < event.t < heal_time
    ]
    return MeshTrial(
        key_age=fault_time - earlier_handshakes[-1] if earlier_handshakes else None,
        back_after=None if recovered_at is None else recovered_at - heal_time,
        black_hole=None if recovered_at is None else recovered_at - fault_time,
        carried_on=_measure_one_way_survival(events, fault_time, heal_time)
        if experiment.fault == "partition-one-way"
        else None,
        marked_down=None
        if experiment.fault == "restart"
        else _find_marked_down_time(handshakes, fault_time, heal_time, first_check_time, check_interval_s),
        noticed=min(detection_delays, default=None),
        renewals=[b - a for a, b in pairwise(earlier_handshakes)],
    )


def _find_traffic_gap(events: Iterable[PairEvent], side: int, heal_time: float) -> PairEvent | None:
    """Return the gap in one side's traffic that spans the repair. Earlier gaps are caused by host load."""
    resume_events = (event for event in events if event.side == side and event.kind == "resumed")
    return next((event for event in resume_events if event.since < heal_time < event.t), None)


def _find_recovery_time(events: list[PairEvent], side: int, heal_time: float) -> float | None:
    """Return when one side received packets again, or the repair time if they never stopped."""
    gap = _find_traffic_gap(events, side, heal_time)
    if gap is not None:
        return gap.t
    last_packet_time = max(
        (event.t for event in events if event.side == side and event.kind == "last"), default=-1.0
    )
    return heal_time if last_packet_time > heal_time + 1.0 else None


def _measure_one_way_survival(events: list[PairEvent], fault_time: float, heal_time: float) -> float:
    """Return how long side 1 kept receiving from side 0 after the cut, at most until the repair."""
    gap = _find_traffic_gap(events, 1, heal_time)
    return heal_time - fault_time if gap is None else max(0.0, gap.since - fault_time)


def _find_marked_down_time(
    handshakes: list[float],
    fault_time: float,
    heal_time: float,
    first_check_time: float,
    check_interval_s: float,
) -> float | None:
    """Return the time from the cut until Talos would mark the peer down, assuming a long-unchanged endpoint."""
    check_time = first_check_time
    while check_time < heal_time:
        completed_handshakes = [t for t in handshakes if t <= check_time]
        if (
            check_time > fault_time
            and completed_handshakes
            and classify_peer(float("inf"), check_time - completed_handshakes[-1]) == "down"
        ):
            return check_time - fault_time
        check_time += check_interval_s
    return None
