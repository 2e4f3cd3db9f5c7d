"""Ctrl-C during sampling exits with code 130 and no traceback, for any number of threads."""

from __future__ import annotations

import signal
import subprocess
import sys

import pytest

from meshlab.model.spec import data_file
from support.clock import WAIT_TIMEOUT_S

# Run the CLI with a hook that prints a line once the first chunk has been sampled.
CODE = """
import sys
from meshlab import cli
from meshlab.availability.sampling import estimate
original = estimate.wilson_interval
def announce(*args):
    print("drawn", flush=True)
    estimate.wilson_interval = original
    return original(*args)
estimate.wilson_interval = announce
cli.main()
"""


@pytest.mark.parametrize("workers", ["1", "2"])
def test_ctrl_c_exits_130_without_traceback(workers: str) -> None:
    spec = str(data_file("reference.yaml"))
    process = subprocess.Popen(
        [sys.executable, "-c", CODE, "availability", spec, "--samples", str(1 << 50), "--workers", workers],
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        start_new_session=True,
    )
    assert process.stdout is not None
    assert process.stdout.readline() == "drawn\n"
    process.send_signal(signal.SIGINT)
    _, err = process.communicate(timeout=WAIT_TIMEOUT_S)
    assert process.returncode == 130
    assert "Traceback" not in err
