"""Lodestar's logs, PagerDuty's exports and arrays of webhook payloads, and the headline above weak evidence."""

import json
import re

import pytest

from meshlab.commands.incidents.printing import format_diagnosis
from meshlab.incident.episodes.selection import find_failure_sign
from meshlab.incident.serialization import to_json
from support.chain_evidence import load_files

SLOT = 15_897_000
SYNCING = "Syncing - 2 minutes left - 0.750 slots/s"


def format_time(second):
    return f"{10 + second // 3600}:{second // 60 % 60:02}:{second % 60:02}"


def write_text_line(second, message):
    return f"Dec-14 {format_time(second)}.001[]                 \x1b[32minfo\x1b[39m: {message}\n"


def write_json_line(second, message):
    time = f"2026-12-14T{format_time(second)}.001Z"
    return json.dumps({"level": "info", "message": message, "module": "", "timestamp": time}) + "\n"


def format_status(step, behind=0, state="Synced", verdict="valid"):
    head = SLOT + step - behind
    position = f"{head} " if behind > 1000 else f"(slot -{behind}) " * bool(behind)
    return (
        f"{state} - slot: {SLOT + step} - head: {position}0x702c…1161 - exec-block: {verdict}({head} 0x09c6…)"
        f" - finalized: 0x54d8…b3f8:{head // 32 - 2} - peers: 98"
    )


@pytest.mark.parametrize("write_line", [write_text_line, write_json_line])
@pytest.mark.parametrize(
    ("get_status", "states"),
    [
        (lambda n: format_status(n, n % 7 == 3), ["following"]),
        (lambda n: format_status(n, 1200 - 8 * n, SYNCING, "syncing"), ["catching up"]),
        (lambda n: format_status(n, max(n - 20, 0)), ["following", "stalled"]),
        (lambda n: format_status(n, verdict="valid" if n < 20 else "syncing"), ["following", "stalled"]),
    ],
)
def test_lodestar_shows_the_state_of_its_replica(write_line, get_status, states, tmp_path):
    log = "".join(write_line(12 * n, get_status(n)) for n in range(50))
    summary = load_files(tmp_path, {"consensus.log": log})._summary
    assert [one.state.value for one in summary.intervals] == states
    assert bool(summary.episodes or find_failure_sign(summary)) is (states != ["following"])


TRIGGER, ACKNOWLEDGEMENT, RESOLUTION = (f"2026-12-14T10:{minute}:00Z" for minute in ("02", "33", "50"))
INCIDENT = {"id": "P1", "title": "RPC errors", "urgency": "high"}
CHANGES = {"trigger": TRIGGER, "acknowledge": ACKNOWLEDGEMENT, "resolve": RESOLUTION}
VERSION_2 = [
    {"messages": [{"event": f"incident.{action}", "created_on": time, "incident": INCIDENT}]}
    for action, time in CHANGES.items()
]
VERSION_3 = [
    {"event": {"event_type": f"incident.{action.removesuffix('e')}ed", "occurred_at": time, "data": INCIDENT}}
    for action, time in CHANGES.items()
]
PAGES = {
    "report.csv": "id,description,created_on,resolved_on,seconds_to_first_ack\n"
    "P1,RPC errors,2026-12-14T11:02:00+01:00,2026-12-14T11:50:00+01:00,1860\n",
    "insights.csv": "Title;Created At;TTA (in seconds);TTR (in seconds)\nRPC errors;14.12.2026 11:02;1860;2880\n",
    "version-2.json": json.dumps(VERSION_2, indent=2),
    "version-3.json": json.dumps(VERSION_3),
}


def list_entries(incident):
    return [(entry["kind"], entry["at"][11:16]) for entry in to_json(incident._summary)["timeline_entries"]]


@pytest.mark.parametrize("names", [*([name] for name in PAGES), list(PAGES)], ids=" ".join)
def test_a_page_is_triggered_acknowledged_and_resolved(names, tmp_path):
    incident = load_files(tmp_path, {name: PAGES[name] for name in names}, timezone="Europe/Berlin")
    assert list_entries(incident) == [("alert", "10:02"), ("resolved", "10:50")]
    rows = [row for row in incident._stored_incident.rows if row.keys.get("state") == "acknowledged"]
    assert rows and {round(row.time % 86_400 / 60) for row in rows} == {10 * 60 + 33}
    assert not to_json(incident._summary)["episodes"]


def test_a_renamed_page_is_one_page(tmp_path):
    payloads = PAGES["version-3.json"].replace("RPC errors", "Errors", 1)
    assert list_entries(load_files(tmp_path, {"hooks.json": payloads})) == [
        ("alert", "10:02"),
        ("resolved", "10:50"),
    ]


@pytest.mark.parametrize("zone", ["", "Z"])
def test_pages_with_the_newest_first_are_no_clock_step(zone, tmp_path):
    rows = "".join(f"Page {n},2026-12-14 10:{n}0:00{zone},2026-12-14 11:{n}0:00{zone}\n" for n in (4, 2, 0))
    incident = load_files(tmp_path, {"pages.csv": f"title,created_at,resolved_at\n{rows}"})
    assert [time for _, time in list_entries(incident)] == [f"{h}:{n}0" for h in (10, 11) for n in (0, 2, 4)]
    assert not any(clock["steps"] for clock in to_json(incident._summary)["clocks"])


def test_a_reopened_page_fires_again(tmp_path):
    reopened = {"event_type": "incident.reopened", "occurred_at": "2026-12-14T11:05:00Z", "data": INCIDENT}
    incident = load_files(tmp_path, {"hooks.json": json.dumps([*VERSION_3, {"event": reopened}])})
    assert list_entries(incident) == [("alert", "10:02"), ("resolved", "10:50"), ("alert", "11:05")]


def list_skipped_lines(incident):
    return [
        int(line)
        for file in to_json(incident._summary)["unread"]
        for line in re.findall(r"line (\d+)", file["why"])
    ]


def test_only_the_invalid_rows_and_cells_of_pages_are_skipped(tmp_path):
    rows = (
        "title,created_at,resolved_at",
        "# of errors is high,2026-12-14T10:00Z,",
        "No start,soon,2026-12-14T10:20Z",
        "No end,2026-12-14T10:30Z,later",
        '"Open quote,2026-12-14T10:40Z,',
        "Last,2026-12-14T10:50Z,",
    )
    incident = load_files(tmp_path, {"pages.csv": "\n".join(rows)})
    assert list_entries(incident) == [("alert", "10:00"), ("alert", "10:30"), ("alert", "10:50")]
    assert list_skipped_lines(incident) == [3, 4, 5]


HEIGHTS = [f"2026-12-04 10:{minute:02}:00,{21_000_001 + 5 * min(minute, 8)}" for minute in range(20)]


def load_heights(folder, rows):
    return load_files(folder, {"heights.csv": "\n".join(['Time,"chain_head_block{pod=""geth-0""}"', *rows])})


@pytest.mark.parametrize(
    "row",
    ["2026-12-04 10:20:00,#REF!", "Total,420000000", "04/12/2026 10:20,21000041", "2026-12-04 10:20,1,2"],
)
def test_one_invalid_row_of_a_series_is_skipped_and_named(row, tmp_path):
    incident = load_heights(tmp_path, [*HEIGHTS, row])
    assert [one["state"] for one in to_json(incident._summary)["replicas"][0]["intervals"]] == [
        "following",
        "stalled",
    ]
    assert list_skipped_lines(incident) == [22]
    assert "line 22" in " ".join(format_diagnosis(incident._summary).split())


def test_ambiguous_dates_are_not_guessed(tmp_path):
    incident = load_heights(tmp_path, [row.replace("2026-12-04", "04/12/2026") for row in HEIGHTS])
    assert not to_json(incident._summary).get("replicas")
    assert "the order of day and month" in to_json(incident._summary)["unread"][0]["why"]


@pytest.mark.parametrize("wrap", [lambda payload: payload, lambda payload: {"headers": {}, "body": payload}])
@pytest.mark.parametrize("indent", [None, 2])
def test_an_array_of_webhook_payloads_is_an_alert_history(wrap, indent, tmp_path):
    alert = {"labels": {"alertname": "Fehler über 5 %", "severity": "critical"}, "startsAt": TRIGGER}
    alerts = (alert | {"status": "firing"}, alert | {"status": "resolved", "endsAt": RESOLUTION})
    payloads = [wrap({"status": one["status"], "alerts": [one]}) for one in alerts]
    incident = load_files(tmp_path, {"hooks.json": json.dumps(payloads, indent=indent, ensure_ascii=False)})
    assert list_entries(incident) == [("alert", "10:02"), ("resolved", "10:50")]
    assert not to_json(incident._summary)["episodes"]


START = "INFO [12-14|10:00:00.000] Starting peer-to-peer node instance=Geth/v1.17\n"
WEAK_EVIDENCE = {
    "last error": START
    + 'ERROR[12-14|10:00:01.000] Beacon backfilling failed err="missing beacon header 1"\n',
    "fatal error": write_text_line(0, "Lodestar network=mainnet") + " ✖ Error: no checkpoint state\n",
    "behind": "".join(
        f"Dec 14 10:00:{12 * n:02}.001 INFO Syncing distance: {5000 + n} slots (16 hrs), peers: 0\n"
        for n in range(3)
    ),
    "endless start": START
    + "".join(f"INFO [12-14|10:{n}:00.000] Opening the database\n" for n in range(10, 40)),
    "kills": (START + "Killed\n") * 3,
}


@pytest.mark.parametrize("name", WEAK_EVIDENCE)
def test_the_headline_does_not_deny_a_failure(name, tmp_path):
    incident = load_files(tmp_path, {"node.log": WEAK_EVIDENCE[name]})
    assert "No known failure" not in incident.title
    assert "none found" not in format_diagnosis(incident._summary)


@pytest.mark.parametrize(
    "header",
    ["Time,level,message,error", '"Time","failed{job=""a""}"', "pod;restarts;last error", "NAME   ERROR"],
)
def test_the_header_of_a_table_is_no_log_line(header, tmp_path):
    incident = load_files(tmp_path, {"geth.log": f"{header}\n{START}"})
    assert not to_json(incident._summary)["episodes"] and not to_json(incident._summary)["unexplained"]
    assert header not in format_diagnosis(incident._summary)
