"""The committed validation results must be complete and match contributing/validation.md."""

from __future__ import annotations

import importlib.util
import json
import statistics
from pathlib import Path
from types import ModuleType

import pytest
from result_schema import validate_result

from meshlab.validation import results
from meshlab.validation.experiment import Experiment
from meshlab.validation.runner import simulate_samples

ROOT = Path(__file__).resolve().parents[2]
RESULTS = sorted((ROOT / "data" / "validation").glob("*.json"))


@pytest.fixture(scope="module")
def script() -> ModuleType:
    spec = importlib.util.spec_from_file_location("validation_script", ROOT / "scripts" / "validation.py")
    assert spec is not None and spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


def test_every_fault_has_a_result() -> None:
    covered = {(d["system"], d["fault"]) for d in (json.loads(p.read_text())["setting"] for p in RESULTS)}
    for fault in ("kill", "kill-follower", "pause", "partition", "partition-one-way", "disk-stall"):
        assert ("etcd", fault) in covered
    for fault in ("partition", "partition-one-way", "restart"):
        assert ("mesh", fault) in covered
    for fault in ("kill", "kill-machine"):
        assert ("api", fault) in covered
    for fault in ("kill", "kill-before-promotion", "full-restart", "seal-after-restart"):
        assert ("vault", fault) in covered


@pytest.mark.parametrize("path", RESULTS, ids=[p.stem for p in RESULTS])
def test_result_is_valid_and_named_by_slug(path: Path) -> None:
    document = json.loads(path.read_text())
    validate_result(document)
    assert Experiment(**document["setting"]).slug == path.stem
    assert path.stat().st_size < 60_000


def test_validation_page_is_up_to_date(script: ModuleType) -> None:
    for path, text in script.render_files().items():
        assert path.read_text() == text, "run: python scripts/validation.py write"


def test_results_meet_leadership_targets(script: ModuleType) -> None:
    goals = dict(results.evaluate_targets(results.load_compared_results()))
    kills = next(results for title, results in goals.items() if title.startswith("etcd leader kill, 3 and 5"))
    assert len(kills) >= 4 and sum(met for _, _, met in kills) >= 4
    vault = next(results for title, results in goals.items() if title.startswith("Vault"))
    assert vault and all(met for _, _, met in vault)


@pytest.mark.parametrize("name", ["etcd-3-commit-1-100-1000-delay0", "etcd-5-commit-64-100-1000-delay1"])
def test_published_commit_latency_is_that_of_the_current_model(name: str) -> None:
    document = json.loads((ROOT / "data" / "validation" / f"{name}.json").read_text())
    published = document["simulated"]["latency_ms"][0]["value"]
    assert statistics.median(simulate_samples(document)["latency_ms"]) == pytest.approx(published, rel=0.01)
