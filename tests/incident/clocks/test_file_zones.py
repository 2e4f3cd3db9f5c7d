"""Each file has its own clock: zones, clock changes, and sources that disagree."""

import json
from datetime import UTC, datetime
from zoneinfo import ZoneInfo

import pytest

import meshlab
from meshlab.commands.incidents.printing import format_diagnosis
from meshlab.incident.clocks.file_zones import FileZones, is_container_log
from meshlab.incident.clocks.local_times import convert_series
from meshlab.incident.clocks.zones import parse_zone
from meshlab.incident.pipeline import has_outdated_zones
from meshlab.incident.serialization import to_json
from support.chain_evidence import load_files

BERLIN = ZoneInfo("Europe/Berlin")
WINTER, SPRING, AUTUMN = (
    datetime(2026, *day, tzinfo=UTC).timestamp() for day in ((12, 14), (3, 29), (10, 25))
)
"""Midnight in UTC. Berlin's clocks change an hour later."""
STALL_START_S, STALL_S = 2400, 2400
LOG = "ethereum-0-0-geth.log"


def get_height(second):
    is_stalled = STALL_START_S < second < STALL_START_S + STALL_S
    return 24_410_001 + (STALL_START_S if is_stalled else second) // 12


def format_local(time):
    return f"{datetime.fromtimestamp(time, BERLIN):%Y-%m-%d %H:%M:%S}"


def format_serial(time):
    local = datetime.fromisoformat(format_local(time))
    return f"{(local - datetime(1899, 12, 30)).total_seconds() / 86_400:.8f}"


def write_heights(day, format_time=format_local, header="Time"):
    rows = (f"{format_time(day + second)},{get_height(second)}\n" for second in range(0, 9000, 60))
    return f'{header},"chain_head_block{{pod=""ethereum-0-0""}}"\n{"".join(rows)}'


def write_log(day, zone=UTC, seconds=range(0, 1800, 12)):
    return "".join(
        f"INFO [{datetime.fromtimestamp(day + second, zone):%m-%d|%H:%M:%S}.100] Imported new potential chain segment"
        f" number={24_410_001 + second // 12} blocks=1\n"
        for second in seconds
    )


def write_statement(files):
    return f"period: [2026-12-14 00:00, 2026-12-14 02:30]\nfiles: {files}\n"


def get_stall(incident):
    (replica,) = to_json(incident._summary)["replicas"]
    (stall,) = (one for one in replica["intervals"] if one["state"] == "stalled")
    return stall["start"], stall["end"] - stall["start"]


def list_log_times(incident):
    return [time.timestamp() for time in incident.logs(contains="Imported").sort_values("line")["time"]]


@pytest.mark.parametrize("format_time", [format_local, format_serial])
@pytest.mark.parametrize("day", [SPRING, AUTUMN])
def test_a_clock_change_does_not_alter_an_outage(day, format_time, tmp_path):
    incident = load_files(
        tmp_path, {"heights.csv": write_heights(day, format_time)}, timezone="Europe/Berlin"
    )
    assert get_stall(incident) == pytest.approx((day + STALL_START_S, STALL_S), abs=61)
    assert ["02:00" in text for text in to_json(incident._summary)["clock_warnings"]] == [True] * (
        day == AUTUMN
    )


def test_a_clock_change_does_not_alter_failed_requests(tmp_path):
    rows = (f"{format_local(AUTUMN + n)},{int(not 2400 <= n < 4800)}\n" for n in range(0, 9000, 60))
    table = f'Time,"probe_success{{service=""ethereum""}}"\n{"".join(rows)}'
    incident = load_files(tmp_path, {"probes.csv": table}, cluster="hardened", timezone="Europe/Berlin")
    incident = incident.with_period("2026-10-25 00:00", "2026-10-25 02:29")
    assert incident.outages().to_frame().loc["ethereum", "observed_s"] == pytest.approx(2400, abs=61)


@pytest.mark.parametrize(
    "minutes",
    [range(-30, 150, 10), range(150, -30, -10), range(-120, 240, 60), range(70, 150, 10), range(-30, 50, 10)],
)
def test_the_order_of_rows_resolves_the_repeated_hour(minutes):
    times = [AUTUMN + 60 * minute for minute in minutes]
    local = [datetime.fromisoformat(f"{format_local(time)}Z").timestamp() for time in times]
    assert convert_series(local, parse_zone("Europe/Berlin")) == times


@pytest.mark.parametrize(
    "seconds", [range(-600, 7800, 12), [-60, 600, 612, 7300, 7312], range(4800, 7800, 120)]
)
def test_a_log_in_local_time_follows_the_end_of_summer_time(seconds, tmp_path):
    incident = load_files(
        tmp_path, {"geth.log": write_log(AUTUMN, BERLIN, seconds)}, timezone="Europe/Berlin"
    )
    assert list_log_times(incident) == pytest.approx([AUTUMN + second for second in seconds], abs=2)
    assert len(to_json(incident._summary)["clock_warnings"]) == 1


@pytest.mark.parametrize("names", [[LOG], [LOG, "heights.csv"], ["geth.log", "heights.csv"]])
def test_the_default_zone_does_not_move_a_log_in_utc(names, tmp_path):
    files = {name: write_log(WINTER) if name.endswith(".log") else write_heights(WINTER) for name in names}
    incident = load_files(tmp_path, files, timezone="Europe/Berlin")
    assert list_log_times(incident)[0] == pytest.approx(WINTER, abs=2)
    assert not to_json(incident._summary)["clock_warnings"]


def test_a_zone_in_the_header_precedes_the_default(tmp_path):
    table = write_heights(WINTER, header="Time (CET)")
    incident = load_files(tmp_path, {"heights.csv": table}, timezone="Asia/Tokyo")
    assert get_stall(incident)[0] == pytest.approx(WINTER + STALL_START_S, abs=61)


def test_the_statement_gives_each_file_its_zone(tmp_path):
    zones = (
        "{heights.csv: {timezone: Europe/Berlin}, '*.log': {timezone: Asia/Tokyo}, lost.csv: {timezone: UTC}}"
    )
    files = {"heights.csv": write_heights(WINTER), LOG: write_log(WINTER, ZoneInfo("Asia/Tokyo"))}
    incident = load_files(
        tmp_path, files | {"statement.yaml": write_statement(zones)}, cluster="hardened", timezone="-05:00"
    )
    assert get_stall(incident)[0] == pytest.approx(WINTER + STALL_START_S, abs=61)
    assert list_log_times(incident)[0] == pytest.approx(WINTER, abs=2)
    (warning,) = to_json(incident._summary)["clock_warnings"]
    assert "lost.csv" in warning


@pytest.mark.parametrize("default", [None, "Asia/Tokyo"])
def test_equal_heights_at_different_times_give_advice_that_corrects_them(default, tmp_path):
    files = {"heights.csv": write_heights(WINTER), LOG: write_log(WINTER)}
    incident = load_files(tmp_path, files, cluster="hardened", timezone=default)
    (warning,) = to_json(incident._summary)["clock_warnings"]
    assert warning in incident.notes and "+01:00" in format_diagnosis(incident._summary)
    folder = incident.save(tmp_path / "saved")
    (folder / "statement.yaml").write_text(write_statement(warning.split("`")[1].removeprefix("files: ")))
    for corrected in (incident.with_statement(folder / "statement.yaml"), meshlab.load_incident(folder)):
        assert not to_json(corrected._summary)["clock_warnings"]
        assert get_stall(corrected)[0] == pytest.approx(WINTER + STALL_START_S, abs=61)


def test_saving_an_incident_stores_its_corrected_times(tmp_path):
    chat = json.dumps([{"type": "message", "user": "U1", "text": "Looking", "ts": f"{WINTER + 9000:.6f}"}])
    files = {"heights.csv": write_heights(WINTER), "app.log": "password=hunter2hunter2\n", "chat.json": chat}
    incident = load_files(tmp_path, files)
    folder = incident.save(tmp_path / "saved")
    (tmp_path / "zones.yaml").write_text(write_statement("{heights.csv: {timezone: Europe/Berlin}}"))
    incident.with_statement(tmp_path / "zones.yaml").save(folder)
    assert not has_outdated_zones(folder) and "Looking" in (folder / "sources" / "chat.json").read_text()
    assert get_stall(meshlab.load_incident(folder))[0] == pytest.approx(WINTER + STALL_START_S, abs=61)


def test_the_closest_name_gives_the_zone():
    zones = FileZones("UTC", {"logs": "+01:00", "*.log": "+02:00", "a.log.gz": "+03:00"})
    files = ("logs/a.log", "b.log", "logs/c.csv", "data.csv")
    assert [zones.find(file) for file in files] == ["+03:00", "+02:00", "+01:00", "UTC"]


def test_a_date_in_a_name_is_no_pod():
    assert is_container_log("vault-0.log", {}) and not is_container_log("ethereum-2026-12-01.log", {})
