"""Tests of mesh validation: event analysis, the simulated side, and a short run with real WireGuard."""

from __future__ import annotations

import json
import random
import shutil
from pathlib import Path

import numpy as np
import pytest
from result_schema import validate_result
from typer.testing import CliRunner

from meshlab.commands.cli import app
from meshlab.validation.experiment import CannotValidate, Experiment
from meshlab.validation.mesh.model import MeshModel
from meshlab.validation.mesh.trials import PairEvent, parse_events, schedule_pairs, summarize_trial
from support import needs


def make_experiment(fault: str = "partition", cut: float = 200.0) -> Experiment:
    return Experiment(system="mesh", members=2, measure="traffic", fault=fault, cut=cut, poll=0.1)


def make_events(*extra: PairEvent) -> list[PairEvent]:
    events = [
        PairEvent(0, 1, "handshake", 5.0),
        PairEvent(0, 1, "handshake", 125.0),
        PairEvent(0, 0, "cut", 250.0),
        PairEvent(0, 0, "noticed", 265.1),
        PairEvent(0, 0, "heal", 450.0),
        PairEvent(0, 0, "handshake", 452.0),
        PairEvent(0, 0, "resumed", 452.1, 249.9),
        PairEvent(0, 1, "resumed", 452.2, 305.0),
    ]
    return sorted([*events, *extra], key=lambda event: event.t)


def test_trial_times_are_relative_to_cut_and_heal() -> None:
    trial = summarize_trial(
        make_events(), make_experiment("partition-one-way"), first_check_time=10.0, check_interval_s=30.0
    )
    assert (trial.key_age, trial.renewals) == (125.0, [120.0])
    assert trial.back_after == pytest.approx(2.2) and trial.black_hole == pytest.approx(202.2)
    assert trial.carried_on == pytest.approx(55.0)  # 180 s after the handshake at 125 s
    assert trial.noticed == pytest.approx(15.1)
    # The handshake is 275 s old at 400 s, which coincides with a check (10, 40, ..., 400 s).
    assert trial.marked_down == pytest.approx(150.0)


def test_gap_from_host_load_is_ignored() -> None:
    busy = PairEvent(0, 1, "resumed", 270.9, 270.0)
    assert summarize_trial(
        make_events(busy), make_experiment("partition-one-way"), 10.0, 30.0
    ).carried_on == pytest.approx(55.0)


def test_unbroken_direction_recovers_at_heal() -> None:
    events = [event for event in make_events() if event.side == 0 or event.kind != "resumed"] + [
        PairEvent(0, 1, "last", 464.0)
    ]
    trial = summarize_trial(events, make_experiment("partition-one-way"), 10.0, 30.0)
    assert trial.back_after == pytest.approx(2.1) and trial.carried_on == pytest.approx(200.0)


def test_program_error_is_reported() -> None:
    with pytest.raises(CannotValidate, match="orders: no such file"):
        parse_events("orders: no such file\n")


def test_schedules_cover_rekey_and_retry_phases() -> None:
    plans = schedule_pairs(make_experiment(), 200, random.Random(1))
    starts = [p.start for p in plans]
    extra = [p.heal - p.cut - 200.0 for p in plans]
    assert min(starts) < 5 and max(starts) > 115 and min(extra) < 0.5 and max(extra) > 9.5
    assert all(p.cut - p.join > 120 for p in plans), "keys have been renewed once"


def test_long_partition_adds_a_handshake_retry() -> None:
    """Expect the maximum of two U(0, 0.1 s) after a short cut, and the minimum of two U(0, 5.334 s) after a
    long one.

    Tolerances are five standard errors, for about one false failure in a million.
    """
    short = [t.back_after for t in MeshModel(make_experiment(cut=30.0)).simulate_trials(400)]
    assert np.mean(short) == pytest.approx(0.1 * 2 / 3, abs=5 * 0.0236 / 20)
    long = [t.back_after for t in MeshModel(make_experiment(cut=200.0)).simulate_trials(400)]
    assert np.mean(long) == pytest.approx(5.334 / 3, abs=5 * 1.257 / 20)
    one_way = [t.back_after for t in MeshModel(make_experiment("partition-one-way")).simulate_trials(400)]
    assert np.mean(one_way) == pytest.approx(5.334 / 2, abs=5 * 1.54 / 20)


def test_restarted_peer_handshakes_immediately() -> None:
    recovery_times = [t.back_after for t in MeshModel(make_experiment("restart", 20.0)).simulate_trials(100)]
    assert max(t for t in recovery_times if t is not None) <= 0.1 + 1e-9


@pytest.mark.long
@pytest.mark.skipif(
    shutil.which("go") is None and shutil.which("meshlab-wireguard-pairs") is None,
    reason=needs.format_skip_reason("Go", "wireguard-go is built with it"),
)
@pytest.mark.nightly
def test_real_peers_reconnect_after_restart(tmp_path: Path) -> None:
    options = [
        "validate",
        "mesh",
        "--fault",
        "restart",
        "--cut",
        "2s",
        "--repeats",
        "4",
        "--simulations",
        "100",
    ]
    result = CliRunner().invoke(app, [*options, "--output", str(tmp_path), "--json"])
    if isinstance(result.exception, CannotValidate) and "could not be built" in str(result.exception):
        needs.skip("Go", f"wireguard-go cannot be had: {result.exception}")
    assert result.exit_code == 0, result.output
    document = json.loads(result.stdout)
    validate_result(document)
    assert document["versions"]["wireguard-go"].startswith("0.0.")
    assert len(document["real"]["back_ms"]) == 4
    assert all(t > 0 for t in document["real"]["back_ms"])
