"""A cell or row of a table that cannot be used is named, and does not change what the others show."""

import re

import pytest

from meshlab.commands.incidents.evidence import events
from meshlab.incident.pipeline import analyse_files

PAGES = "id,title,created_on,resolved_on,seconds_to_first_ack\nQ1,Lag,2027-01-07T22:12:00Z,,60\n"


def analyse_table(tmp_path, text):
    (tmp_path / "table.csv").write_text(text)
    summary = analyse_files([tmp_path / "table.csv"], tmp_path / "night").to_dict()
    return summary, [
        int(line) for file in summary["unread"] for line in re.findall(r"line (\d+)", file["why"])
    ]


@pytest.mark.parametrize(
    ("index", "row", "lines"),
    [
        (4, "2027-01-07 22:04:00,#N/A", [6]),
        (4, "2027-01-07 22:04:00,null", []),
        (4, "2072-01-07 22:04:00,1", [6]),
        (4, "2027-01-17 22:04:00,1", [6]),
        (0, "2026-01-07 22:00:00,1", [2]),
    ],
)
def test_a_placeholder_or_a_mistyped_date_is_named(tmp_path, index, row, lines):
    rows = [f"2027-01-07 22:0{minute}:00,1" for minute in range(10)]
    rows[index] = row
    summary, named = analyse_table(tmp_path, "\n".join(["Time,etcd_server_has_leader", *rows]))
    assert (named, summary["from"][:10], summary["to"][:10]) == (lines, "2027-01-07", "2027-01-07")


@pytest.mark.parametrize(
    ("row", "alert_count"),
    [
        ("Q2,Disk,2027-01-07T22:13:00Z,,n/a", 2),
        ("Q2,Disk,2072-01-07T22:13:00Z,2027-01-07T22:30:00Z,60", 1),
        ("Q2,Disk,2027-01-07T22:13:00Z,2072-01-07T22:30:00Z,60", 1),
    ],
)
def test_a_page_with_a_placeholder_or_a_mistyped_date_is_named(tmp_path, row, alert_count):
    summary, named = analyse_table(tmp_path, PAGES + row)
    assert (named, len(summary["timeline_entries"])) == ([3], alert_count)


def test_events_show_the_time_that_the_file_states(tmp_path, capsys):
    analyse_table(tmp_path, PAGES)
    events(tmp_path / "night")
    assert capsys.readouterr().out.startswith("2027-01-07 22:12:00.000")
