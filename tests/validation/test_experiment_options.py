"""Tests of the errors that `meshlab validate` reports for invalid options."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest
from typer.testing import CliRunner

from meshlab.commands.cli import app
from meshlab.emulate.processes import binaries
from meshlab.validation.etcd import disk_stall
from meshlab.validation.etcd.trials import check_fault_supported
from meshlab.validation.experiment import CannotValidate, Experiment
from meshlab.validation.mesh.wireguard_binary import ensure_wireguard_binary
from meshlab.validation.options import build_experiment


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"members": 2}, "does not survive the loss of its leader"),
        ({"members": 0}, "--members 0: must be 1 to 9"),
        ({"link_delay": -0.01}, "not be negative"),
        ({"link_delay": 0.001, "jitter": 0.01}, "cannot arrive before it was sent"),
        ({"heartbeat": 1.0, "election": 0.5}, "below --election"),
        ({"heartbeat": 0.1, "election": 0.3}, "less than 5 heartbeats"),
        ({"fault": "meteor"}, "for etcd choose one of kill, "),
        ({"measure": "mood"}, "for etcd choose one of leadership, outage, commit"),
        ({"cut": 5.0}, "applies only to mesh"),
        ({"server": "stand-in"}, "--server applies only"),
        (
            {"system": "mesh", "measure": "traffic", "fault": "partition", "members": 2},
            "--cut 0 s: must be 1 s to 1 h",
        ),
        (
            {"system": "mesh", "measure": "traffic", "fault": "kill", "cut": 9.0},
            "for mesh choose one of partition,",
        ),
        (
            {"system": "api", "measure": "outage", "server": "nginx"},
            "--server nginx: choose one of kube-apiserver,",
        ),
        ({"system": "api", "measure": "commit", "server": "stand-in"}, "for api choose one of outage"),
        ({"repeats": 0}, "at least 1"),
        (
            {"system": "vault", "heartbeat": 5.0, "election": 5.0, "fault": "pause"},
            "for vault choose one of kill, ",
        ),
        ({"system": "vault", "heartbeat": 0.1, "election": 1.0}, "performance_multiplier"),
    ],
)
def test_invalid_experiment_is_rejected(options: dict[str, Any], message: str) -> None:
    with pytest.raises(CannotValidate, match=message):
        Experiment(**options)


@pytest.mark.parametrize(
    ("system", "options", "message"),
    [
        ("mesh", {"members": 3}, "--members does not apply to mesh"),
        ("mesh", {"heartbeat": "50ms"}, "--heartbeat does not apply to mesh"),
        ("vault", {"client_timeout": "2s"}, "--client-timeout does not apply to vault"),
        ("etcd", {"clients": 4}, "--clients applies only to --measure commit"),
    ],
)
def test_inapplicable_option_is_rejected(system: str, options: dict[str, Any], message: str) -> None:
    with pytest.raises(CannotValidate, match=message):
        build_experiment(system, **options)


def test_all_problems_are_reported_together() -> None:
    with pytest.raises(CannotValidate) as caught:
        Experiment(members=0, repeats=0, poll=0.0)
    assert str(caught.value).count(";") >= 2


def test_missing_go_has_install_hint(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("PATH", "")
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    with pytest.raises(CannotValidate, match=r"neither go nor meshlab-wireguard-pairs .* Install Go"):
        ensure_wireguard_binary()
    assert CannotValidate.exit_code == 2


def test_kube_apiserver_is_required_only_if_requested(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setenv("PATH", "")
    monkeypatch.setattr("sys.prefix", str(tmp_path))  # a conda environment is searched too
    monkeypatch.delenv("KUBEBUILDER_ASSETS", raising=False)
    with pytest.raises(binaries.MissingBinary, match="kubernetes-server"):
        build_experiment("api", server="kube-apiserver")
    assert build_experiment("api").server == "stand-in"


def test_disk_stall_needs_kernel_support(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(disk_stall.platform, "machine", lambda: "riscv64")
    with pytest.raises(CannotValidate, match=r"Linux 5.5 .* --fault pause"):
        check_fault_supported(Experiment(fault="disk-stall"))


def test_missing_binary_has_install_hint(monkeypatch: pytest.MonkeyPatch) -> None:
    def raise_missing(name: str) -> None:
        raise binaries.MissingBinary(name)

    monkeypatch.setattr(binaries, "find", raise_missing)
    result = CliRunner().invoke(app, ["validate", "etcd", "--repeats", "1"])
    assert isinstance(result.exception, binaries.MissingBinary)
    assert result.exception.exit_code == 2
    assert "meshlab[emulate]" in str(result.exception)


def test_duration_without_unit_is_rejected() -> None:
    result = CliRunner().invoke(app, ["validate", "etcd", "--link-delay", "10"])
    assert isinstance(result.exception, CannotValidate)
    assert "--link-delay 10" in str(result.exception)


@pytest.mark.parametrize(
    "experiment",
    [
        Experiment(members=5, link_delay=0.01, fault="pause"),
        Experiment(system="mesh", members=2, measure="traffic", fault="restart", cut=20.0),
        Experiment(system="api", measure="outage", server="stand-in"),
    ],
)
def test_experiment_round_trips_through_json(experiment: Experiment) -> None:
    assert Experiment(**json.loads(json.dumps(experiment.as_json()))) == experiment
