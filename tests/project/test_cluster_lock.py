"""No other test runs at the same time as an emulated cluster."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

TESTS = Path(__file__).parents[1]
pytest_plugins = ["pytester"]
CLUSTER_TESTS = """
    import fcntl, pytest

    def assert_exclusive():
        with open("support/cluster_lock.py") as file, pytest.raises(BlockingIOError):
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)

    @pytest.fixture(scope="module")
    def cluster():
        assert_exclusive()
        with open("slow.txt") as running:
            fcntl.flock(running, fcntl.LOCK_EX | fcntl.LOCK_NB)  # fails if another cluster is running
            yield
        assert_exclusive()

    @pytest.mark.embedded
    @pytest.mark.parametrize("case", range(5))
    def test_cluster(cluster, case):
        assert_exclusive()
"""
OTHER_TESTS = """
    import fcntl, pytest

    def test_other():
        with open("support/cluster_lock.py") as file:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
            with pytest.raises(BlockingIOError):
                fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
"""


@pytest.mark.long
def test_clusters_exclude_all_tests_and_other_tests_exclude_only_clusters(pytester: pytest.Pytester) -> None:
    pytester.maketxtfile(slow="")
    pytester.makeconftest((TESTS / "conftest.py").read_text(encoding="utf-8"))
    pytester.makeini("[pytest]\nmarkers = embedded")
    shutil.copytree(TESTS / "support", pytester.path / "support")
    pytester.makepyfile(test_first=CLUSTER_TESTS, test_second=CLUSTER_TESTS, test_third=OTHER_TESTS)
    pytester.runpytest_subprocess("-n", "2", "--dist", "loadfile").assert_outcomes(passed=11)
    order = pytester.runpytest_subprocess("--collect-only", "-q").outlines
    assert order[0] == "test_third.py::test_other"
