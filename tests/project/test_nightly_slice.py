"""Tests that scripts/nightly_slice.py reaches every nightly test that it does not exclude."""

from __future__ import annotations

import importlib
import shutil
import subprocess
from pathlib import Path

import pytest

from support import needs

ROOT = Path(__file__).parents[2]


@pytest.fixture
def script(monkeypatch):
    monkeypatch.syspath_prepend(ROOT / "scripts")
    return importlib.import_module("nightly_slice")


def test_tables_name_files_with_nightly_tests(script) -> None:
    assert {*script.SHARES, *script.EXCLUDED} <= {file.name for file in script.find_nightly_files()}


@pytest.mark.parametrize("count", [1, 7, 32])
def test_each_test_is_in_exactly_one_slice(script, count: int) -> None:
    tests = [f"test_{number}" for number in range(count)]
    selected = {file: [] for file in script.find_nightly_files() if file.name not in script.EXCLUDED}
    for item in script.list_slices():
        selected[item.file] += item.select(tests)
    assert selected and all(found == tests for found in selected.values())


def test_commit_number_is_the_count_or_the_day(script, tmp_path: Path) -> None:
    if not shutil.which("git"):
        needs.skip("a git checkout")

    def git(*arguments: str) -> None:
        identity = ("-c", "user.name=A", "-c", "user.email=a@example.com")
        subprocess.run(["git", *identity, *arguments], cwd=tmp_path, check=True, capture_output=True)

    git("init")
    for _ in range(3):
        git("commit", "--allow-empty", "--message=A", "--date=1980-01-01T12:00:00Z")
    git("clone", "--depth=1", tmp_path.as_uri(), "shallow")
    assert [script.read_commit_number(path) for path in (tmp_path, tmp_path / "shallow")] == [3, 3652]


@pytest.mark.long
def test_only_nightly_tests_are_collected(script) -> None:
    assert script.collect_tests(Path(__file__)) == []
    [test] = script.collect_tests(ROOT / "tests/provision/guard/test_quorum_consistency.py")
    assert test.endswith("::test_etcd_tolerance_is_consistent[5]")
