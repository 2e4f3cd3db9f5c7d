"""Run a command at a low CPU priority, also compared with the processes of other sessions.

    python scripts/low_priority.py make test WHICH=background

`nice` is not enough. Linux can share the CPU equally between sessions (autogroups, see sched(7)), and an emulator
runs in a session of its own. The command therefore gets a new session with a low priority.
"""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from types import FrameType

NICENESS = 10
"""This leaves the command a tenth of a contended CPU."""
FORWARDED = (signal.SIGHUP, signal.SIGINT, signal.SIGTERM)


def lower_priority() -> None:
    """Lower the priority of this process and of its session."""
    os.nice(NICENESS)
    with suppress(OSError):  # no autogroups
        Path("/proc/self/autogroup").write_text(str(NICENESS), encoding="ascii")


def prepare_command() -> None:
    """Set up the command's process, which inherits the blocked signals."""
    signal.pthread_sigmask(signal.SIG_UNBLOCK, FORWARDED)
    lower_priority()


def run(command: Sequence[str]) -> int:
    """Run the command and return its exit code. Signals that end this process are forwarded to all of its own."""
    # A signal that came before its handler would end only this process.
    signal.pthread_sigmask(signal.SIG_BLOCK, FORWARDED)
    with subprocess.Popen(command, start_new_session=True, preexec_fn=prepare_command) as process:

        def forward_signal(signal_number: int, _: FrameType | None) -> None:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal_number)

        for signal_number in FORWARDED:
            signal.signal(signal_number, forward_signal)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, FORWARDED)
        code = process.wait()
    return code if code >= 0 else 128 - code


if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit("specify a command: python scripts/low_priority.py make test")
    sys.exit(run(sys.argv[1:]))
