"""Test timestamp streams with date rollovers, out-of-order lines and arbitrary content."""

from __future__ import annotations

import math
import random

import pytest
from clock_lines import Evidence, holds, said
from hypothesis import given, settings
from hypothesis import strategies as st

from meshlab.incident.clocks import Clocks
from meshlab.incident.clocks.constraints.table import WITNESSES
from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.parse.records import Piece
from meshlab.incident.parse.timestamps import Stamp
from meshlab.model import InputError


def test_lines_that_are_a_little_out_of_order_are_no_step():
    lines = [said(f"2026-03-11T09:00:{second:02}Z", "x", "p") for second in (1, 3, 2, 5, 4, 6)]
    logs = Evidence().file("a.log", "m", lines)
    assert {logs.clocks.see(Piece(line, (), "", 9, 1, 0, 0), "a.log", "m") for line in lines} == {"a.log"}


def test_a_file_of_older_lines_behind_newer_ones_was_put_together_so_and_no_clock_was_set():
    """``cat syslog syslog.1`` produces a backward jump without any other sign of a step."""
    lines = [said("2026-03-11T09:00:00.5Z", "x", "p"), said("2026-03-10T09:00:00.5Z", "y", "p")]
    logs = Evidence().file("a.log", "m", lines)
    assert holds(logs.when("a.log:1"), "2026-03-11T09:00:00.5", 2.2)
    assert holds(logs.when("a.log:2"), "2026-03-10T09:00:00.5", 2.2)
    assert logs.settled.contradictions == ()


def test_a_leap_day_is_the_day_before_march():
    lines = [said(f"{day} 12:00:00.5", "x", "p") for day in ("Feb 28", "Feb 29", "Mar 1")]
    logs = Evidence(year=2028).file("a.log", "m", lines)
    for number, day in enumerate(("2028-02-28", "2028-02-29", "2028-03-01"), 1):
        assert holds(logs.when(f"a.log:{number}"), f"{day}T12:00:00.5", 2.2)
    logs = Evidence(year=2026).file("a.log", "m", [lines[0], lines[2]])
    assert holds(logs.when("a.log:1"), "2026-02-28T12:00:00.5", 2.2)
    assert holds(logs.when("a.log:2"), "2026-03-01T12:00:00.5", 2.2)


def test_a_program_that_takes_local_time_for_utc_is_found_by_the_stamps_of_its_host():
    """``datetime.utcnow().timestamp()`` is off by the zone, and looks like any Unix time."""
    lines = [
        [said(f"2026-03-11T09:0{minute}:00.5Z", ""), said(f"2026-03-11T01:0{minute}:00.2Z", "x", "p")]
        for minute in range(3)
    ]
    logs = Evidence().file("a.log", "m", lines)
    assert holds(logs.when("a.log:1"), "2026-03-11T09:00:00.2", 2.2)
    assert logs.told("a.log")["offset_s"] == [28799.0, 28801.0]


def test_where_nothing_says_the_year_it_is_the_last_that_can_be():
    now = 1_781_000_000.0  # 9 June 2026
    logs = Evidence(now=now).file("a.log", "m", [said("Jun 5 12:00:00.5", "x", "p")])
    assert holds(logs.when("a.log:1"), "2026-06-05T12:00:00.5", 2.2)
    logs = Evidence(now=now).file("a.log", "m", [said("Jun 25 12:00:00.5", "x", "p")])
    assert holds(logs.when("a.log:1"), "2025-06-25T12:00:00.5", 2.2)
    assert "--year" in logs.told("a.log")["why"]


def test_a_zone_that_is_none_is_refused():
    with pytest.raises(InputError, match="zone 'Middle/Earth'"):
        Clocks(zone="Middle/Earth")


def test_memory_does_not_grow_with_the_log():
    clocks = Clocks(now=0.0)
    for number in range(60_000):
        line = LogRecord(f"line {number}", Stamp(1.77e9 + number / 10, 1e-6), program="p")
        clocks.see(Piece(line, (), "", number, 1, 0, 0), "a.log", "m")
    assert len(clocks._ledger.others._lines) <= 5_000  # the only state kept for unclassified lines


def anything(dice: random.Random) -> LogRecord:
    """Build a record with extreme timestamps and invalid fields."""
    year_2000 = 946_684_800.0
    lacks, max_seconds = dice.choice((("", 0), ("zone", 0), ("year", 366 * 86400 - 1), ("date", 86399)))
    seconds = (
        year_2000 + dice.uniform(0, max_seconds)
        if max_seconds
        else dice.choice((0.0, 1.77e9, 253402300799.0, 1e12, -1e12))
    )
    timestamp = Stamp(
        seconds + (0 if max_seconds else dice.uniform(-1e6, 1e6)), dice.choice((1.0, 1e-3, 1e-6)), lacks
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
        dice.choice(
            (
                "ab became candidate at term 3",
                "cd [logterm: 2, index: 1, vote: 0] cast MsgVote for ab [logterm: 2, index: 1] at term 3",
                "current time 9999-12-31T23:59:59Z is before 0001-01-01T00:00:00Z",
                "compact tree index, revision 4",
            )
        ),
        dice.choice((timestamp, timestamp, None)),
        program=dice.choice(("etcd", "x")),
        of=dice.choice(("", "m")),
        kind=dice.choice(("", *(kind for extractor in WITNESSES for kind in extractor.kinds))),
        fields={name: dice.choice(values) for name in dice.sample(names, 5)},
    )


@settings(max_examples=300)
@given(st.integers(0, 2**32))
def test_whatever_a_file_says_has_an_interval_or_no_time(seed):
    rng = random.Random(seed)
    clocks = Clocks(now=1.8e9)
    entries = []
    for number in range(rng.randint(1, 40)):
        layers = tuple(anything(rng) for _ in range(rng.choice((1, 1, 2, 3))))
        timestamp = next((layer.stamp for layer in reversed(layers) if layer.stamp), None)
        entry = Piece(layers[-1], layers[:-1], "", number, 1, 0, 0)
        name = clocks.see(entry, rng.choice("ab"), rng.choice(("", "m", "n")))
        if timestamp:
            entries.append((name, timestamp))
    corrections = clocks.settled()
    assert bool(corrections.told()) == bool(entries)
    for name, timestamp in entries:
        low, high = corrections.interval(name, timestamp.seconds, timestamp.resolution)
        assert low <= high
