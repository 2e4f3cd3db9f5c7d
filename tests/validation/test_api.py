"""Tests of API validation: the simulated side, and a short run with emulated API servers on real etcd."""

from __future__ import annotations

import json
from pathlib import Path

import numpy as np
import pytest
from result_schema import validate_result
from typer.testing import CliRunner

from meshlab.commands.cli import app
from meshlab.validation.api.model import ApiModel
from meshlab.validation.etcd.host_measurements import HostMeasurements
from meshlab.validation.experiment import Experiment
from support.processes import find_descendants

IDLE_HOST = HostMeasurements(fsync=[1e-3] * 200, ask=[2e-4] * 200, put=[1e-3] * 200)


def make_experiment(**more: float) -> Experiment:
    return Experiment(system="api", measure="outage", server="stand-in", **{"client_timeout": 10.0, **more})  # type: ignore[arg-type]


def test_writes_wait_for_timeout_and_reads_for_leader() -> None:
    trials = list(ApiModel(make_experiment(), IDLE_HOST).simulate_trials(100))
    writes = [t for trial in trials for t in trial.outages]
    assert writes == pytest.approx([7.001] * 100, abs=0.05)
    reads = np.array([trial.read_outages[0] for trial in trials])
    leaders = np.array([trial.leader_after for trial in trials])
    assert np.all(np.abs(reads - leaders) < 0.1) and 0.9 < np.median(reads) < 1.5


def test_short_client_timeout_shortens_the_outage() -> None:
    """The client retries every second, and the first attempt after the election succeeds."""
    outages = [
        t
        for trial in ApiModel(make_experiment(client_timeout=1.0), IDLE_HOST).simulate_trials(100)
        for t in trial.outages
    ]
    assert all(0.7 < t < 4.1 for t in outages) and np.median(outages) == pytest.approx(2.0, abs=0.3)


@pytest.mark.long
def test_leader_kill_produces_a_full_comparison(tmp_path: Path) -> None:
    options = ["validate", "api", "--server", "stand-in", "--repeats", "1", "--simulations", "100"]
    result = CliRunner().invoke(
        app, [*options, "--client-timeout", "1s", "--output", str(tmp_path), "--json"]
    )
    assert result.exit_code == 0, result.output
    document = json.loads(result.stdout)
    validate_result(document)
    assert document["versions"]["API server"] == "stand-in"
    assert len(document["real"]["outage_ms"]) == len(document["real"]["read_outage_ms"]) == 2
    assert all(0 < t < 17_000 for t in document["real"]["outage_ms"])
    assert {"outage_ms", "read_outage_ms"} <= document["comparison"].keys()
    assert not find_descendants(None, lambda process: "etcd" in process.name())
