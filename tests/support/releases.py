"""Run an earlier release from the Git history."""

from __future__ import annotations

import subprocess
from pathlib import Path

from support import needs


def unpack_release(release, folder):
    """Return the folder that has the release's package."""
    command = ["git", "archive", release]
    archive = subprocess.run(command, cwd=Path(__file__).parents[2], capture_output=True, check=False)
    if archive.returncode:
        needs.skip("a git checkout", f"with commit {release}")
    folder.mkdir()
    subprocess.run(["tar", "-x", "-C", folder], input=archive.stdout, check=True)
    return folder / "src"
