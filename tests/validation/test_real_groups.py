"""End-to-end tests of a short validation on real etcd processes, including cleanup.

Election time depends on host load, so the tests assert only that an election happened and raised the term.
"""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
import time
from pathlib import Path

import psutil
import pytest
from result_schema import validate_result
from typer.testing import CliRunner

from meshlab.commands.cli import app
from support.clock import WAIT_TIMEOUT_S
from support.processes import find_descendants

FAST_TIMERS = ["--heartbeat", "50ms", "--election", "500ms"]


def find_etcd_children(parent_pid: int | None = None) -> list[psutil.Process]:
    return find_descendants(parent_pid, lambda process: "etcd" in process.name())


@pytest.mark.long
def test_three_kills_produce_a_full_comparison(tmp_path: Path) -> None:
    options = [
        "validate",
        "etcd",
        "--repeats",
        "3",
        "--simulations",
        "300",
        *FAST_TIMERS,
        "--output",
        str(tmp_path),
        "--json",
    ]
    result = CliRunner().invoke(app, options)
    assert result.exit_code == 0, result.output
    document = json.loads(result.stdout)
    validate_result(document)
    assert json.loads((tmp_path / "etcd-3-kill-leadership-50-500-delay0.json").read_text()) == document
    times = document["real"]["leader_after_ms"]
    assert len(times) == 3 and all(t > 0 for t in times)
    assert all(terms >= 1 for terms in document["real"]["terms"])
    assert document["comparison"]["leader_after_ms"]["simulated_n"] > 250
    assert find_etcd_children() == []


@pytest.mark.long
def test_ctrl_c_terminates_all_processes() -> None:
    command = [
        sys.executable,
        "-m",
        "meshlab.commands.cli",
        "validate",
        "etcd",
        "--repeats",
        "99",
        *FAST_TIMERS,
    ]
    process = subprocess.Popen(
        command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, start_new_session=True
    )
    try:
        deadline = time.monotonic() + WAIT_TIMEOUT_S
        children: list[psutil.Process] = []
        while len(children) < 3:
            assert time.monotonic() < deadline and process.poll() is None
            children = find_etcd_children(process.pid)
            time.sleep(0.05)
        os.kill(process.pid, signal.SIGINT)
        assert process.wait(WAIT_TIMEOUT_S) == 130
        _, alive = psutil.wait_procs(children, timeout=WAIT_TIMEOUT_S)
        assert alive == []
    finally:
        process.kill()
        process.communicate()
