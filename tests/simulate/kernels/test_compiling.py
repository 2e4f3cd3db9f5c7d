"""Processes that need the same kernel compile it once."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

KERNEL = """
import sys
from meshlab.simulate.kernels.compiling import compiled

@compiled
def double(number):
    return 2 * number

print("ready", flush=True)
sys.stdin.read()
print(double(21), sum(double.stats.cache_misses.values()))
"""


@pytest.mark.long
def test_concurrent_processes_compile_once(tmp_path: Path) -> None:
    script = tmp_path / "kernel.py"
    script.write_text(KERNEL)
    environment = os.environ | {"NUMBA_CACHE_DIR": str(tmp_path / "cache")}
    options = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True, "env": environment}
    command = [sys.executable, str(script)]
    with subprocess.Popen(command, **options) as first, subprocess.Popen(command, **options) as second:
        for process in (first, second):
            assert process.stdout.readline() == "ready\n"
        for process in (first, second):
            process.stdin.close()
        results_and_compilations = sorted(process.stdout.read().split() for process in (first, second))
    assert results_and_compilations == [["42", "0"], ["42", "1"]]
