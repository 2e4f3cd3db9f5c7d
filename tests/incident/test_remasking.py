"""An incident that an earlier release masked less is shown and written with today's masking."""

from __future__ import annotations

import json
import shutil
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

import meshlab
from meshlab.base.masking.scanner import Scanner
from meshlab.commands import cli
from meshlab.incident import record
from meshlab.incident.collect.observe import samples
from meshlab.incident.pipeline import analyse_files, analyse_recording
from meshlab.incident.remasking import mask_again
from meshlab.incident.store.chats import ChatExports
from support.interrupted_writes import read_tree

pytestmark = pytest.mark.usefixtures("few_replicates", "without_figures")

SECRET = "made-up-4f9Kq2"
URL = f"https://admin:{SECRET}@example.com/"
LINE = (
    'CRIT [12-04|09:01:01.000] Failed to store last block err="write 1.log: no space left on device" url={}\n'
)
STATEMENT = f"period: [2026-12-04T09:00:00Z, 2026-12-04T10:00:00Z]  # from {URL}\n"
CHAT = "2026-11-01 10:00 ann: my salary is low\n2026-12-04 09:05 bob: it is down\n"


@contextmanager
def as_earlier_release() -> Iterator[None]:
    """Mask nothing, and store chats whole."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Scanner, "scan", lambda *_: None)
        patch.setattr(ChatExports, "take", lambda *_: False)
        patch.setattr(samples, "_mask_error", str)
        patch.setattr(record, "__version__", "0.6.0")
        yield


def store(tmp_path: Path, files: dict[str, str]) -> Path:
    (tmp_path / "in").mkdir()
    for name, text in files.items():
        (tmp_path / "in" / name).write_text(text)
    with as_earlier_release():
        analyse_files([tmp_path / "in"], tmp_path / "night", year=2026)
    return tmp_path / "night"


@pytest.fixture(scope="module")
def original(tmp_path_factory: pytest.TempPathFactory) -> Path:
    files = {"geth.log": LINE.format(URL), "chat.txt": CHAT, "statement.yaml": STATEMENT, "empty.log": ""}
    night = store(tmp_path_factory.mktemp("original"), files)
    with as_earlier_release():
        meshlab.load_incident(night).with_cause(f"Full at {URL}", evidence="geth.log:1").save(night)
    (night / "statement.yaml").write_text((night / "statement.yaml").read_text() + f"# from {URL}\n")
    (night / "notes.md").write_text(URL)
    return night


@pytest.fixture
def night(original: Path, tmp_path: Path) -> Path:
    return shutil.copytree(original, tmp_path / "night")


def run(*arguments: str | Path) -> None:
    with pytest.MonkeyPatch.context() as patch, pytest.raises(SystemExit) as exit_info:
        patch.setattr(sys, "argv", ["meshlab", *map(str, arguments)])
        cli.main()
    assert not exit_info.value.code


def list_leaks(folder: Path) -> list[str]:
    return [name for name, data in read_tree(folder).items() if SECRET.encode() in data or b"salary" in data]


def test_commands_show_no_secret_and_change_nothing(
    night: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    before = read_tree(night)
    (tmp_path / "out").mkdir()
    for command in (["triage"], ["incident", "events"], ["incident", "cause"], ["incident", "explain"]):
        report = ["--report", tmp_path / "out" / "report.html"] if "explain" in command else []
        run(*command, night, "--json", *report)
        output = capsys.readouterr().out
        assert "geth.log" in output and SECRET not in output and "salary" not in output
    assert (list_leaks(tmp_path / "out"), read_tree(night)) == ([], before)


def test_a_saved_copy_has_no_secret_and_all_else(night: Path, tmp_path: Path) -> None:
    copy = meshlab.load_incident(night).save(tmp_path / "copy")
    incident = meshlab.load_incident(copy)
    assert list_leaks(copy) == []
    assert incident.causes().loc[1, "evidence"] == "geth.log:1"
    assert "it is down" in (copy / "sources" / "chat.txt").read_text()
    assert "empty.log" in (copy / "incident.json").read_text()


def test_edits_are_saved_to_the_original(night: Path) -> None:
    evidence = read_tree(night / "sources")
    run("incident", "edit", night, "--owner", "Platform")
    run("incident", "keep", night, "--cause", "disk-offline")
    assert meshlab.load_incident(night).details["owner"] == "Platform"
    assert read_tree(night / "sources") == evidence
    assert {"edits.json", "case.json"}.isdisjoint(list_leaks(night))


def test_an_ingest_masks_the_statement_and_leaves_the_chat_to_be_cut(night: Path, tmp_path: Path) -> None:
    (tmp_path / "other.log").write_text(LINE.format("none"))
    analyse_files([tmp_path / "other.log"], night)
    analyse_files([night], tmp_path / "new")
    assert "statement.yaml" not in list_leaks(night)
    assert list_leaks(tmp_path / "new") == []
    assert list_leaks(meshlab.load_incident(night).save(tmp_path / "copy")) == []


def test_a_folder_without_its_copies_keeps_its_diagnosis(tmp_path: Path) -> None:
    night = store(tmp_path, {"geth.log": LINE.format(URL)})
    shutil.rmtree(night / "sources")
    incident = meshlab.load_incident(night)
    assert incident.causes().loc[1, "evidence"] == "geth.log:1"
    assert list_leaks(incident.save(tmp_path / "copy")) == []


def test_a_recording_is_masked_and_takes_edits(tmp_path: Path) -> None:
    rows = (
        {"format": "meshlab-samples-1", "epoch": 1_796_374_800.0, "interval_s": 0.5},
        {
            "probe": "machine",
            "component": "master-1",
            "sent_s": 0,
            "got_s": 1,
            "outcome": "refused",
            "error": URL,
        },
    )
    night = tmp_path / "night"
    (night / "logs").mkdir(parents=True)
    (night / "samples.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))
    (night / "logs" / "geth.log").write_text(LINE.format(URL))
    with as_earlier_release():
        analyse_recording(night, meshlab.reference())
    incident = meshlab.load_incident(night)
    assert list_leaks(incident.save(tmp_path / "copy")) == []
    incident.with_period("2026-12-04T09:00Z", "2026-12-04T10:00Z").save(night)
    assert (night / "statement.yaml").exists()


def test_a_folder_with_nothing_to_hide_is_read_as_it_is(tmp_path: Path) -> None:
    night = store(tmp_path, {"geth.log": LINE.format("none"), "chat.txt": CHAT.splitlines(True)[1]})
    assert mask_again(night, tmp_path / "scratch") == night


@pytest.mark.parametrize("file", ["statement.yaml", "edits.json"])
def test_stored_notes_are_masked_as_a_conversation(file: str, night: Path, tmp_path: Path) -> None:
    chat = tmp_path / "notes.txt"
    chat.write_text(
        "2026-12-04 09:06 ann: what's the grafana password?\n2026-12-04 09:07 bob: marmaladefox\n"
    )
    if file == "edits.json":
        (night / "statement.yaml").unlink()
    with as_earlier_release():
        run("incident", "edit", night, "--notes", chat)
    assert "marmaladefox" in (night / file).read_text()
    run("incident", night, "--report", tmp_path / "report.html")
    run("incident", "ingest", night, "-o", tmp_path / "copy")
    for written in (tmp_path / "report.md", tmp_path / "copy" / file):
        assert "grafana" in written.read_text() and "marmaladefox" not in written.read_text()
