"""Run a command alongside four busy-looping processes per CPU, and report the load.

This exposes tests that pass only on an idle machine. The load processes always exit with this one.

    python scripts/busy.py pytest -q tests/live
"""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from types import FrameType

SPINNERS_PER_CPU = 4
FORWARDED = (signal.SIGINT, signal.SIGTERM)
# Checks stdin about every 0.1 s. The pipe closes when the parent exits, even on SIGKILL.
SPINNER_CODE = """
import select, sys
while not select.select([sys.stdin], [], [], 0)[0]:
    for _ in range(1_000_000):
        pass
"""


@contextmanager
def start_spinners(count: int) -> Iterator[list[subprocess.Popen[bytes]]]:
    """Run `count` busy-looping processes for the duration of the context."""
    processes = [
        subprocess.Popen([sys.executable, "-c", SPINNER_CODE], stdin=subprocess.PIPE) for _ in range(count)
    ]
    try:
        yield processes
    finally:
        for process in processes:
            process.kill()
        for process in processes:
            process.communicate()


def unblock_signals() -> None:
    """Deliver the forwarded signals, including those that came while they were blocked."""
    signal.pthread_sigmask(signal.SIG_UNBLOCK, FORWARDED)


def run(command: Sequence[str], spinners_per_cpu: int = SPINNERS_PER_CPU) -> int:
    """Run the command under load and return its exit code. SIGINT and SIGTERM are forwarded to it."""
    count = spinners_per_cpu * (os.cpu_count() or 1)
    with start_spinners(count) as spinners:
        print(f"beside {len(spinners)} spinning processes on {os.cpu_count()} processors", flush=True)
        # A signal that came before its handler would end only this process.
        signal.pthread_sigmask(signal.SIG_BLOCK, FORWARDED)
        with subprocess.Popen(command, preexec_fn=unblock_signals) as process:

            def forward_signal(signal_number: int, _: FrameType | None) -> None:
                process.send_signal(signal_number)

            for signal_number in FORWARDED:
                signal.signal(signal_number, forward_signal)
            unblock_signals()
            code = process.wait()
        alive_count = sum(spinner.poll() is None for spinner in spinners)
        loads = ", ".join(f"{load:.1f}" for load in os.getloadavg())
        print(
            f"load over 1, 5 and 15 minutes: {loads}; {alive_count} of {count} were spinning to the end",
            flush=True,
        )
    return code if code >= 0 else 128 - code


if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit("specify a command: python scripts/busy.py pytest -q tests/live")
    sys.exit(run(sys.argv[1:]))
