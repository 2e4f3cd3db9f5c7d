"""Tests that scripts/busy.py generates CPU load and always cleans up its processes."""

from __future__ import annotations

import os
import re
import signal
import subprocess
import sys
from pathlib import Path

import psutil
import pytest

from support.clock import WAIT_TIMEOUT_S, until
from support.processes import find_descendants

SCRIPT = Path(__file__).parents[2] / "scripts" / "busy.py"
SPINNER_COUNT = 4 * (os.cpu_count() or 1)


def find_spinners(parent_pid: int) -> list[psutil.Process]:
    return find_descendants(parent_pid, lambda process: "select.select" in " ".join(process.cmdline()))


def test_reports_load_and_forwards_exit_code() -> None:
    code = f"import psutil; n = len(psutil.Process({os.getpid()}).children(recursive=True)); print('seen', n); exit(3)"
    result = subprocess.run(
        [sys.executable, str(SCRIPT), sys.executable, "-c", code],
        capture_output=True,
        text=True,
        check=False,
        timeout=WAIT_TIMEOUT_S,
    )
    assert result.returncode == 3, result.stderr
    assert re.search(
        rf"^beside {SPINNER_COUNT} spinning processes on \d+ processors$", result.stdout, re.MULTILINE
    )
    assert int(re.search(r"seen (\d+)", result.stdout)[1]) >= SPINNER_COUNT + 2
    assert re.search(
        rf"load over .*; {SPINNER_COUNT} of {SPINNER_COUNT} were spinning to the end", result.stdout
    )


@pytest.mark.parametrize("how", [signal.SIGINT, signal.SIGTERM, signal.SIGKILL])
def test_spinners_exit_on_signal(how: signal.Signals) -> None:
    sleeper = "import time; print('up', flush=True); time.sleep(600)"
    with subprocess.Popen(
        [sys.executable, str(SCRIPT), sys.executable, "-c", sleeper], stdout=subprocess.PIPE, text=True
    ) as busy:
        assert busy.stdout is not None
        while busy.stdout.readline() != "up\n":
            assert busy.poll() is None
        started = find_spinners(busy.pid)
        others = [p for p in psutil.Process(busy.pid).children() if p not in started]
        assert len(started) == SPINNER_COUNT
        busy.send_signal(how)
        if how is signal.SIGKILL:
            for other in others:
                other.kill()  # as closing the terminal would
        assert busy.wait(WAIT_TIMEOUT_S) != 0
        until(lambda: not any(map(is_alive, started)), "the spinning processes to end")


def is_alive(process: psutil.Process) -> bool:
    try:
        return bool(process.status() != psutil.STATUS_ZOMBIE)
    except psutil.NoSuchProcess:
        return False
