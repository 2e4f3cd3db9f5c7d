"""Smoke tests for the benchmarks and their summary table."""

from __future__ import annotations

import importlib.util
import json
import os
import subprocess
from pathlib import Path
from types import ModuleType

import pytest

from support.warm_python import start_warm_python

ROOT = Path(__file__).parents[2]
FOLDER = ROOT / "benchmarks"
NAMES = sorted(path.stem for path in FOLDER.glob("*.py") if path.stem not in ("__main__", "common"))
# Kernels compile on first use, which can take minutes on a busy machine.
pytestmark = [pytest.mark.timeout(900), pytest.mark.long]


@pytest.fixture
def runner(monkeypatch: pytest.MonkeyPatch) -> ModuleType:
    """The benchmark runner, imported as a module."""
    monkeypatch.syspath_prepend(FOLDER)
    spec = importlib.util.spec_from_file_location("benchmarks_runner", FOLDER / "__main__.py")
    assert spec is not None and spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


def run(*arguments: str) -> str:
    result = subprocess.run(
        [*start_warm_python(), *arguments], cwd=ROOT, capture_output=True, text=True, check=False
    )
    assert result.returncode == 0, result.stderr[-2000:]
    return result.stdout


@pytest.mark.parametrize("name", NAMES)
def test_benchmark_reports_valid_rows(name: str, runner: ModuleType) -> None:
    documents = [json.loads(line) for line in run(f"benchmarks/{name}.py", "--small").splitlines()]
    assert documents
    for document in documents:
        assert document["benchmark"].split("-")[0] == name
        assert {"versions", "machine", "cpus", "load", "date"} <= set(document["about"])
        assert document["rows"]
        for row in [runner.Row(**row) for row in document["rows"]]:
            assert row.threads >= 1
            assert row.ours is None or row.ours > 0
            if row.theirs is None:
                assert any(word in row.note for word in ("budget", "target", "missing")), row
            else:
                assert row.ratio is not None and row.ratio > 0


def test_summary_includes_machine_and_load() -> None:
    output = run("benchmarks", "startup", "--small")
    above, table, below = output.strip().split("\n\n")
    assert above.startswith("== startup\n{")
    assert table.split()[:7] == ["what", "ours", "theirs", "ratio", "unit", "threads", "note"]
    assert "import meshlab" in table
    assert f"{os.cpu_count()} CPUs" in below
    assert "load before" in below and "python 3" in below


def test_failed_benchmark_fails_run(runner: ModuleType, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(runner, "FOLDER", ROOT / "nowhere")
    with pytest.raises(SystemExit, match="raft ended with exit code"):
        runner.run_benchmark("raft", small=True)


def test_ratio_is_speedup(runner: ModuleType) -> None:
    assert runner.Row("a time", 2.0, 6.0, "s").ratio == 3
    assert runner.Row("a rate", 6.0, 2.0, "million/s").ratio == 3
    assert runner.Row("a time, theirs faster", 6.0, 2.0, "s").ratio == pytest.approx(1 / 3)
    assert runner.Row("nothing beside it", 6.0, None, "s").ratio is None


def test_table_notes_missing_tools(runner: ModuleType) -> None:
    rows = [runner.Row("fault trees", None, None, "s", note="missing: SCRAM"), runner.Row("b", 1, 4, "s")]
    head, missing, other = runner.format_table(rows).splitlines()
    assert missing.endswith("missing: SCRAM")
    assert missing.split()[2:5] == ["-", "-", "-"]
    assert other.split() == ["b", "1", "4", "4", "s", "1"]
    assert head.startswith("what")


def test_make_bench_runs_all_benchmarks() -> None:
    recipe = (ROOT / "Makefile").read_text().split("\nbench:")[1].split("\n\n")[0]
    assert recipe.strip().endswith("python benchmarks")
