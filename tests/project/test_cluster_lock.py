"""Parallel workers never run two emulated clusters at once."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

TESTS = Path(__file__).parents[1]
pytest_plugins = ["pytester"]


@pytest.mark.long
def test_lock_is_held_for_the_life_of_a_shared_cluster(pytester: pytest.Pytester) -> None:
    pytester.maketxtfile(slow="")
    pytester.makeconftest((TESTS / "conftest.py").read_text(encoding="utf-8"))
    pytester.makeini("[pytest]\nmarkers = embedded")
    shutil.copytree(TESTS / "support", pytester.path / "support")
    source = """
        import fcntl, pytest

        pytestmark = pytest.mark.embedded

        def assert_locked():
            with open("support/cluster_lock.py") as file, pytest.raises(BlockingIOError):
                fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)

        @pytest.fixture(scope="module")
        def cluster():
            assert_locked()
            with open("slow.txt") as running:
                fcntl.flock(running, fcntl.LOCK_EX | fcntl.LOCK_NB)  # fails if another cluster is running
                yield
            assert_locked()

        @pytest.mark.parametrize("case", range(5))
        def test_cluster(cluster, case):
            assert_locked()
    """
    pytester.makepyfile(test_first=source, test_second=source, test_third=source)
    pytester.runpytest_subprocess("-n", "2", "--dist", "loadfile").assert_outcomes(passed=15)
