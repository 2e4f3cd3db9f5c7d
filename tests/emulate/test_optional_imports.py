"""The modules that the accuracy plot and an unbound drill import load without the ``emulate`` extra."""

import subprocess
import sys

import pytest


@pytest.mark.long
def test_stored_results_and_the_drill_import_without_aiohttp() -> None:
    code = """
import sys
sys.modules["aiohttp"] = None
import meshlab.emulate.traffic
import meshlab.validation.runner
"""
    subprocess.run([sys.executable, "-c", code], check=True)
