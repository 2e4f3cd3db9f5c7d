"""What the checks of every change fetch before they begin, on a machine of our own making."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

import pytest

RUN = Path(__file__).parents[2] / ".ci" / "run"
BROWSER = "chromium fonts-dejavu-core"
SSH_HOST = "openssh-server"


@pytest.mark.parametrize(
    ("there", "asked"),
    [
        ((), [BROWSER, SSH_HOST]),
        (("google-chrome",), [SSH_HOST]),
        (("sshd",), [BROWSER]),
        (("chromium", "sshd"), []),
    ],
    ids=str,
)
def test_each_missing_program_is_asked_for_by_itself(
    there: tuple[str, ...], asked: list[str], tmp_path: Path
) -> None:
    """Where a browser was there, the SSH host was never asked for. Here nothing can be had, and that stops nothing."""
    told = tmp_path / "told"
    told.touch()
    for program in ("make", *there):
        (tmp_path / program).write_text("#!/bin/sh\n")
    (tmp_path / "id").write_text("#!/bin/sh\necho 0\n")
    (tmp_path / "apt-get").write_text(
        f'#!/bin/sh\n[ "$1" = update ] && exit\nshift 4  # install and its options\necho "$@" >> {told}\nexit 100\n'
    )
    for path in tmp_path.iterdir():
        path.chmod(0o755)
    for program in ("bash", "dirname", "nice"):
        (tmp_path / program).symlink_to(str(shutil.which(program)))
    done = subprocess.run(
        [str(tmp_path / "bash"), str(RUN)],
        env={"PATH": str(tmp_path)},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    assert told.read_text().splitlines() == asked


@pytest.mark.parametrize("failing", ["lint", "test", "compiled", "create"])
def test_any_failed_stage_fails_the_run(failing: str, tmp_path: Path) -> None:
    for program in ("make", "micromamba"):
        (tmp_path / program).write_text(f'#!/bin/sh\n[ "$1" != {failing} ] || exit 7\n')
        (tmp_path / program).chmod(0o755)
    for program in ("bash", "dirname", "nice", "timeout"):
        (tmp_path / program).symlink_to(str(shutil.which(program)))
    done = subprocess.run([tmp_path / "bash", RUN], env={"PATH": str(tmp_path)}, check=False)
    assert done.returncode == 7
