"""Generate Raft election logs from machines with known clock errors.

To measure how often the corrected intervals contain the true time (takes minutes)::

    python tests/incident/clocks/synthetic_clusters.py 20000
"""

from __future__ import annotations

import math
import random
import sys
from collections.abc import Iterable
from dataclasses import dataclass, field
from datetime import UTC, datetime
from statistics import median
from typing import NamedTuple

from meshlab.incident.clocks import ClockAligner
from meshlab.incident.parse.located import LocatedRecord
from meshlab.incident.parse.parsers.etcd import EtcdParser
from meshlab.incident.parse.timestamps import LEAP_YEAR, ParsedTimestamp

HOUR = 3600.0
_ETCD = EtcdParser()


@dataclass
class SkewedMachine:
    """A machine whose clock is ahead by `skew_s` until `step_at`, and by `skew_after_s` afterwards.

    `lacks` names the field that its timestamps omit. `zone` is their UTC offset in seconds.
    """

    name: str
    member: str
    skew_s: float = 0.0
    step_at: float = math.inf
    skew_after_s: float = 0.0
    lacks: str = ""
    zone: float = 0.0
    lines: list[tuple[float, str]] = field(default_factory=list)

    @property
    def is_synchronized(self) -> bool:
        return abs(self.skew_s) < 1 and self.step_at == math.inf

    def make_timestamp(self, true_time: float) -> ParsedTimestamp:
        reading = true_time + self.zone + (self.skew_s if true_time < self.step_at else self.skew_after_s)
        if self.lacks == "year":
            day = datetime.fromtimestamp(reading, UTC)
            reading = datetime(LEAP_YEAR, day.month, day.day, tzinfo=UTC).timestamp() + reading % 86400
        return ParsedTimestamp(math.floor(reading * 1e6) / 1e6, 1e-6, self.lacks)


class AlignmentScore(NamedTuple):
    """The line count, the number of intervals that contain the true time, and the interval widths."""

    lines: int
    correct: int
    widths: list[float]


def score_alignment(machines: Iterable[SkewedMachine]) -> AlignmentScore:
    """Align the machines' logs and compare the result with the true times."""
    clocks = ClockAligner()
    entries = []
    for machine in machines:
        for number, (true_time, text) in enumerate(sorted(machine.lines), 1):
            record = _ETCD.parse_line(f"2026-01-01 00:00:00.000000 I | raft: {text}")
            assert record is not None
            timestamp = machine.make_timestamp(true_time)
            entry = LocatedRecord(record._replace(timestamp=timestamp), (), "etcd", number, 1, 0, 0)
            entries.append(
                (true_time, clocks.add_record(entry, f"{machine.name}.log", machine.name), timestamp)
            )
    corrections = clocks.solve()
    intervals = [
        corrections.correct(name, timestamp.seconds, timestamp.resolution) for _, name, timestamp in entries
    ]
    hits = [
        low - 1e-6 <= true_time <= high + 1e-6
        for (true_time, _, _), (low, high) in zip(entries, intervals, strict=True)
    ]
    return AlignmentScore(len(entries), sum(hits), [high - low for low, high in intervals])


def generate_cluster(seed: int) -> list[SkewedMachine]:
    """Generate hours of logs for a cluster with a minority of skewed clocks and sometimes a step."""
    rng = random.Random(seed)
    count = rng.choice((3, 3, 5))
    new_year = datetime(2025, 12, 31, 20, tzinfo=UTC).timestamp()
    start = new_year + rng.choice((0, rng.uniform(0, 300 * 86400)))
    duration_s = rng.uniform(1, 12) * HOUR
    machines = [
        SkewedMachine(f"master-{n}", f"{rng.getrandbits(64) | 1 << 60:x}", rng.gauss(0, 0.03))
        for n in range(1, count + 1)
    ]
    skewed = rng.sample(machines, rng.randint(0, (count - 1) // 2))
    for machine in skewed:
        machine.skew_s = _draw_skew(rng)
    if rng.random() < 0.3:
        stepped = rng.choice(skewed or machines)
        stepped.step_at = start + rng.uniform(0.2, 0.8) * duration_s
        stepped.skew_after_s = rng.gauss(0, 0.03) if skewed else _draw_skew(rng)
    for machine in machines:
        machine.lacks = rng.choice(("", "", "zone", "year"))
        machine.zone = HOUR * rng.choice((0, 0, 0, 2, 8, -5, 5.5)) if machine.lacks else 0.0
    reference = next(machine for machine in machines if machine.is_synchronized)
    reference.lacks = ""
    reference.zone = 0.0
    term = rng.randint(2, 400)
    votes = rng.random() < 0.8
    for at in sorted(start + rng.uniform(0, duration_s) for _ in range(rng.randint(2, 10))):
        term += rng.choice((1, 1, 2))
        log_election(rng, machines, at, term, votes=votes)
    return machines


def _draw_skew(rng: random.Random) -> float:
    """Draw a clock error between 5 seconds and 12 hours, with a random sign."""
    return rng.choice((-1, 1)) * min(10 ** rng.uniform(0.7, 4.7), 12 * HOUR)


def log_election(
    rng: random.Random, machines: list[SkewedMachine], at: float, term: int, *, votes: bool = True
) -> None:
    """Append the lines of an etcd election. Offline members log the result when they return."""

    def draw_delay(mean: float = 0.02) -> float:
        return rng.expovariate(1 / mean) + 0.0005

    winner, *others = rng.sample(machines, len(machines))
    offline = [other for other in others if rng.random() < 0.08][: (len(machines) - 1) // 2]
    winner.lines.append((at, f"{winner.member} is starting a new election at term {term - 1}"))
    winner.lines.append((at + 1e-4, f"{winner.member} became candidate at term {term}"))
    answers = []
    for other in (other for other in others if other not in offline):
        requested_at = at + 1e-4 + draw_delay()
        voted_at = requested_at + draw_delay(0.005)
        if votes:
            log = f"[logterm: {term - 1}, index: 812"
            text = f"{other.member} {log}, vote: 0] cast MsgVote for {winner.member} {log}] at term {term}"
            other.lines += [
                (requested_at, f"{other.member} became follower at term {term}"),
                (voted_at, text),
            ]
        answers.append((voted_at + draw_delay(), other.member))
    won_at = sorted(answers)[len(machines) // 2 - 1][0]
    for answer, member in answers:
        if votes and answer <= won_at:
            winner.lines.append(
                (answer, f"{winner.member} received MsgVoteResp from {member} at term {term}")
            )
    winner.lines.append((won_at + 2e-5, f"{winner.member} became leader at term {term}"))
    for other in others:
        notified_at = won_at + draw_delay(0.05)
        if other in offline:
            notified_at += rng.uniform(1, 3000)
        elif rng.random() < 0.01:  # its disk is slow
            notified_at += rng.uniform(1, 20)
        other.lines.append(
            (notified_at, f"raft.node: {other.member} elected leader {winner.member} at term {term}")
        )


if __name__ == "__main__":
    scores = [score_alignment(generate_cluster(seed)) for seed in range(int(sys.argv[1]))]
    lines = sum(score.lines for score in scores)
    correct_lines = sum(score.correct for score in scores)
    perfect_incidents = sum(score.lines == score.correct for score in scores)
    print(
        f"{correct_lines / lines:.3%} of {lines} lines, {perfect_incidents / len(scores):.2%} of incidents wholly"
    )
    print(f"median width {median(width for score in scores for width in score.widths):.2f} s")
