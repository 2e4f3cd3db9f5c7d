"""Run SCRAM, the reference tool for Open-PSA fault trees."""

from __future__ import annotations

import re
import shutil
import subprocess
from pathlib import Path

from support import needs
from support.clock import WAIT_TIMEOUT_S


def run_scram(*files: Path) -> dict[str, float]:
    """Return SCRAM's exact probability for each top gate. It treats all the files as one model."""
    if shutil.which("scram") is None:
        needs.skip("SCRAM")
    command = ["scram", "--bdd", "--probability", "1", "--ccf", "1", *map(str, files)]
    process = subprocess.run(command, capture_output=True, text=True, timeout=WAIT_TIMEOUT_S)
    assert process.returncode == 0, process.stderr
    matches = re.findall(r'<sum-of-products name="([^"]+)"[^>]* probability="([^"]+)"', process.stdout)
    assert matches, process.stdout
    return {name: float(probability) for name, probability in matches}
