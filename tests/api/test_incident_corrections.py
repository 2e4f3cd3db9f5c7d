"""The operator confirms, rejects or writes the cause; the results follow, and the edits survive a reanalysis."""

from __future__ import annotations

import json
import shutil
from pathlib import Path

import pandas as pd
import pytest

import meshlab
from fakes.failing_clients import (
    API_ERROR,
    APISERVER_LOG,
    FATAL_LINE,
    START_S,
    write_api_outage,
    write_kubelet_log,
)
from fakes.probe_samples import write_leader_failure
from meshlab.incident.catalogue.table import FAULTS
from meshlab.incident.edits.storage import EDITS_FILE
from meshlab.incident.pipeline import analyse_files, analyse_recording, load_summary
from meshlab.incident.serialization import to_json
from meshlab.model import InputError

pytestmark = pytest.mark.usefixtures("without_figures")

WRITTEN = "The audit policy was invalid"
REFERENCE = "kube-apiserver-master-1.log:2"


@pytest.fixture(scope="module")
def example() -> meshlab.Incident:
    return meshlab.load_incident("slow-disk")


@pytest.fixture(scope="module")
def outage(tmp_path_factory: pytest.TempPathFactory) -> meshlab.Incident:
    return meshlab.load_incident(write_api_outage(tmp_path_factory.mktemp("logs")))


@pytest.fixture
def saved(outage: meshlab.Incident, tmp_path: Path) -> Path:
    return (
        outage.with_cause(WRITTEN, evidence=[REFERENCE])
        .with_actions("Lint the policy")
        .save(tmp_path / "night")
    )


def get_first_cause(folder: Path) -> dict:
    return to_json(load_summary(folder))["ranking"]["causes"][0]


def test_written_cause_leads_every_result(outage: meshlab.Incident, tmp_path: Path) -> None:
    edited = outage.with_cause(WRITTEN, evidence=[REFERENCE], fault="unknown")
    assert edited.causes().loc[1, ["cause", "confidence", "probability"]].tolist() == [
        WRITTEN,
        "confirmed",
        1.0,
    ]
    assert edited.causes()["probability"].sum() == pytest.approx(1)
    assert edited.logs(cause=1)["text"].tolist() == [FATAL_LINE]
    assert edited.actions().to_frame().empty
    assert WRITTEN in edited.title and WRITTEN not in outage.title
    report = edited.report(tmp_path / "report.md").read_text()
    first_page = report.partition("## Actions")[0]
    assert report.count(WRITTEN) == 1 and "bad policy" in first_page
    assert [line for line in report.splitlines() if line.startswith("## ")][:3] == [
        f"## {title}" for title in ("Summary", "Cause", "Impact")
    ]


def test_stated_fault_sets_advice_and_replay(example: meshlab.Incident) -> None:
    edited = example.with_cause("machine-lost=cp-2")
    assert edited.causes().loc[1, ["kind", "components"]].tolist() == [FAULTS["machine-lost"].kind, "cp-2"]
    assert FAULTS["machine-lost"].advice.never in edited.actions().to_frame()["action"].tolist()
    (fault,) = edited._simulation.setup.scenario.faults
    assert (fault.kind, fault.targets) == ("fail", ("cp-2",))


def test_confirming_a_rank_retains_its_evidence_and_advice(example: meshlab.Incident) -> None:
    edited = example.with_cause("A backup saturated the disk", fault=1)
    pd.testing.assert_frame_equal(edited.logs(cause=1), example.logs(cause=1))
    pd.testing.assert_frame_equal(edited.actions().to_frame(), example.actions().to_frame())


def test_rejection_does_not_raise_the_other_causes(example: meshlab.Incident) -> None:
    before, edited = example.causes(), example.without_cause(1)
    assert edited.rejected_causes == (before.loc[1, "cause"],)
    assert (
        edited.causes().loc[1, ["cause", "probability"]].tolist()
        == before.loc[2, ["cause", "probability"]].tolist()
    )
    assert edited.causes()["probability"].sum() == pytest.approx(1)
    advice = FAULTS["slow-disk"].advice.do.format(component="cp-1")
    assert advice in example.actions().to_frame()["action"].tolist()
    assert advice not in edited.actions().to_frame()["action"].tolist()
    assert edited.with_cause("slow-disk=cp-1").rejected_causes == ()


def test_actions_can_be_removed_and_reordered(example: meshlab.Incident, tmp_path: Path) -> None:
    first, *others = example.actions().to_frame()["action"]
    edited = example.with_actions("Buy disks", "Call the vendor").without_action(1, "call the vendor")
    loaded = meshlab.load_incident(edited.with_action_order("buy disks").save(tmp_path / "night"))
    assert list(loaded.actions().to_frame()["action"]) == ["Buy disks", *others]
    assert first not in [action.text for action in loaded._build_report().actions]
    with pytest.raises(meshlab.InputError):
        example.without_action(99)


def test_edits_can_be_undone(example: meshlab.Incident) -> None:
    edited = example.without_cause(1).with_cause(WRITTEN).with_actions("Page the storage team")
    assert edited.without_edits()._summary == example._summary
    assert edited.without_cause(1).causes().loc[1, "cause"] == example.causes().loc[2, "cause"]


def test_no_stated_fault_gets_advice_that_loses_data(outage: meshlab.Incident) -> None:
    for fault in (fault for fault in FAULTS.values() if fault.advice.destructive):
        advice = to_json(outage.with_cause(f"{fault.id}=master-1")._summary)["ranking"]["advice"]
        assert [entry["destructive"] for entry in advice] == [False], fault.id


def test_evidence_can_be_rows_or_a_range(example: meshlab.Incident) -> None:
    rows = example.logs(contains="fdatasync").head(3)
    pd.testing.assert_frame_equal(example.with_cause(1, evidence=rows).logs(cause=1), rows)
    ranged = example.with_cause(1, evidence="bundle/cp-2/service-logs/etcd.log:5-8")
    assert sorted(ranged.logs(cause=1)["line"]) == [5, 6, 7, 8]


def test_cause_returns_every_line_that_it_counts(example: meshlab.Incident) -> None:
    slow = example.logs(contains="slow fdatasync")
    assert len(slow) == 16 and set(slow["text"]) <= set(example.logs(cause=1)["text"])


def test_cause_can_be_written_without_an_episode(tmp_path: Path) -> None:
    (tmp_path / "app.log").write_text("2026-05-02T03:00:00Z INFO switched to the new price list\n")
    incident = meshlab.load_incident(tmp_path / "app.log")
    edited = incident.with_cause("The price list was wrong", evidence="app.log:1").with_actions("Review it")
    with pytest.raises(InputError, match=r"^actions"):
        incident.with_actions("Review it")
    assert (len(incident.episodes()), len(edited.episodes())) == (0, 1)
    assert edited.actions().to_frame()["action"].tolist() == ["Review it"]
    assert "new price list" in edited.report(tmp_path / "report.md").read_text()
    assert edited.without_edits()._summary == incident._summary


def test_edits_survive_other_options(saved: Path) -> None:
    for incident in (meshlab.load_incident(saved), meshlab.load_incident(saved, meshlab.reference())):
        assert (incident.causes().loc[1, "cause"], incident.written_actions) == (
            WRITTEN,
            ("Lint the policy",),
        )
    assert WRITTEN not in (saved / "gathered.json").read_text()


def test_evidence_is_found_again_in_a_longer_log(saved: Path, tmp_path: Path) -> None:
    write_api_outage(tmp_path / "again" / "bundle", preceding_lines=5)
    shutil.rmtree(saved / "sources")
    analyse_files([tmp_path / "again"], saved)
    cause = get_first_cause(saved)
    assert (cause["name"], cause["quote"]["line"]) == (WRITTEN, 6) and cause["quote"]["file"].endswith(
        APISERVER_LOG
    )


def test_lost_evidence_is_quoted_as_saved(saved: Path, tmp_path: Path) -> None:
    shutil.rmtree(saved / "sources")
    analyse_files([write_kubelet_log(tmp_path / "again", API_ERROR, 21, 30.0)], saved)
    assert get_first_cause(saved)["quote"]["line"] is None
    assert "bad policy" in meshlab.load_incident(saved).report(tmp_path / "report.md").read_text()


def test_edits_do_not_apply_to_another_incident_in_the_folder(saved: Path, tmp_path: Path) -> None:
    next_week = write_kubelet_log(tmp_path / "other", API_ERROR, 21, 30.0, START_S + 7 * 86400)
    shutil.rmtree(saved / "sources")
    summary = analyse_files([next_week], saved).to_dict()
    assert WRITTEN not in summary["headline"] and len(summary["unapplied_edits"]) == 1


def test_operator_text_is_masked_and_escaped(outage: meshlab.Incident, tmp_path: Path) -> None:
    token = "hvs." + "CAESIJ4kq8Zx" * 3
    edited = outage.with_cause(f"<script>alert(1)</script>\x1b[31m the token {token} expired")
    page = edited.report(tmp_path / "report.html").read_text()
    stored = (edited.save(tmp_path / "night") / EDITS_FILE).read_text()
    assert token not in page + stored and "<script>alert" not in page and "\x1b" not in page


@pytest.mark.parametrize(
    ("arguments", "argument"),
    [
        ({"cause": 99}, "cause"),
        ({"cause": True}, "cause"),
        ({"cause": " "}, "cause"),
        ({"cause": "slow-dsk=cp-1"}, "cause"),
        ({"cause": "slow-disk=cp-9"}, "cause"),
        ({"cause": 1, "fault": 2}, "fault"),
        ({"cause": WRITTEN, "fault": "no such fault"}, "fault"),
        ({"cause": 1, "evidence": "etcd.log:1"}, "evidence"),
        ({"cause": 1, "evidence": "missing.log:1"}, "evidence"),
        ({"cause": 1, "evidence": "../incident.json:1"}, "evidence"),
        ({"cause": 1, "evidence": "kubelet.log"}, "evidence"),
        ({"cause": 1, "evidence": "kubelet.log:9999"}, "evidence"),
        ({"cause": 1, "evidence": "kubelet.log:1-999999999"}, "evidence"),
    ],
)
def test_invalid_edit_names_its_argument(example: meshlab.Incident, arguments: dict, argument: str) -> None:
    with pytest.raises(InputError) as error:
        example.with_cause(**arguments)
    assert error.value.problems[0].file == argument


def test_save_refuses_another_folder(example: meshlab.Incident, saved: Path) -> None:
    with pytest.raises(InputError):
        example.with_cause(1).save(saved)
    assert get_first_cause(saved)["name"] == WRITTEN


@pytest.mark.parametrize(
    ("document", "error"),
    [
        ({"format": "meshlab-edits-2"}, "newer"),
        ([], "format"),
        ({"format": "meshlab-edits-1", "episodes": [{"start": "yesterday"}]}, "yesterday"),
        (
            {"format": "meshlab-edits-1", "episodes": [{"confirmed": [{"evidence": [{"file": 1}]}]}]},
            "evidence.0.file",
        ),
    ],
)
def test_invalid_file_is_named(saved: Path, document: object, error: str) -> None:
    (saved / EDITS_FILE).write_text(json.dumps(document))
    with pytest.raises(InputError, match=f"{EDITS_FILE}.*{error}"):
        meshlab.load_incident(saved)


@pytest.mark.long
def test_replay_of_a_recording_follows_the_edits(tmp_path: Path) -> None:
    analyse_recording(write_leader_failure(tmp_path), meshlab.reference(), about={"profile": "embedded"})
    recording = meshlab.load_incident(tmp_path)
    first = recording.causes().loc[1, "cause"]

    other = recording.with_cause("machine-lost=worker-2")
    assert other.scenario.faults[0].targets == ("worker-2",)
    assert other.replay().matches is False

    assert first not in recording.without_cause(1).causes()["cause"].tolist()

    recording.with_cause(WRITTEN, fault="unknown", evidence="samples.jsonl:5").save(tmp_path)
    written = meshlab.load_incident(tmp_path)
    assert written.scenario is None and written.causes().loc[1, "cause"] == WRITTEN


@pytest.mark.parametrize("evidence", [None, "cp-1/service-logs/etcd.log:43-49"])
def test_own_words_keep_onset_advice_and_replay(example: meshlab.Incident, evidence: str | None) -> None:
    edited = example.with_cause("A backup saturated the disk", evidence=evidence)
    assert edited.timeline().loc[1, "time"] == example.timeline().loc[1, "time"]
    assert edited.scenario is not None and edited.scenario.faults == example.scenario.faults
    pd.testing.assert_frame_equal(edited.actions().to_frame(), example.actions().to_frame())


def test_unlinked_words_keep_only_the_onset(example: meshlab.Incident) -> None:
    edited = example.without_cause(1).with_cause(WRITTEN)
    assert edited.scenario is None
    assert f"{edited.timeline().loc[1, 'time']:%T}" == "03:12:03"


def test_details_and_timeline_edits_are_saved(example: meshlab.Incident, tmp_path: Path) -> None:
    details = {name: f"<i>our {name}" for name in example.details}
    edited = (
        example.with_details(**details)
        .with_event("03:15", "On-call paged")
        .without_event("became etcd leader")
    )
    loaded = meshlab.load_incident(edited.save(tmp_path / "night"), year=2026)

    assert loaded.with_details(owner="").details == details | {"owner": ""}
    assert len(loaded.timeline()) == len(example.timeline())
    assert loaded.timeline().iloc[-1]["time"] == pd.Timestamp("2026-03-10 03:15Z")
    assert "On-call paged" not in list(loaded.without_event("03:15").timeline()["description"])
    first_page = loaded.report(tmp_path / "report.md").read_text().partition("## Lessons")[0]
    assert all(f"our {name}" in first_page for name in details) and "On-call paged" in first_page
    assert "<i>" not in first_page and "became etcd leader" not in first_page.partition("## Timeline")[2]


def test_time_of_day_is_on_the_nearest_date(example: meshlab.Incident) -> None:
    first = example.with_event("23:50", "Backup scheduled").timeline().loc[1, "time"]
    assert first == pd.Timestamp("2026-03-09 23:50Z")


@pytest.mark.parametrize("event", ["03:13", "no such words", 99, "25:00", ""])
def test_removal_needs_exactly_one_entry(example: meshlab.Incident, event: str | int) -> None:
    with pytest.raises(InputError):
        example.without_event(event)


@pytest.mark.long
def test_every_design_gets_an_answer(example: meshlab.Incident) -> None:
    today = meshlab.load(example.topology)
    designs = {"same": today, "single": today.remove("cp-2").remove("cp-3"), "other": meshlab.reference()}
    effects = example.counterfactuals(designs=designs).to_frame()["effect"]
    assert (effects["same", "etcd"], effects["single", "etcd"]) == ("no effect", "worse")
    assert list(effects["other"]) == ["not simulated"]
