"""SCRAM, the reference tool for Open-PSA fault trees, asked for the same."""

from __future__ import annotations

import re
import shutil
import subprocess
from pathlib import Path

from support import needs
from support.clock import PATIENCE_S


def scram(*files: Path) -> dict[str, float]:
    """Gives the exact probability of each top gate of the files, which are one model to it."""
    if shutil.which("scram") is None:
        needs.skip("SCRAM")
    command = ["scram", "--bdd", "--probability", "1", "--ccf", "1", *map(str, files)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S)
    assert done.returncode == 0, done.stderr
    found = re.findall(r'<sum-of-products name="([^"]+)"[^>]* probability="([^"]+)"', done.stdout)
    assert found, done.stdout
    return {name: float(probability) for name, probability in found}
