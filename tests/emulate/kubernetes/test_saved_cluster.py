"""Test read-only access to a saved incident with kubectl, k9s and stern."""

from __future__ import annotations

import json
import math
import os
import re
import shutil
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from meshlab.emulate.processes.binaries import find
from meshlab.emulate.saved_logs import ZERO_TIME, SavedLogOptions
from meshlab.incident.pipeline import analyse_files
from meshlab.incident.store.rows import EvidenceRow
from meshlab.model.spec import reference
from support.clock import WAIT_TIMEOUT_S, until
from support.needs import find_program, format_skip_reason

ETCD_LOG_RECORD = {"level": "warn", "ts": "2026-05-02T03:00:05.000Z", "msg": "slow fdatasync", "took": "2.1s"}
"""A slow-disk warning from an etcd member."""
VAULT_LOG_LINES = (
    "2026-05-02T03:00:01.000Z [INFO]  core: first of two",
    "2026-05-02T03:10:01.000Z [INFO]  core: second of two",
)
"""Routine lines from a pod whose node is unknown."""
K9S = find_program("k9s")
STERN = find_program("stern")
KubectlRunner = Callable[..., subprocess.CompletedProcess[str]]


@pytest.fixture(scope="module")
def kubeconfig(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    folder = tmp_path_factory.mktemp("saved")
    (folder / "etcd-master-2.log").write_text(
        json.dumps(ETCD_LOG_RECORD | {"expected-duration": "1s"}) + "\n"
    )
    (folder / "vault-7.log").write_text("\n".join(VAULT_LOG_LINES) + "\n")
    analyse_files([folder], folder / "incident", topology=reference())
    config = folder / "kubeconfig"
    command = [
        sys.executable,
        "-m",
        "meshlab",
        "incident",
        "serve",
        str(folder / "incident"),
        "-o",
        str(config),
    ]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as server:
        assert server.stderr is not None
        assert "Ctrl-C" in server.stderr.readline()
        assert config.stat().st_mode & 0o77 == 0
        yield config
        server.send_signal(signal.SIGTERM)
        assert server.wait(WAIT_TIMEOUT_S) == 0
    assert not config.exists()


@pytest.fixture
def kubectl(kubeconfig: Path) -> KubectlRunner:
    def run_kubectl(*arguments: str) -> subprocess.CompletedProcess[str]:
        command = [str(find("kubectl")), "--kubeconfig", str(kubeconfig), *arguments]
        return subprocess.run(command, capture_output=True, text=True, timeout=WAIT_TIMEOUT_S, check=False)

    return run_kubectl


def test_saved_events_nodes_and_logs_are_served(kubectl: KubectlRunner) -> None:
    events = kubectl("get", "events", "-A").stdout
    assert "SlowDisk" in events and "pod/etcd-master-2" in events
    assert "slow" in kubectl("get", "events.events.k8s.io", "-A", "-o", "jsonpath={.items[*].note}").stdout
    assert "<unknown>" not in kubectl("get", "events.events.k8s.io", "-A").stdout
    assert "master-1" in kubectl("get", "nodes").stdout
    logs = kubectl("logs", "-n", "kube-system", "etcd-master-2", "--timestamps").stdout
    assert logs.startswith("2026-05-02T03:00:0") and "slow fdatasync" in logs


def test_api_is_read_only_and_requires_token(kubectl: KubectlRunner) -> None:
    refused = kubectl("delete", "node", "master-1")
    assert refused.returncode == 1 and "read-only" in refused.stderr
    assert [kubectl("auth", "can-i", verb, "pods").stdout[:2] for verb in ("watch", "delete")] == ["ye", "no"]
    wrong_token = kubectl("get", "nodes", "--token", "another")
    assert wrong_token.returncode == 1 and "master-1" not in wrong_token.stdout


def test_routine_logs_are_served_and_filtered(kubectl: KubectlRunner) -> None:
    def read_log(*flags: str) -> list[str]:
        return re.findall(r"(\w+) of two", kubectl("logs", "-n", "vault", "vault-7", *flags).stdout)

    assert read_log() == ["first", "second"]
    assert read_log("--since=5m") == read_log("--since-time=2026-05-02T03:05:00Z") == ["second"]
    invalid = kubectl("get", "--raw", "/api/v1/namespaces/vault/pods/vault-7/log?tailLines=-1")
    assert "BadRequest" in invalid.stderr and "tailLines must be" in invalid.stderr


def test_log_lines_are_timestamped_and_sanitized() -> None:
    undated = EvidenceRow(
        -math.inf, math.inf, "", "master-1", "", "panic: \x1b[2Jgone\ngoroutine 1", "pasted"
    )
    output = SavedLogOptions(timestamps=True, last_s=60).render([undated]).decode()
    assert output == f"{ZERO_TIME} panic: \ufffd[2Jgone\n{ZERO_TIME} goroutine 1\n"
    assert SavedLogOptions(last_lines=1, first_bytes=4).render([undated]) == b"goro"


@pytest.mark.vendor
@pytest.mark.skipif(STERN is None, reason=format_skip_reason("stern"))
@pytest.mark.parametrize("flags", [["--no-follow"], []], ids=["list", "watch"])
def test_stern_prints_logs_of_every_pod(kubeconfig: Path, tmp_path: Path, flags: list[str]) -> None:
    command = [str(STERN), "-A", ".", "--timestamps", "--timezone=UTC", f"--kubeconfig={kubeconfig}", *flags]
    output_file = tmp_path / "told"
    with (
        output_file.open("w") as output,
        subprocess.Popen(command, stdout=output, env={"HOME": str(tmp_path)}) as stern,
    ):
        try:
            until(lambda: stern.poll() is not None or output_file.read_text().count("\n") == 3, "three lines")
        finally:
            stern.kill()
    etcd, first, second = sorted(output_file.read_text().splitlines())
    assert re.fullmatch(r"kube-system etcd-master-2 etcd 2026-05-02T03:00:0\S+Z slow fdatasync.*", etcd)
    assert re.fullmatch(r"vault vault-7 vault 2026-05-02T03:00:01\S+Z .*first of two", first)
    assert second.endswith("second of two")


@pytest.mark.vendor
@pytest.mark.skipif(K9S is None, reason=format_skip_reason("k9s"))
@pytest.mark.skipif(shutil.which("tmux") is None, reason=format_skip_reason("tmux"))
def test_k9s_shows_pods_logs_nodes_and_events(kubeconfig: Path, tmp_path: Path) -> None:
    environment = {
        "HOME": str(tmp_path),
        "PATH": os.environ["PATH"],
        "LANG": "C.UTF-8",
        "TERM": "xterm-256color",
    }
    settings = tmp_path / ".config/k9s/config.yaml"
    settings.parent.mkdir(parents=True)
    settings.write_text("k9s:\n  skipLatestRevCheck: true\n")  # Otherwise k9s contacts GitHub.

    def tmux(*arguments: str) -> str:
        command = ["tmux", "-S", "socket", *arguments]
        return subprocess.run(
            command, capture_output=True, text=True, env=environment, cwd=tmp_path, check=True
        ).stdout

    def expect_screen(pattern: str, *keys: str) -> None:
        if keys:
            tmux("send-keys", *keys)
        until(lambda: re.search(pattern, tmux("capture-pane", "-p")), f"{pattern} on the screen", pause_s=0.2)

    k9s = [str(K9S), "-A", "--splashless", f"--kubeconfig={kubeconfig}", f"--logFile={tmp_path / 'log'}"]
    tmux("new-session", "-d", "-x", "200", "-y", "40", *k9s)
    try:
        expect_screen(r"kube-system +etcd-master-2 .* Saved .* master-2[\s\S]+vault +vault-7")
        expect_screen(r"Logs\(kube-system/etcd-master-2[\s\S]+│ slow fdatasync", "l")
        expect_screen(r"pods\(all\)\[2\]", "Escape")
        expect_screen(r"nodes\(all\)\[6\][\s\S]+master-1 .*control-plane[\s\S]+worker-3", ":nodes", "Enter")
        expect_screen(r"kube-system +\d\w+ +Warning +SlowDisk +pod/etcd-master-2", ":events", "Enter")
    finally:
        tmux("kill-server")
