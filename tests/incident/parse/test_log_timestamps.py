"""Timestamp and duration parsing. Missing parts are reported rather than guessed."""

from __future__ import annotations

from datetime import UTC, datetime

import pytest
from hypothesis import given
from hypothesis import strategies as st

from meshlab.incident.parse.blocks import LineBlock
from meshlab.incident.parse.parsers.containers import ContainerParser
from meshlab.incident.parse.parsers.shapes import ShapeCache
from meshlab.incident.parse.timestamps import (
    make_dateless_timestamp,
    make_yearless_timestamp,
    move_to_year,
    parse_iso_timestamp,
    parse_log_duration,
)


@pytest.mark.parametrize(
    ("text", "iso", "resolution", "lacks"),
    [
        ("2026-02-11 10:33:14.302038 W | wal", "2026-02-11T10:33:14.302038", 1e-6, "zone"),
        ("2026-03-04T10:26:22.623307+0800", "2026-03-04T02:26:22.623307", 1e-6, ""),
        ("2026-03-11 09:01:12.129581444 +0000 UTC", "2026-03-11T09:01:12.129581", 1e-9, ""),
        ("2026-03-11T09:01:12Z", "2026-03-11T09:01:12", 1.0, ""),
        ("2026-03-11T09:01:12,5-05:30", "2026-03-11T14:31:12.5", 0.1, ""),
        ("2016-12-31T23:59:60Z", "2017-01-01T00:00:00", 1.0, ""),
    ],
)
def test_iso_timestamp_formats(text, iso, resolution, lacks):
    stamp = parse_iso_timestamp(text)
    assert stamp is not None
    assert stamp.seconds == pytest.approx(datetime.fromisoformat(iso + "+00:00").timestamp(), abs=1e-6)
    assert (stamp.resolution, stamp.lacks) == (pytest.approx(resolution), lacks)


@pytest.mark.parametrize(
    "text", ["2026-02-30T10:00:00Z", "2026-02-03T24:00:00Z", "10:00:00", "", "2026-13-01 10:00:00"]
)
def test_invalid_timestamp_returns_none(text):
    assert parse_iso_timestamp(text) is None


@given(st.datetimes(datetime(1971, 1, 1), datetime(2200, 1, 1)), st.integers(0, 9))
def test_columnar_conversion_matches_parser(moment, places):
    text = moment.strftime("%Y-%m-%dT%H:%M:%S")
    text += (f".{moment.microsecond:06d}000"[: places + 1] if places else "") + "Z"
    line = f"time={text} level=info msg=ready".encode()
    matches = ShapeCache([ContainerParser().detect_shape]).match_block(LineBlock(line, 1, 0, False))
    assert (matches.seconds[0], matches.shapes[0].resolution, matches.shapes[0].lacks) == parse_iso_timestamp(
        text
    )


def test_yearless_leap_day_moves_to_year():
    stamp = make_yearless_timestamp("Feb", "29", "12", "00", "00")
    assert stamp is not None
    assert stamp.lacks == "year"
    assert (
        datetime.fromtimestamp(move_to_year(stamp.seconds, 2028), UTC).isoformat()
        == "2028-02-29T12:00:00+00:00"
    )
    assert (
        datetime.fromtimestamp(move_to_year(stamp.seconds, 2027), UTC).isoformat()
        == "2027-03-01T12:00:00+00:00"
    )


def test_a_time_of_day_has_no_date():
    stamp = make_dateless_timestamp("13", "07", "41", "330")
    assert stamp is not None
    assert (stamp.seconds % 86400, stamp.lacks, stamp.resolution) == (pytest.approx(47261.33), "date", 1e-3)


@pytest.mark.parametrize(
    ("text", "seconds"),
    [
        ("2.903117442s", 2.903117442),
        ("163.209µs", 163.209e-6),
        ("1m8.5s", 68.5),
        ("4d4h41m", 362460),
        ("1mo1w", 3196800),
    ],
)
def test_go_duration_formats(text, seconds):
    assert parse_log_duration(text) == pytest.approx(seconds)


@pytest.mark.parametrize("text", ["", "soon", "5", "5s and more"])
def test_invalid_duration_returns_none(text):
    assert parse_log_duration(text) is None
