"""Simulations on several processes give identical results and handle Ctrl-C cleanly."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import threading
from pathlib import Path

import psutil
import pytest

from meshlab.model.spec import data_file
from meshlab.simulate.run.run import _defer_interrupts
from support.clock import WAIT_TIMEOUT_S, until
from support.processes import find_descendants

COMMAND = (
    sys.executable, "-m", "meshlab.commands.cli", "simulate", str(data_file("reference.yaml")),
    "--scenario", str(data_file("scenarios/rolling-reboot-masters.yaml")), "--workers", "2",
)  # fmt: skip


def list_workers(process: subprocess.Popen[str]) -> list[psutil.Process]:
    """Return the worker processes, excluding multiprocessing's resource tracker."""
    return find_descendants(process.pid, lambda child: "spawn_main" in " ".join(child.cmdline()))


@pytest.mark.parametrize("settled", [False, True], ids=["while its workers start", "while they work"])
def test_ctrl_c_exits_130_without_traceback_or_orphans(settled: bool) -> None:
    process = subprocess.Popen(
        [*COMMAND, "--replicates", "1000000"],
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        start_new_session=True,
    )
    started: list[psutil.Process] = []

    def has_started() -> bool:
        started[:] = list_workers(process)
        return bool(started) or process.poll() is not None

    until(has_started, "a worker", pause_s=0.1)  # each poll scans all processes
    assert started, "no worker has started"
    if settled:
        until(lambda: started[0].cpu_times().user >= 1.0, "a worker at work")
    os.killpg(process.pid, signal.SIGINT)
    out, err = process.communicate(timeout=WAIT_TIMEOUT_S)
    assert process.returncode == 130
    assert out == ""
    assert "Traceback" not in err
    _, alive = psutil.wait_procs(started, timeout=WAIT_TIMEOUT_S)
    assert not alive


def test_interrupt_on_another_thread_is_deferred() -> None:
    finished = threading.Event()
    idle = threading.Thread(target=finished.wait)
    idle.start()
    steps = 0
    try:
        with pytest.raises(KeyboardInterrupt), _defer_interrupts():
            os.kill(os.getpid(), signal.SIGINT)  # blocked in this thread, so the idle one receives it
            for _ in range(1_000_000):
                steps += 1
        assert steps == 1_000_000
    finally:
        finished.set()
        idle.join()
    assert signal.getsignal(signal.SIGINT) is signal.default_int_handler


def test_progress_is_complete_for_any_worker_count(tmp_path: Path) -> None:
    code = """
from meshlab.model.spec import data_file, reference
from meshlab.simulate.scenario.file import load_scenario
from meshlab.simulate.run.run import simulate
if __name__ == "__main__":
    cluster = reference()
    night = load_scenario(data_file("scenarios/lose-master.yaml"), cluster)
    documents = []
    for workers in (1, 2):
        updates = []
        record = lambda done, total: updates.append((done, total))
        prediction = simulate(cluster, night, replicates=7, seed=9, workers=workers, progress=record)
        assert updates == sorted(updates) and updates[-1] == (7, 7), updates
        documents.append(prediction.to_dict())
    assert documents[0] == documents[1]
"""
    script = tmp_path / "run.py"
    script.write_text(code, encoding="utf-8")
    subprocess.run([sys.executable, str(script)], check=True, timeout=WAIT_TIMEOUT_S)
