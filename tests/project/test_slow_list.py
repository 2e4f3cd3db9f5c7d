"""Tests that tests/slow.txt names existing tests, and marks exactly those."""

from __future__ import annotations

import re
import shutil
from pathlib import Path

import pytest

TESTS = Path(__file__).parents[1]
pytest_plugins = ["pytester"]


def is_stale(entry: str) -> bool:
    file, _, function = entry.partition("::")
    if not (TESTS / file).is_file():
        return True
    functions = re.findall(r"^def (test_\w+)", (TESTS / file).read_text(encoding="utf-8"), re.MULTILINE)
    return bool(function) and function not in functions


def test_every_entry_exists() -> None:
    lines = (TESTS / "slow.txt").read_text(encoding="utf-8").splitlines()
    stale = [line for line in lines if line and not line.startswith("#") and is_stale(line)]
    assert not stale, "rename or remove these lines of tests/slow.txt:\n" + "\n".join(stale)


@pytest.mark.parametrize(
    "entry",
    [
        "project",
        "project/test_removed.py",
        "project/test_slow_list.py::test_every_entry",
        "project/test_slow_list.py::test_every_entry_exists[case]",
    ],
)
def test_stale_entry_is_detected(entry: str) -> None:
    assert is_stale(entry)


@pytest.mark.long
def test_listed_files_and_functions_are_long(pytester: pytest.Pytester) -> None:
    pytester.maketxtfile(slow="# comment\ntest_whole.py\n\ntest_part.py::test_slow")
    pytester.makeconftest((TESTS / "conftest.py").read_text(encoding="utf-8"))
    pytester.makeini("[pytest]\nmarkers = long")
    shutil.copytree(TESTS / "support", pytester.path / "support")
    source = """
        import pytest

        @pytest.mark.parametrize("case", [1, 2])
        def test_slow(case): pass

        def test_slow_start(): pass
    """
    pytester.makepyfile(test_whole=source, test_part=source)
    result = pytester.runpytest_subprocess("-v", "-n", "2", "-m", "not long")
    result.assert_outcomes(passed=1)
    result.stdout.fnmatch_lines(["*PASSED test_part.py::test_slow_start*"])
