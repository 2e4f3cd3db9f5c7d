"""Test timestamp streams with date rollovers, out-of-order lines and arbitrary content."""

from __future__ import annotations

import math
import random

import pytest
from clock_lines import AlignedLogs, contains_time, make_record
from hypothesis import given, settings
from hypothesis import strategies as st

from meshlab.incident.clocks import ClockAligner
from meshlab.incident.clocks.constraints.table import EXTRACTORS
from meshlab.incident.parse.located import LocatedRecord
from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.parse.timestamps import ParsedTimestamp
from meshlab.model import InputError


def test_slight_reordering_is_not_a_step():
    lines = [make_record(f"2026-03-11T09:00:{second:02}Z", "x", "p") for second in (1, 3, 2, 5, 4, 6)]
    logs = AlignedLogs().add_file("a.log", "m", lines)
    assert {
        logs.clocks.add_record(LocatedRecord(line, (), "", 9, 1, 0, 0), "a.log", "m") for line in lines
    } == {"a.log"}


def test_concatenated_logs_are_not_a_step():
    """``cat syslog syslog.1`` produces a backward jump without any other sign of a step."""
    lines = [make_record("2026-03-11T09:00:00.5Z", "x", "p"), make_record("2026-03-10T09:00:00.5Z", "y", "p")]
    logs = AlignedLogs().add_file("a.log", "m", lines)
    assert contains_time(logs.get_interval("a.log:1"), "2026-03-11T09:00:00.5", 2.2)
    assert contains_time(logs.get_interval("a.log:2"), "2026-03-10T09:00:00.5", 2.2)
    assert logs.corrections.contradictions == ()


def test_leap_day_is_handled():
    lines = [make_record(f"{day} 12:00:00.5", "x", "p") for day in ("Feb 28", "Feb 29", "Mar 1")]
    logs = AlignedLogs(year=2028).add_file("a.log", "m", lines)
    for number, day in enumerate(("2028-02-28", "2028-02-29", "2028-03-01"), 1):
        assert contains_time(logs.get_interval(f"a.log:{number}"), f"{day}T12:00:00.5", 2.2)
    logs = AlignedLogs(year=2026).add_file("a.log", "m", [lines[0], lines[2]])
    assert contains_time(logs.get_interval("a.log:1"), "2026-02-28T12:00:00.5", 2.2)
    assert contains_time(logs.get_interval("a.log:2"), "2026-03-01T12:00:00.5", 2.2)


def test_local_time_labeled_as_utc_is_corrected():
    """``datetime.utcnow().timestamp()`` is off by the zone, and looks like any Unix time."""
    lines = [
        [
            make_record(f"2026-03-11T09:0{minute}:00.5Z", ""),
            make_record(f"2026-03-11T01:0{minute}:00.2Z", "x", "p"),
        ]
        for minute in range(3)
    ]
    logs = AlignedLogs().add_file("a.log", "m", lines)
    assert contains_time(logs.get_interval("a.log:1"), "2026-03-11T09:00:00.2", 2.2)
    assert logs.get_summary("a.log")["offset_s"] == [28799.0, 28801.0]


def test_unknown_year_defaults_to_latest_possible():
    now = 1_781_000_000.0  # 9 June 2026
    logs = AlignedLogs(now=now).add_file("a.log", "m", [make_record("Jun 5 12:00:00.5", "x", "p")])
    assert contains_time(logs.get_interval("a.log:1"), "2026-06-05T12:00:00.5", 2.2)
    logs = AlignedLogs(now=now).add_file("a.log", "m", [make_record("Jun 25 12:00:00.5", "x", "p")])
    assert contains_time(logs.get_interval("a.log:1"), "2025-06-25T12:00:00.5", 2.2)
    assert "--year" in logs.get_summary("a.log")["why"]


def test_unknown_zone_is_rejected():
    with pytest.raises(InputError, match="zone 'Middle/Earth'"):
        ClockAligner(zone="Middle/Earth")


def test_memory_does_not_grow_with_the_log():
    clocks = ClockAligner(now=0.0)
    for number in range(60_000):
        line = LogRecord(f"line {number}", ParsedTimestamp(1.77e9 + number / 10, 1e-6), program="p")
        clocks.add_record(LocatedRecord(line, (), "", number, 1, 0, 0), "a.log", "m")
    assert (
        len(clocks._observations.unclassified_lines._lines) <= 5_000
    )  # the only state kept for unclassified lines


def make_random_record(rng: random.Random) -> LogRecord:
    """Build a record with extreme timestamps and invalid fields."""
    year_2000 = 946_684_800.0
    lacks, max_seconds = rng.choice((("", 0), ("zone", 0), ("year", 366 * 86400 - 1), ("date", 86399)))
    seconds = (
        year_2000 + rng.uniform(0, max_seconds)
        if max_seconds
        else rng.choice((0.0, 1.77e9, 253402300799.0, 1e12, -1e12))
    )
    timestamp = ParsedTimestamp(
        seconds + (0 if max_seconds else rng.uniform(-1e6, 1e6)), rng.choice((1.0, 1e-3, 1e-6)), lacks
    )
    names = (
        "term",
        "member",
        "leader",
        "off",
        "offset",
        "peer",
        "node_time",
        "server_time",
        "by_s",
        "answer",
        "value",
    )
    values = (
        3,
        -1,
        1e300,
        math.nan,
        "ab",
        "3s",
        "-1h",
        "",
        None,
        {"term": 3, "leader": "ab"},
        {"boot_id": 4},
    )
    return LogRecord(
        rng.choice(
            (
                "ab became candidate at term 3",
                "cd [logterm: 2, index: 1, vote: 0] cast MsgVote for ab [logterm: 2, index: 1] at term 3",
                "current time 9999-12-31T23:59:59Z is before 0001-01-01T00:00:00Z",
                "compact tree index, revision 4",
            )
        ),
        rng.choice((timestamp, timestamp, None)),
        program=rng.choice(("etcd", "x")),
        subject=rng.choice(("", "m")),
        kind=rng.choice(("", *(kind for extractor in EXTRACTORS for kind in extractor.kinds))),
        fields={name: rng.choice(values) for name in rng.sample(names, 5)},
    )


@settings(max_examples=300)
@given(st.integers(0, 2**32))
def test_arbitrary_records_produce_valid_intervals(seed):
    rng = random.Random(seed)
    clocks = ClockAligner(now=1.8e9)
    entries = []
    for number in range(rng.randint(1, 40)):
        layers = tuple(make_random_record(rng) for _ in range(rng.choice((1, 1, 2, 3))))
        timestamp = next((layer.timestamp for layer in reversed(layers) if layer.timestamp), None)
        entry = LocatedRecord(layers[-1], layers[:-1], "", number, 1, 0, 0)
        name = clocks.add_record(entry, rng.choice("ab"), rng.choice(("", "m", "n")))
        if timestamp:
            entries.append((name, timestamp))
    corrections = clocks.solve()
    assert bool(corrections.summarize()) == bool(entries)
    for name, timestamp in entries:
        low, high = corrections.correct(name, timestamp.seconds, timestamp.resolution)
        assert low <= high
