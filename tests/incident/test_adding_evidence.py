"""Ingesting into an existing incident adds to its evidence, and loses nothing."""

from __future__ import annotations

import json
import shutil
from pathlib import Path

import pytest

import meshlab
from meshlab.base.folders.generated import INDEX_FILE
from meshlab.base.folders.staging import WORK_PREFIX
from meshlab.incident.pipeline import analyse_files
from meshlab.incident.recording_folder import require_unused_folder
from meshlab.model import InputError
from support.interrupted_writes import interrupt, read_tree

NAME = "ethereum-0-0-geth.log"
STATEMENT = "meshlab: statement-1\nperiod: [2026-12-04T09:00:00Z, 2026-12-04T10:00:00Z]\ntitle: {}\n"


def write_log(path: Path, *minutes: int) -> Path:
    path.parent.mkdir(parents=True, exist_ok=True)
    lines = (f"WARN [12-04|09:{minute:02}:01.000] Peer {minute} was dropped\n" for minute in minutes)
    path.write_text("".join(lines))
    return path


def list_minutes(night: Path) -> list[int]:
    return sorted(time.minute for time in meshlab.load_incident(night).logs()["time"])


def list_sources(night: Path) -> list[str]:
    return list(read_tree(night / "sources"))


@pytest.fixture(scope="module")
def original(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("original")
    analyse_files([write_log(folder / "first" / NAME, 1, 2)], folder / "night", year=2019, zone="+02:00")
    return folder


@pytest.fixture
def night(original: Path, tmp_path: Path) -> Path:
    shutil.copytree(original, tmp_path, dirs_exist_ok=True)
    return tmp_path / "night"


def test_a_further_file_is_added_with_the_earlier_settings(night: Path, tmp_path: Path) -> None:
    meshlab.load_incident(night).with_cause("A peer left").with_details(owner="Platform").save(night)
    (night / "notes.md").write_text("mine")
    incident = meshlab.load_incident(write_log(tmp_path / "other.log", 3), store=night)
    times = [f"{time:%Y %H:%M}" for time in incident.logs()["time"]]
    assert sorted(times) == ["2019 07:03", "2019 09:01", "2019 09:02"]  # A container's log is in UTC.
    assert incident.details["owner"] == "Platform"
    assert (night / "notes.md").read_text() == "mine"


def test_the_same_file_again_changes_nothing(night: Path, tmp_path: Path) -> None:
    before = read_tree(night)
    analyse_files([tmp_path / "first" / NAME], night)
    assert read_tree(night) == before


def test_the_same_archive_or_a_renamed_copy_is_not_counted_twice(night: Path, tmp_path: Path) -> None:
    write_log(tmp_path / "bundle" / "other.log", 3)
    archive = shutil.make_archive(str(tmp_path / "bundle"), "zip", tmp_path / "bundle")
    for path in (archive, archive, write_log(tmp_path / "copy.log", 1, 2)):
        analyse_files([path], night)
    assert list_minutes(night) == [1, 2, 3]


@pytest.mark.parametrize(
    ("minutes", "expected", "names"),
    [((1, 2, 3), [1, 2, 3], [NAME]), ((1,), [1, 2], [NAME]), ((7, 8), [1, 2, 7, 8], [NAME, f"~2/{NAME}"])],
    ids=["grown", "shorter", "different"],
)
def test_a_file_of_the_same_name_loses_and_repeats_no_line(
    night: Path, tmp_path: Path, minutes: tuple[int, ...], expected: list[int], names: list[str]
) -> None:
    for _ in range(2):
        analyse_files([write_log(tmp_path / "second" / NAME, *minutes)], night)
        assert (list_minutes(night), list_sources(night)) == (expected, names)


def test_a_copy_that_was_masked_less_is_replaced(night: Path, tmp_path: Path) -> None:
    text = "INFO [12-04|09:01:01.000] Connecting url=https://admin:made-up-4f9Kq2@example.com/\n"
    for path in (night / "sources" / NAME, tmp_path / "first" / NAME):
        path.write_text(text)
    analyse_files([tmp_path / "first" / NAME], night)
    assert list_sources(night) == [NAME]
    assert not any(b"made-up-4f9Kq2" in content for content in read_tree(night).values())


def test_a_copy_that_the_user_redacted_stays_redacted(night: Path, tmp_path: Path) -> None:
    copy = night / "sources" / NAME
    copy.write_text(copy.read_text().replace("Peer 1", "Peer X"))
    for _ in range(2):
        analyse_files([tmp_path / "first" / NAME], night)
        assert ("Peer X" in copy.read_text(), list_minutes(night)) == (True, [1, 2])


@pytest.mark.parametrize(
    "names", [["misspelt.lgo"], ["binary.log"], ["other.log", "misspelt.lgo"], ["night/sources"]]
)
def test_a_refused_input_leaves_the_folder_unchanged(night: Path, tmp_path: Path, names: list[str]) -> None:
    (tmp_path / "binary.log").write_bytes(b"\x7fELF" + bytes(range(256)) * 4)
    write_log(tmp_path / "other.log", 3)
    before = read_tree(night)
    with pytest.raises(InputError) as error:
        analyse_files([tmp_path / name for name in names], night)
    assert [Path(problem.file).name for problem in error.value.problems] == [Path(names[-1]).name]
    assert read_tree(night) == before


def test_earlier_gaps_are_reported_until_they_are_filled(night: Path, tmp_path: Path) -> None:
    (tmp_path / "empty.log").touch()
    analyse_files([tmp_path / "empty.log", write_log(tmp_path / "b.log", 3)], night)
    assert [file["path"] for file in analyse_files([tmp_path / "b.log"], night).to_dict()["unread"]] == [
        "empty.log"
    ]
    assert not analyse_files([write_log(tmp_path / "empty.log", 4)], night).to_dict()["unread"]


def test_a_statement_stays_and_one_edited_since_needs_consent(night: Path, tmp_path: Path) -> None:
    statement = tmp_path / "statement.yaml"
    statement.write_text(STATEMENT.format("First"))
    analyse_files([statement], night)
    meshlab.load_incident(night).with_details(title="Edited").save(night)
    for path in (statement, write_log(tmp_path / "other.log", 3)):
        assert meshlab.load_incident(path, store=night).details["title"] == "Edited"
    statement.write_text(STATEMENT.format("Second"))
    with pytest.raises(InputError, match=r"statement\.yaml: was edited"):
        analyse_files([statement], night)
    analyse_files([statement], night, overwrite=True)
    assert meshlab.load_incident(night).details["title"] == "Second"
    assert "Edited" in (night / "statement.yaml.bak").read_text()


def test_an_edited_spec_stays_the_incidents_spec(night: Path, tmp_path: Path) -> None:
    analyse_files([tmp_path / "first" / NAME], night, topology=meshlab.load("starter"))
    with (night / "topology.yaml").open("a") as file:
        file.write("# mine\n")
    analyse_files([write_log(tmp_path / "other.log", 3)], night)
    with pytest.raises(InputError, match=r"topology\.yaml: was edited"):
        analyse_files([tmp_path / "other.log"], night, topology=meshlab.load("reference"))
    assert (night / "topology.yaml").read_text().endswith("# mine\n")


def test_a_chat_is_stored_once_and_does_not_widen_its_own_period(tmp_path: Path) -> None:
    write_log(tmp_path / "in" / NAME, 1, 2)
    messages = (
        "2026-12-04 09:05 ann: it is down",
        "2026-12-04 09:55 bob: fixed",
        "2026-12-04 10:40 ann: lunch",
    )
    (tmp_path / "in" / "chat.txt").write_text("\n".join(messages) + "\n")
    for until in (None, None, 1_796_380_000.0):  # The last is 10:26.
        options = {"period": (1_796_300_000.0, until + 3600)} if until else {}
        summary = analyse_files([tmp_path / "in"], tmp_path / "night", year=2026, **options).to_dict()
        assert len(summary["timeline_entries"]) == (3 if until else 2)


def test_a_folder_of_an_earlier_release_gains_evidence(night: Path, tmp_path: Path) -> None:
    (night / INDEX_FILE).unlink()
    (night / "sources.json").write_text(
        json.dumps({"format": "meshlab-sources-1", "unfinished": True, "before": [NAME]})
    )
    analyse_files([write_log(tmp_path / "other.log", 3)], night)
    assert list_minutes(night) == [1, 2, 3]


def test_a_file_put_among_the_sources_is_kept_and_reported(night: Path, tmp_path: Path) -> None:
    mine = write_log(night / "sources" / "other.log", 9)
    summary = analyse_files([write_log(tmp_path / "other.log", 3)], night).to_dict()
    assert ("Peer 9" in mine.read_text(), list_minutes(night)) == (True, [1, 2, 3])
    assert [file["path"] for file in summary["unread"]] == ["other.log"]


def test_a_folder_of_other_files_is_refused(tmp_path: Path) -> None:
    write_log(tmp_path / "theirs" / "sources" / "thesis.txt", 1)
    for _ in range(2):
        with pytest.raises(InputError, match="contains files that meshlab did not write"):
            analyse_files([write_log(tmp_path / NAME, 1)], tmp_path / "theirs")
        (tmp_path / "theirs" / "incident.json").write_text('{"format": "meshlab-incident-1"}')


def test_neither_the_output_nor_what_a_kill_left_is_read_as_evidence(tmp_path: Path) -> None:
    write_log(tmp_path / NAME, 1)
    interrupt(lambda: analyse_files([tmp_path], tmp_path / "killed"), tmp_path, 12, is_killed=True)
    assert list(tmp_path.glob(f"killed/{WORK_PREFIX}*/new/sources/*"))
    for _ in range(2):
        summary = analyse_files([tmp_path], tmp_path / "night").to_dict()
        assert ([file["path"] for file in summary["files"]], summary["unread"]) == ([NAME], [])


def test_a_recording_replaces_no_incident(night: Path, tmp_path: Path) -> None:
    (tmp_path / "first" / "samples.jsonl").write_text("{}\n")
    for folder in (night, tmp_path / "first"):
        with pytest.raises(InputError, match="already has an incident"):
            require_unused_folder(folder)


def test_stored_files_and_their_quotes_are_masked_again(night: Path, tmp_path: Path) -> None:
    line = "WARN [12-04|09:01:01.000] Dial failed url=https://admin:{}@example.com/\n"
    secret = "made-up-4f9Kq2"
    (tmp_path / "old.log").write_text(line.format(secret))
    analyse_files([tmp_path / "old.log"], night)
    meshlab.load_incident(night).with_cause("A peer left", evidence="old.log:1").save(night)
    masked = (night / "sources/old.log").read_text()
    (night / "sources/old.log").write_text(line.format(secret))
    edits = (night / "edits.json").read_text()
    assert masked.strip() in edits
    (night / "edits.json").write_text(edits.replace(masked.strip(), line.format(secret).strip()))

    meshlab.load_incident(night, store=tmp_path / "new")
    summary = analyse_files([write_log(tmp_path / "other.log", 3)], night).to_dict()

    for folder in (night, tmp_path / "new"):
        assert [name for name, content in read_tree(folder).items() if secret.encode() in content] == []
    assert summary["ranking"]["causes"][0]["quote"]["line"] == 1


@pytest.mark.parametrize(
    ("name", "minutes", "expected"),
    [
        (NAME, (5, 6), range(1, 7)),
        (NAME, (0, 1, 2), range(6)),
        ("ethereum-0-0-geth-new.log", (3, 4, 5, 6), range(1, 7)),
        (f"{NAME}.1", (0, 1), (0, 1, 1, 2, 3, 4, 5)),
        ("ethereum-1-0-geth.log", (3, 4, 5), (1, 2, 3, 3, 4, 4, 5, 5)),
    ],
    ids=["later", "earlier", "renamed", "rotated", "another pod"],
)
def test_overlapping_copies_of_a_log_count_once(
    tmp_path: Path, name: str, minutes: tuple[int, ...], expected: range
) -> None:
    analyse_files([write_log(tmp_path / NAME, 1, 2, 3, 4, 5)], tmp_path / "night", year=2026)
    analyse_files([write_log(tmp_path / "second" / name, *minutes)], tmp_path / "night")
    assert list_minutes(tmp_path / "night") == list(expected)


def test_a_later_export_of_pages_or_a_wider_excerpt_adds_only_what_is_new(tmp_path: Path) -> None:
    page = "id,title,created_on,resolved_on\nQ1,Lag,2026-12-04T09:10:00Z,{}\n"
    (tmp_path / "chat.txt").write_text("2026-12-04 05:00 ann: deployed\n2026-12-04 09:15 bob: looking\n")
    for start, resolved in (("T09", ""), ("T05", "2026-12-04T09:30:00Z")):
        (tmp_path / "statement.yaml").write_text(STATEMENT.format("Lag").replace("T09", start))
        (tmp_path / "pages.csv").write_text(page.format(resolved))
        inputs = [tmp_path / name for name in ("chat.txt", "pages.csv", "statement.yaml")]
        summary = analyse_files(inputs, tmp_path / "night").to_dict()
    assert [entry["kind"] for entry in summary["timeline_entries"]] == ["note", "alert", "note", "resolved"]
    assert len(meshlab.load_incident(tmp_path / "night").logs()) == 4


def test_a_new_folder_takes_over_the_spec_the_notes_and_the_edits(night: Path, tmp_path: Path) -> None:
    analyse_files([tmp_path / "first"], night, topology=meshlab.load("starter"))
    meshlab.load_incident(night).with_cause("A peer left").with_details(owner="Platform").save(night)
    (night / "notes.md").write_text("mine")
    analyse_files([night], tmp_path / "new")
    assert meshlab.load_incident(tmp_path / "new").details["owner"] == "Platform"
    old, new = read_tree(night), read_tree(tmp_path / "new")
    assert [name for name in ("topology.yaml", "notes.md", f"sources/{NAME}") if old[name] != new[name]] == []


def test_a_statement_that_does_not_fit_leaves_nothing(night: Path, tmp_path: Path) -> None:
    statement = tmp_path / "statement.yaml"
    statement.write_text(STATEMENT.format("Lag") + 'faults: [{at: "09:10", fail: nowhere}]\n')
    before = read_tree(night)
    for folder in (night, tmp_path / "new"):
        with pytest.raises(InputError, match="nowhere"):
            analyse_files([tmp_path / "first", statement], folder, topology=meshlab.load("starter"))
    assert (read_tree(night), (tmp_path / "new").exists()) == (before, False)
