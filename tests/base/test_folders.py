"""The writer of files and folders loses nothing, and replaces the user's work only with consent."""

from __future__ import annotations

import hashlib
import json
import os
import signal
import stat
import subprocess
import sys
import tracemalloc
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from meshlab.base.folders import add_files, recover_folder, replace_file, write_document, write_folder
from meshlab.base.folders.generated import INDEX_FILE
from meshlab.base.folders.staging import WORK_PREFIX
from meshlab.model import InputError
from support.interrupted_writes import (
    check_interrupted_writes,
    count_writes,
    interrupt,
    read_tree,
    run_in_new_process,
)

FIRST = {"a.yaml": "a: 1\n" * 20, "old/b.yaml": "b: 1\n" * 20, "z.yaml": "z: 1\n" * 20}
SECOND = {"a.yaml": "a: 2\n" * 20, "new/c.yaml": "c: 2\n" * 20, "z.yaml": "z: 2\n" * 20}


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    write_folder(tmp_path / "out", FIRST)
    (tmp_path / "out" / "mine.txt").write_text("mine")
    return tmp_path / "out"


def list_refused(error: pytest.ExceptionInfo[InputError]) -> list[str]:
    return [Path(problem.file).name for problem in error.value.problems]


def kill_between_renames(folder: Path) -> None:
    """Leave the second `a.yaml` beside the first `z.yaml`."""

    def write_until_killed() -> None:
        def kill(event: str, arguments: tuple[object, ...]) -> None:
            if event == "os.rename" and str(arguments[1]) == str(folder / "z.yaml"):
                os.kill(os.getpid(), signal.SIGKILL)

        sys.addaudithook(kill)
        write_folder(folder, SECOND)

    assert interrupt(write_until_killed, folder, sys.maxsize, is_killed=True) == -signal.SIGKILL
    assert (folder / "a.yaml").read_text() == SECOND["a.yaml"]
    assert (folder / "z.yaml").read_text() == FIRST["z.yaml"]


def interrupt_each_write(folder: Path) -> None:
    (folder / "z.yaml").write_text("edited")
    assert check_interrupted_writes(lambda: write_folder(folder, SECOND, overwrite=True), folder) > 20
    assert (folder / "z.yaml.bak").read_text() == "edited"


def test_no_interruption_loses_anything(folder: Path) -> None:
    run_in_new_process(interrupt_each_write, folder)


def test_no_interruption_cuts_a_single_file(folder: Path) -> None:
    check_interrupted_writes(lambda: replace_file(folder / "mine.txt", "new\n" * 20), folder)


def test_the_harness_catches_a_plain_write(folder: Path) -> None:
    with pytest.raises(AssertionError, match=r"mine\.txt is damaged"):
        check_interrupted_writes(lambda: (folder / "mine.txt").write_text("new\n" * 20), folder)


def interrupt_each_recovery(folder: Path) -> None:
    before = read_tree(folder)
    kill_between_renames(folder)
    for write in range(count_writes(lambda: recover_folder(folder), folder)):
        kill_between_renames(folder)
        interrupt(lambda: recover_folder(folder), folder, write, is_killed=True)
        recover_folder(folder)
        assert {name: data for name, data in read_tree(folder).items() if WORK_PREFIX not in name} == before
        write_folder(folder, FIRST)


def test_an_interrupted_recovery_can_be_repeated(folder: Path) -> None:
    run_in_new_process(interrupt_each_recovery, folder)


def test_recovery_keeps_an_edit_made_after_the_kill(folder: Path) -> None:
    kill_between_renames(folder)
    (folder / "a.yaml").write_text("edited")
    recover_folder(folder)
    assert (folder / "a.yaml").read_text() == "edited"
    assert (folder / "a.yaml.bak").read_text() == FIRST["a.yaml"]


def test_git_ignores_what_a_kill_leaves(folder: Path) -> None:
    kill_between_renames(folder)
    subprocess.run(["git", "init", "-q", folder], check=True)
    listing = subprocess.check_output(["git", "-C", folder, "status", "--porcelain", "-uall"], text=True)
    assert list(folder.glob(f"{WORK_PREFIX}*"))
    assert WORK_PREFIX not in listing


def test_one_refusal_names_every_file_and_changes_nothing(folder: Path) -> None:
    (folder / "a.yaml").write_text("edited")
    before = read_tree(folder)
    with pytest.raises(InputError, match="--overwrite") as error:
        write_folder(folder, SECOND | {"mine.txt": "generated"})
    assert list_refused(error) == ["a.yaml", "mine.txt"]
    assert read_tree(folder) == before


def test_no_backup_replaces_another(folder: Path) -> None:
    for text, backup in (("first edit", "a.yaml.bak"), ("second edit", "a.yaml.2.bak")):
        (folder / "a.yaml").write_text(text)
        assert write_folder(folder, SECOND, overwrite=True).backups == {"a.yaml": backup}
    assert (folder / "a.yaml.bak").read_text() == "first edit"


def test_only_unedited_files_are_removed(folder: Path) -> None:
    (folder / "z.yaml").write_text("edited")
    written = write_folder(folder, {"a.yaml": "a"}, overwrite=True)
    assert (written.removed, written.kept) == (("old/b.yaml",), ("z.yaml",))
    assert sorted(path.name for path in folder.iterdir()) == [INDEX_FILE, "a.yaml", "mine.txt", "z.yaml"]


def test_what_git_converts_is_no_edit(folder: Path) -> None:
    digest = hashlib.sha256(FIRST["a.yaml"].encode()).hexdigest()
    assert json.loads((folder / INDEX_FILE).read_text())["a.yaml"] == f"sha256:{digest}"
    (folder / "a.yaml").write_text(FIRST["a.yaml"], encoding="utf-8-sig", newline="\r\n")
    assert not write_folder(folder, SECOND).backups


def test_shared_files_need_no_consent_and_are_never_removed(folder: Path) -> None:
    write_folder(folder, {"mine.txt": "mine, and more"}, shared=["mine.txt", "a.yaml"])
    assert set(read_tree(folder)) == {INDEX_FILE, "mine.txt", "a.yaml"}


def test_vouched_files_get_a_backup_and_are_never_removed(folder: Path) -> None:
    (folder / INDEX_FILE).unlink()
    written = write_folder(folder, SECOND, unindexed=FIRST)
    assert (list(written.backups), written.kept) == (["a.yaml", "z.yaml"], ("old/b.yaml",))


@pytest.mark.parametrize("text", ["<<<<<<< HEAD", "[]", '{"a.yaml": 1}'])
def test_a_damaged_index_vouches_for_nothing(folder: Path, text: str) -> None:
    (folder / INDEX_FILE).write_text(text)
    with pytest.raises(InputError, match="did not write"):
        write_folder(folder, SECOND)


def test_an_index_removes_nothing_outside_its_folder(folder: Path) -> None:
    outside = folder.parent / "outside"
    outside.write_text("x")
    (folder / "link").symlink_to(folder.parent)
    digest = f"sha256:{hashlib.sha256(b'x').hexdigest()}"
    (folder / INDEX_FILE).write_text(
        json.dumps(dict.fromkeys(("../outside", str(outside), "link/outside"), digest))
    )
    assert write_folder(folder, {}).removed == ()
    assert outside.exists()


def test_a_read_only_file_is_refused_even_with_consent(folder: Path) -> None:
    (folder / "z.yaml").chmod(0o444)
    before = read_tree(folder)
    with pytest.raises(InputError, match="read-only"):
        write_folder(folder, SECOND, overwrite=True)
    with pytest.raises(InputError, match="read-only"):
        replace_file(folder / "z.yaml", "new")
    assert read_tree(folder) == before


def test_modes_are_kept_and_private_files_are_private(folder: Path) -> None:
    (folder / "a.yaml").chmod(0o750)
    (folder / "z.yaml").chmod(0o644)
    write_folder(folder, SECOND | {"z.yaml": FIRST["z.yaml"]}, private=["z.yaml", "new/c.yaml"])
    assert [stat.S_IMODE((folder / name).stat().st_mode) for name in SECOND] == [0o750, 0o600, 0o600]


def test_links_inside_the_folder_are_never_written_through(folder: Path, tmp_path: Path) -> None:
    outside = tmp_path / "outside"
    outside.mkdir()
    (folder / "new").symlink_to(outside)
    (folder / "a.yaml").replace(outside / "a.yaml")
    (folder / "a.yaml").symlink_to(outside / "a.yaml")
    with pytest.raises(InputError) as error:
        write_folder(folder, SECOND)
    assert list_refused(error) == ["a.yaml", "new"]
    write_folder(folder, {"a.yaml": "new"}, overwrite=True)
    assert read_tree(outside) == {"a.yaml": FIRST["a.yaml"].encode()}
    assert (folder / "a.yaml.bak").is_symlink()


def test_the_folder_may_be_a_link_or_the_working_directory(
    folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    link = folder.with_name("link")
    link.symlink_to(folder)
    assert write_folder(link, SECOND).removed == ("old/b.yaml",)
    monkeypatch.chdir(folder)
    assert write_folder(Path(), FIRST).removed == ("new/c.yaml",)
    assert link.is_symlink()


def test_a_file_system_without_hard_links_works(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: object, **__: object) -> None:
        raise PermissionError

    monkeypatch.setattr(os, "link", refuse)
    check_interrupted_writes(lambda: write_folder(folder, SECOND), folder, sample=8)


def test_simultaneous_writers_do_not_mix(tmp_path: Path) -> None:
    versions = [dict.fromkeys(("a", "b", f"only-{number}"), f"{number}") for number in range(8)]
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda files: write_folder(tmp_path / "out", files), versions))
    assert {path.name: path.read_text() for path in (tmp_path / "out").glob("[!.]*")} in versions


def test_large_files_are_streamed(folder: Path, tmp_path: Path) -> None:
    large = tmp_path / "large"
    large.write_bytes(b"0123456789abcde\n" * (1 << 20))
    tracemalloc.start()
    try:
        write_folder(folder, {"large": large})
        assert tracemalloc.get_traced_memory()[1] < large.stat().st_size / 2
    finally:
        tracemalloc.stop()


def test_output_of_a_release_without_an_index_is_replaced_with_a_backup(tmp_path: Path) -> None:
    (tmp_path / "plan.md").write_text("Written by meshlab")
    add_files(tmp_path, {"plan.md": "Written by meshlab again"})
    write_document({tmp_path / "plan.md": "new"})
    assert set(read_tree(tmp_path)) >= {"plan.md.bak", "plan.md.2.bak"}
    (tmp_path / "night.md").write_text("[Appendix](night-appendix.md)")
    write_document({tmp_path / "night.md": "new", tmp_path / "night-appendix.md": "new"})
    assert "Appendix" in (tmp_path / "night.md.bak").read_text()
    (tmp_path / "notes.md").write_text("mine")
    with pytest.raises(InputError, match="did not write"):
        write_document({tmp_path / "notes.md": "new"})
    with pytest.raises(InputError, match="did not write"):
        add_files(tmp_path, {"notes.md": "new"})
