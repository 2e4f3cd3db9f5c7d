"""Tests for scripts/low_priority.py."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
from pathlib import Path

from support.clock import WAIT_TIMEOUT_S

COMMAND = [sys.executable, str(Path(__file__).parents[2] / "scripts" / "low_priority.py")]


def test_command_has_a_lower_priority_in_its_own_session() -> None:
    code = "import os; print([os.nice(0), os.getsid(0)]); exit(3)"
    result = subprocess.run([*COMMAND, sys.executable, "-c", code], capture_output=True, check=False)
    niceness, session = json.loads(result.stdout)
    assert result.returncode == 3
    assert niceness == min(os.nice(0) + 10, 19)
    assert session != os.getsid(0)


def test_signal_reaches_the_children_of_the_command() -> None:
    with subprocess.Popen(
        [*COMMAND, "sh", "-c", "sleep 900 & echo up; wait"], stdout=subprocess.PIPE
    ) as process:
        assert process.stdout.readline() == b"up\n"
        process.terminate()
        process.communicate(timeout=WAIT_TIMEOUT_S)  # the pipe closes only when `sleep` has ended
    assert process.returncode == 128 + signal.SIGTERM


def test_signal_is_forwarded_if_it_comes_before_the_handler_is_set() -> None:
    slow_start = (
        "import runpy, signal, sys\n"
        "set_handler = signal.signal\n"
        "signal.signal = lambda *arguments: (signal.raise_signal(signal.SIGTERM), set_handler(*arguments))\n"
        "sys.argv.pop(0)\n"
        "runpy.run_path(sys.argv[0], run_name='__main__')\n"
    )
    command = [sys.executable, "-c", slow_start, COMMAND[1], "sleep", "60"]
    assert subprocess.run(command, check=False).returncode == 128 + signal.SIGTERM
