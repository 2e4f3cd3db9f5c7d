"""The `triage`, `incident` and `advise` commands on saved logs."""

from __future__ import annotations

import os
import signal
import socket
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from command_line import CliResult

from fakes.sample_evidence import write_evidence
from meshlab.incident.pipeline import analyse_files
from support.clock import WAIT_TIMEOUT_S, until
from support.interrupted_writes import read_tree


@pytest.fixture
def saved_logs(tmp_path: Path) -> Path:
    return write_evidence(tmp_path / "night")


@pytest.fixture
def incident_folder(saved_logs: Path, tmp_path: Path) -> Path:
    analyse_files([saved_logs], tmp_path / "incident")
    return tmp_path / "incident"


def test_triage_reports_findings_and_missing_evidence(
    meshlab: Callable[..., CliResult], saved_logs: Path
) -> None:
    output = meshlab("triage", str(saved_logs), "--verbose").stdout
    lines = {line[:8].strip(): line[9:] for line in output.splitlines() if line[:1].strip()}
    assert "10:00:02" in lines["episode"] and "cp-2" in lines["causes"]
    assert "cp-1, cp-2" in lines["members"] and "leader: cp-2" in lines["members"]
    assert any("vault-1 sealed" in line and "10:01:03" in line for line in output.splitlines())
    assert "no logs for cp-1" in output and "riddle.txt: 1 of 1 " in output


def test_triage_removes_temporary_files(
    meshlab: Callable[..., CliResult], saved_logs: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "passing").mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "passing"))
    before = sorted(tmp_path.rglob("*"))
    assert meshlab("triage", str(saved_logs), "--json").document["findings"]
    assert sorted(tmp_path.rglob("*")) == before


def test_triage_removes_temporary_files_on_sigterm(tmp_path: Path) -> None:
    temp_dir = tmp_path / "passing"
    temp_dir.mkdir()
    command = [sys.executable, "-m", "meshlab", "triage", "-"]
    with subprocess.Popen(
        command, stdin=subprocess.PIPE, env={**os.environ, "TMPDIR": str(temp_dir)}
    ) as process:
        until(lambda: list(temp_dir.glob("meshlab-*/incident/*")), "the folder that is made in passing")
        process.terminate()
        assert process.wait(WAIT_TIMEOUT_S) == 128 + signal.SIGTERM
    assert list(temp_dir.iterdir()) == []


def test_triage_of_incident_folder_matches_explain(
    meshlab: Callable[..., CliResult], incident_folder: Path
) -> None:
    result = meshlab("triage", str(incident_folder))
    assert result.stdout == meshlab("incident", str(incident_folder)).stdout
    assert result.stderr == ""  # nothing was read again


@pytest.mark.usefixtures("few_replicates")
def test_cause_is_based_on_log_lines(meshlab: Callable[..., CliResult], incident_folder: Path) -> None:
    result = meshlab("incident", str(incident_folder), "--json").document
    assert result["causes"][0]["kind"] == "slow-disk"
    assert result["causes"][0]["for"][0]["file"] == "etcd-cp-2.log"
    probabilities = [
        *(cause["probability"] for cause in result["causes"]),
        result["none_of_these"],
        result["nothing_failed"],
    ]
    assert sum(probabilities) == pytest.approx(1.0)
    assert result["impact"]["etcd"]["away"] is None and result["simulation"]["assumed"]
    output = " ".join(meshlab("incident", str(incident_folder)).stdout.split())
    assert (
        result["causes"][0]["name"] in output and f"{result['causes'][0]['confidence']} confidence" in output
    )
    assert "nothing failed" not in output


@pytest.mark.usefixtures("few_replicates", "without_figures")
def test_log_report_is_written_as_html_and_markdown(
    meshlab: Callable[..., CliResult], incident_folder: Path, tmp_path: Path
) -> None:
    assert meshlab("incident", str(incident_folder), "--report", str(tmp_path / "night.html")).returncode == 0
    assert "the disk of cp-2 is slow" in (tmp_path / "night.html").read_text()
    assert "(incident/sources/etcd-cp-2.log#L1)" in (tmp_path / "night.md").read_text()


@pytest.mark.parametrize("command", [("triage",), ("incident", "ingest")])
def test_unreadable_files_are_an_error(
    meshlab: Callable[..., CliResult], command: tuple[str, ...], tmp_path: Path
) -> None:
    (tmp_path / "core").write_bytes(bytes(range(256)) * 20)
    options = ("-o", str(tmp_path / "made")) if "ingest" in command else ()
    result = meshlab(*command, str(tmp_path / "core"), str(tmp_path / "gone.log"), *options)
    assert result.returncode == 2
    assert "core: is a binary" in result.stderr and "gone.log: does not exist" in result.stderr


def test_calibrate_rejects_imported_logs(
    meshlab: Callable[..., CliResult], incident_folder: Path, tmp_path: Path
) -> None:
    """A machine without saved logs would otherwise count as healthy for the whole period."""
    out = str(tmp_path / "learnt.yaml")
    result = meshlab("calibrate", "data/reference.yaml", "--from", str(incident_folder), "-o", out)
    assert (result.returncode, "imported from logs" in result.stderr) == (2, True)


def test_serve_rejects_existing_file_and_busy_port(
    meshlab: Callable[..., CliResult], incident_folder: Path, tmp_path: Path
) -> None:
    kubeconfig = tmp_path / "config"
    kubeconfig.write_text("my clusters")
    refused = meshlab("incident", "serve", str(incident_folder), "-o", str(kubeconfig))
    assert (refused.returncode, kubeconfig.read_text()) == (2, "my clusters")
    with socket.create_server(("127.0.0.1", 0)) as other:
        port = other.getsockname()[1]
        taken = meshlab(
            "incident", "serve", str(incident_folder), "-o", str(tmp_path / "new"), "--port", str(port)
        )
    assert taken.returncode != 0 and f"cannot listen on 127.0.0.1:{port}" in taken.stderr


def run_advise(meshlab: Callable[..., CliResult], *options: str) -> Any:
    return meshlab("advise", "data/reference.yaml", *options, "--json").document


def test_advice_depends_on_component_state(meshlab: Callable[..., CliResult]) -> None:
    sealed = run_advise(meshlab, "--state", "master-2=sealed")
    etcd, vault = sealed["groups"]
    assert (etcd["margin"], vault["margin"], vault["actions"]) == (1, 0, [])
    assert "unseal master-2" in sealed["advice"][0]["do"]
    removed = run_advise(meshlab, "--state", "master-2=removed")
    assert [group["margin"] for group in removed["groups"]] == [0, 1]
    assert "do not bootstrap" in removed["advice"][0]["never"]

    etcd, vault = run_advise(meshlab, "--down", "vault,etcd")["groups"]
    assert etcd["actions"][0]["exposed_s"] is None
    assert vault["actions"][0]["exposed_s"]["mid"] > 600
    both = run_advise(meshlab, "--down", "master-2", "--state", "master-2=sealed")
    assert all(group["actions"] for group in both["groups"])
    refused = meshlab("advise", "data/reference.yaml", "--state", "master-2=seald")
    assert refused.returncode == 2 and "master-2=sealed" in refused.stderr
    twice = meshlab("advise", "data/reference.yaml", "--incident", "then", "--target", "embedded")
    assert twice.returncode == 2 and "combined with --incident" in twice.stderr


def test_advice_uses_final_state_of_incident(meshlab: Callable[..., CliResult], tmp_path: Path) -> None:
    (tmp_path / "vault-master-1.log").write_text("2026-05-02T03:00:05.000Z [INFO]  core: vault is sealed\n")
    folder = str(tmp_path / "incident")
    assert (
        meshlab("incident", "ingest", str(tmp_path), "-o", folder, "--spec", "data/reference.yaml").returncode
        == 0
    )
    assert run_advise(meshlab, "--incident", folder)["states"] == {"master-1": "sealed"}


@pytest.mark.parametrize(
    ("refusing", "states", "expected_caveat"),
    [(["vault-1"], {"master-2": "no-vault"}, "ordinal"), (["vault-1", "vault-2"], {}, "not counted")],
)
def test_advice_flags_vault_pods_with_unknown_node(
    meshlab: Callable[..., CliResult],
    tmp_path: Path,
    refusing: list[str],
    states: dict[str, str],
    expected_caveat: str,
) -> None:
    (tmp_path / "vault-0.log").write_text(
        "".join(
            f"2026-05-02T03:00:{second}.000Z [ERROR] storage.raft: failed to appendEntries to:"
            f' peer="{{Voter {pod} {pod}.vault-internal:8201}}" error="dial tcp: connect: connection refused"\n'
            for second in (10, 30, 50)
            for pod in refusing
        )
    )
    folder = str(tmp_path / "incident")
    meshlab("incident", "ingest", str(tmp_path), "-o", folder, "--spec", "data/reference.yaml")
    document = run_advise(meshlab, "--incident", folder)
    caveat = document["doubts"][0]
    assert (document["states"], document["groups"][1]["margin"]) == (
        states,
        1 - len(states),
    ) and expected_caveat in caveat


def test_advice_counts_dead_voters_and_lists_contacts(meshlab: Callable[..., CliResult]) -> None:
    document = run_advise(meshlab, "--state", "etcd=dead-voter:2,vault=sealed")
    etcd, vault = document["groups"]
    assert (len(etcd["voters"]), etcd["margin"], vault["up"]) == (5, 0, [])
    assert any("unseal keys" in entry["who"] and entry["at_once"] for entry in document["wake"])
    refused = meshlab("advise", "data/reference.yaml", "--state", "master-2=dead-voter")
    assert refused.returncode == 2 and "etcd=dead-voter" in refused.stderr


@pytest.mark.parametrize(
    ("option", "kinds"), [("--since", {"sealed"}), ("--until", {"slow-disk"})], ids=["since", "until"]
)
def test_since_and_until_restrict_diagnosis(
    meshlab: Callable[..., CliResult], saved_logs: Path, option: str, kinds: set[str]
) -> None:
    args = ("triage", str(saved_logs), option, "2026-05-01T12:00:30+02:00")
    document = meshlab(*args, "--json").document
    assert {entry["kind"] for entry in document["causes"]} & {"sealed", "slow-disk"} == kinds
    assert document["cut"] and "requested period" in " ".join(meshlab(*args).stdout.split())


def test_period_without_log_lines_is_rejected(meshlab: Callable[..., CliResult], saved_logs: Path) -> None:
    result = meshlab("triage", str(saved_logs), "--since", "2026-05-02T00:00:00Z")
    assert result.returncode == 2 and "2026-05-01T10:00" in result.stderr


def test_rejected_period_leaves_the_folder_unchanged(
    meshlab: Callable[..., CliResult], saved_logs: Path, incident_folder: Path
) -> None:
    before = read_tree(incident_folder)
    result = meshlab(
        "incident", "ingest", str(saved_logs), "-o", str(incident_folder), "--since", "2026-05-02T00:00:00Z"
    )
    assert (result.returncode, read_tree(incident_folder)) == (2, before)
