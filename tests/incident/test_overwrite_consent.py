"""No incident command replaces the user's edits without consent, and a killed recording blocks no other."""

from __future__ import annotations

import json
import shutil
from pathlib import Path

import pytest

import meshlab
from meshlab.incident import cases
from meshlab.incident.edits.model import KnownCause
from meshlab.incident.loading import apply_changed_zones
from meshlab.incident.pipeline import analyse_files, analyse_recording, load_summary, read_incident
from meshlab.incident.record import begin_recording
from meshlab.incident.recording_folder import lock_recording_folder
from meshlab.incident.serialization import to_json
from meshlab.model import InputError
from support.interrupted_writes import check_interrupted_writes, read_tree

LINE = 'CRIT [12-04|09:01:01.000] Failed to store last block err="write 1.log: no space left on device"\n'
STATEMENT = "period: [2026-12-04T09:00:00Z, 2026-12-04T10:00:00Z]\ntitle: By hand  # my comment\n"
SAMPLES = (
    {"format": "meshlab-samples-1", "epoch": 1_796_374_800.0, "interval_s": 0.5},
    {"probe": "machine", "component": "master-1", "sent_s": 0.0, "got_s": 0.1, "outcome": "answered"},
)
CAUSES = [KnownCause("disk-offline")]


@pytest.fixture(scope="module")
def original(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("original")
    (folder / "geth.log").write_text(LINE)
    analyse_files([folder / "geth.log"], folder / "night", year=2026)
    return folder


@pytest.fixture
def night(original: Path, tmp_path: Path) -> Path:
    shutil.copytree(original, tmp_path, dirs_exist_ok=True)
    return tmp_path / "night"


@pytest.fixture
def killed(tmp_path: Path) -> Path:
    """A recording that was killed while it collected the logs."""
    folder = tmp_path / "recording"
    begin_recording(folder, meshlab.reference(), "night", {})
    (folder / "samples.jsonl").write_text("".join(json.dumps(row) + "\n" for row in SAMPLES))
    (folder / "logs").mkdir()
    (folder / "logs" / "geth.log").write_text(LINE)
    return folder


def append(path: Path, text: str) -> None:
    with path.open("a") as file:
        file.write(text)


@pytest.mark.parametrize("source", ["night", "geth.log"])
def test_saving_over_an_unread_statement_needs_consent(night: Path, source: str) -> None:
    options = {} if source == "night" else {"year": 2026}
    edited = meshlab.load_incident(night.with_name(source), **options).with_details(owner="Platform")
    (night / "statement.yaml").write_text(STATEMENT)
    before = read_tree(night)
    with pytest.raises(InputError, match=r"statement\.yaml: has"):
        edited.save(night)
    assert read_tree(night) == before
    edited.save(night, overwrite=True)
    assert (night / "statement.yaml.bak").read_text() == STATEMENT


def test_edits_that_were_saved_after_loading_are_not_lost(night: Path) -> None:
    first, second = meshlab.load_incident(night), meshlab.load_incident(night)
    for owner in ("Platform", "Chains"):
        first.with_details(owner=owner).save(night)
    with pytest.raises(InputError, match=r"edits\.json: has changed"):
        second.with_details(title="Late").save(night)
    assert meshlab.load_incident(night).details["owner"] == "Chains"


def test_a_program_replaces_its_own_edits_but_none_made_by_hand(night: Path) -> None:
    def run(owner: str) -> None:
        meshlab.load_incident(night.with_name("geth.log"), year=2026).with_details(owner=owner).save(night)

    run("Platform")
    run("Chains")
    (night / "edits.json").write_text((night / "edits.json").read_text().replace("Chains", "By hand"))
    with pytest.raises(InputError, match=r"edits\.json: has edits"):
        run("Platform")


def test_a_program_keeps_a_backup_of_saved_edits_that_it_has_not_read(night: Path) -> None:
    meshlab.load_incident(night).with_details(owner="Platform").save(night)
    meshlab.load_incident(night.parent / "geth.log").with_details(owner="Chains").save(night)
    assert any("Platform" in backup.read_text() for backup in night.glob("*.bak*"))


def test_a_statement_that_was_read_is_carried_forward(night: Path) -> None:
    (night / "statement.yaml").write_text(STATEMENT)
    meshlab.load_incident(night).with_details(owner="Platform").save(night)
    details = meshlab.load_incident(night).details
    assert (details["title"], details["owner"]) == ("By hand", "Platform")
    assert (night / "statement.yaml.bak").read_text() == STATEMENT


def test_new_zones_replace_an_edited_file_only_with_consent(night: Path) -> None:
    (night / "statement.yaml").write_text(STATEMENT + "files: {geth.log: {timezone: '+00:30'}}\n")
    append(night / "topology.yaml", "# my comment\n")
    append(night / "findings.json", "\n\n")
    before = read_tree(night)
    with pytest.raises(InputError, match=r"findings\.json: was edited"):
        apply_changed_zones(night)
    assert read_tree(night) == before
    apply_changed_zones(night, overwrite=True)
    assert (night / "findings.json.bak").read_bytes() == before["findings.json"]
    assert (night / "topology.yaml").read_bytes() == before["topology.yaml"]


def test_keeping_a_case_again_replaces_an_edited_one_only_with_consent(night: Path) -> None:
    cases.save_case(night, CAUSES)
    cases.recheck(night, accept=True)
    cases.save_case(night, [KnownCause("nothing")])
    append(night / "case.json", "\n")
    before = read_tree(night)
    with pytest.raises(InputError, match=r"case\.json: was edited"):
        cases.save_case(night, CAUSES)
    assert read_tree(night) == before
    cases.save_case(night, CAUSES, overwrite=True)
    assert (night / "case.json.bak").read_bytes() == before["case.json"]


def test_keeping_a_case_leaves_the_users_scenario(night: Path) -> None:
    (night / "scenario.yaml").write_text("mine")
    assert cases.save_case(night, CAUSES)[1] is None
    assert (night / "scenario.yaml").read_text() == "mine"


@pytest.mark.parametrize("name", ["sources/logs/geth.log", "findings.json"])
def test_analysing_a_recording_replaces_an_edited_file_only_with_consent(killed: Path, name: str) -> None:
    read_incident(killed)
    append(killed / "topology.yaml", "# my comment\n")
    append(killed / name, "\n")
    append(killed / "logs" / "geth.log", LINE.replace("09:01", "09:02"))
    before = read_tree(killed)
    with pytest.raises(InputError, match="was edited") as error:
        read_incident(killed)
    assert [problem.file for problem in error.value.problems] == [str(killed / name)]
    assert len(meshlab.load_incident(killed).logs(contains="no space")) == 2
    assert read_tree(killed) == before
    read_incident(killed, overwrite=True)
    assert (killed / f"{name}.bak").read_bytes() == before[name]
    assert (killed / "topology.yaml").read_bytes() == before["topology.yaml"]


@pytest.mark.parametrize("is_analysed", [False, True])
def test_a_killed_recording_moves_to_a_subfolder(killed: Path, is_analysed: bool) -> None:
    if is_analysed:
        read_incident(killed)
    before = read_tree(killed)
    (killed / "mine.txt").write_text("mine")
    with lock_recording_folder(killed):
        begin_recording(killed, meshlab.reference(), "again", {})
    assert read_tree(killed / "interrupted-1") == before
    assert (killed / "mine.txt").exists() and not (killed / "samples.jsonl").exists()
    assert to_json(load_summary(killed / "interrupted-1"))["name"] == "night"


def test_the_move_of_a_killed_recording_can_itself_be_interrupted(killed: Path) -> None:
    def reserve() -> None:
        with lock_recording_folder(killed):
            pass

    check_interrupted_writes(reserve, killed, sample=3, seed=0)


def test_a_running_or_finished_recording_is_not_moved(killed: Path) -> None:
    files = read_tree(killed)
    with lock_recording_folder(killed):
        for name, content in files.items():
            (killed / name).parent.mkdir(exist_ok=True)
            (killed / name).write_bytes(content)
        with pytest.raises(InputError, match="still running"), lock_recording_folder(killed):
            pass
        analyse_recording(killed, meshlab.reference())
    with pytest.raises(InputError, match="already has an incident"), lock_recording_folder(killed):
        pass


def test_a_recording_replaces_none_of_the_users_logs(tmp_path: Path) -> None:
    (tmp_path / "logs").mkdir()
    (tmp_path / "logs" / "journal.json").write_text("mine")
    with pytest.raises(InputError, match="could replace"), lock_recording_folder(tmp_path):
        pass
