"""What the two pages of a post-mortem hold, and what goes to the appendix."""

from __future__ import annotations

import colorsys
import re
from pathlib import Path

import pandas as pd
import pytest
from matplotlib.colors import to_rgb

import meshlab
from meshlab.incident.report.chat import to_plain_message
from meshlab.incident.report.team_clock import TeamClock
from meshlab.model import InputError, State
from meshlab.views import style
from support.busy_incident import CAUSE, START, write_busy_incident
from support.log_reports import get_blocks

pytestmark = pytest.mark.long


@pytest.fixture(scope="module")
def incident(tmp_path_factory: pytest.TempPathFactory) -> meshlab.Incident:
    return meshlab.load_incident(write_busy_incident(tmp_path_factory.mktemp("busy")), "hardened")


def read_report(incident: meshlab.Incident, folder: Path, suffix: str = "md") -> tuple[str, str]:
    text = incident.report(folder / f"night.{suffix}").read_text()
    if suffix == "md":
        return text, (folder / "night-appendix.md").read_text()
    pages, appendix = text.split('class="appendix"')
    return pages, appendix


def get_durations(incident: meshlab.Incident) -> list[str]:
    (table,) = get_blocks(incident._build_report(), "response")
    return [row[1] for row in table.rows]


def test_times_are_measured_between_impact_alert_response_and_recovery(incident: meshlab.Incident) -> None:
    assert get_durations(incident) == ["7 min", "18 min", "4 h"]
    assert get_durations(incident.with_response(detected="22:16", responded="22:50"))[:2] == [
        "6 min",
        "34 min",
    ]


def test_times_are_unknown_without_evidence() -> None:
    stated = meshlab.load_incident([], "hardened").with_period("2026-12-14 09:00", "2026-12-14 11:00")
    assert get_durations(stated.with_event("09:30", "Nobody acknowledged the page")) == ["unknown"] * 3


def test_timeline_is_short_and_in_the_zone_of_the_team(incident: meshlab.Incident) -> None:
    (table,) = get_blocks(incident._build_report(), "timeline")
    assert len(table.rows) <= 12 < len(incident.timeline())
    assert (table.rows[0][0][:5], table.rows[-1][0][:9]) == ("22:10", "15 Dec 02")
    assert "Europe/Berlin" in table.caption


def test_choices_of_the_author_are_saved(incident: meshlab.Incident, tmp_path: Path) -> None:
    edited = (
        incident.with_timeline(1, "Update 7:").with_lessons("Page sooner").with_response(detected="22:12")
    )
    loaded = meshlab.load_incident(edited.save(tmp_path / "night"))
    assert repr(loaded.statement()) == repr(edited.statement())
    assert list(loaded.timeline().query("chosen")["description"])[1:] == ["Update 7: still checking"]
    assert [lesson.text for lesson in get_blocks(loaded._build_report(), "lessons")] == ["Page sooner"]
    assert [row[2] for row in get_blocks(loaded._build_report(), "actions")[0].rows] == ["Team 0", "Team 1"]


def test_statement_chooses_by_time_by_words_or_writes_an_entry(
    incident: meshlab.Incident, tmp_path: Path
) -> None:
    (tmp_path / "statement.yaml").write_text(
        "period: [2026-12-14 22:00, 2026-12-15 02:59]\ntimezone: Europe/Berlin\n"
        "timeline: ['22:17', on it, {at: '23:01', text: Called the vendor}, no such words]\n"
    )
    stated = incident.with_statement(tmp_path / "statement.yaml")
    (table,) = get_blocks(stated._build_report(), "timeline")
    assert [row[0][:5] for row in table.rows] == ["22:17", "22:35", "23:01"]
    assert "no such words" in table.caption


@pytest.mark.parametrize(
    "entry", ["timeline: [[1]]", "actions: [{text: Fix it, who: me}]", "lessons: ['']", "detected: soon"]
)
def test_invalid_entry_names_its_line(incident: meshlab.Incident, tmp_path: Path, entry: str) -> None:
    (tmp_path / "statement.yaml").write_text(f"period: [2026-12-14 22:00, 2026-12-15 02:59]\n{entry}\n")
    with pytest.raises(InputError) as error:
        incident.with_statement(tmp_path / "statement.yaml")
    assert error.value.problems[0].line == 2


def test_statement_keeps_its_times_in_a_repeated_hour(tmp_path: Path) -> None:
    stated = meshlab.load_incident([], "hardened").with_period(
        "2026-10-25 01:00", "2026-10-25 04:00", timezone="Europe/Berlin"
    )
    times = [pd.Timestamp(f"2026-10-25 {time}Z") for time in ("00:30", "01:30", "02:30")]
    for time in times:
        stated = stated.with_event(time.to_pydatetime(), "Checked")
    loaded = meshlab.load_incident(stated.statement().save(tmp_path / "statement.yaml"), "hardened")
    assert list(loaded.timeline()["time"]) == times
    clock = TeamClock("Europe/Berlin", times[0].timestamp(), times[2].timestamp())
    assert [clock.format_time(time.timestamp()) for time in times[:2]] == [
        "02:30 UTC+02:00",
        "02:30 UTC+01:00",
    ]


def test_removal_by_an_earlier_release_still_applies(tmp_path: Path) -> None:
    stated = meshlab.load_incident([], "hardened").with_period("2026-12-14 09:00", "2026-12-14 11:00")
    stated = stated.with_faults([{"at": "09:10", "fail": "worker-2", "for": "1h"}])
    folder = stated.without_event(2).save(tmp_path / "night")
    assert '"end of the fault"' in (folder / "edits.json").read_text()
    assert len(meshlab.load_incident(folder).timeline()) == 1


def test_everything_that_the_author_wrote_appears_once(tmp_path: Path) -> None:
    incident = meshlab.load_incident(write_busy_incident(tmp_path / "evidence", repeats=6), "hardened")
    pages, appendix = read_report(incident, tmp_path)
    texts = [CAUSE, "Our trigger", "Our resolution", "Our impact"]
    texts += [f"{kind} {number}." for kind in ("Lesson", "Action") for number in range(12)]
    texts += [f"Update {number}:" for number in range(45)]
    assert [text for text in texts if (pages + appendix).count(text) != 1] == []
    assert all(text in pages for text in (CAUSE, "Lesson 0.", "Action 0.", "Update 39:"))
    assert "Lesson 11." in appendix and "candidate causes" not in appendix


@pytest.mark.parametrize("suffix", ["md", "html"])
def test_chat_is_plain_text_and_links_reach_the_appendix(
    incident: meshlab.Incident, tmp_path: Path, suffix: str
) -> None:
    pages, appendix = read_report(incident, tmp_path, suffix)
    assert "the dashboard" in pages + appendix
    assert re.findall(r"joined|:fire:|:eyes:|U04ABCDE|amp;gt|\\&gt|(?<!\\)<b>nothing", pages + appendix) == []
    targets = re.findall(r'(?:night-appendix\.md#|popovertarget=")([\w-]+)', pages)
    assert targets and all(f'id="{target}"' in appendix for target in targets)
    assert len(re.findall(r"<img |!\[", pages)) == 1


def test_impact_cites_the_rows_of_its_start_and_end(incident: meshlab.Incident) -> None:
    for entry in incident.timeline().query("label in ('Impact', 'Recovery')").itertuples():
        minute = int(entry.evidence.removeprefix("requests.csv:")) - 2
        assert abs(entry.time - START - pd.Timedelta(minutes=minute)) <= pd.Timedelta(minutes=1)


@pytest.mark.parametrize(
    "text",
    [
        "Since 10:22:33, job:up:ratio is 0 on fe80::ab:cd:1",
        "a <script> & 2 * 3 * 4",
        "USB2: unplugged",
        "Note:",
    ],
)
def test_text_without_markup_is_unchanged(text: str) -> None:
    assert to_plain_message(text) == text


def test_only_a_failure_is_red() -> None:
    def is_red(colour: str) -> bool:
        hue, _, saturation = colorsys.rgb_to_hls(*to_rgb(colour))
        return (hue < 0.08 or hue > 0.94) and saturation > 0.3

    assert [name for name, (fill, _) in style.BADGE_COLOURS.items() if is_red(fill)] == []
    assert {state for state in State if is_red(style.get_state_style(state).colour)} == {
        State.DOWN,
        State.NO_QUORUM,
    }
