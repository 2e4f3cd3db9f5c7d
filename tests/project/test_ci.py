"""Tests for .ci/run, with stub programs on PATH."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

import pytest

RUN = Path(__file__).parents[2] / ".ci" / "run"
BROWSER = "chromium fonts-dejavu-core"
NFTABLES = "nftables iproute2"
SSH_HOST = "openssh-server"


@pytest.mark.parametrize(
    ("installed", "expected"),
    [
        ((), [BROWSER, NFTABLES, SSH_HOST]),
        (("google-chrome", "nft"), [NFTABLES, SSH_HOST]),
        (("sshd", "nft", "ip"), [BROWSER]),
        (("chromium", "sshd", "nft", "ip"), []),
    ],
    ids=str,
)
def test_missing_programs_install_independently(
    installed: tuple[str, ...], expected: list[str], tmp_path: Path
) -> None:
    """Every installation fails here, which must not stop the run."""
    apt_log = tmp_path / "told"
    apt_log.touch()
    for program in ("make", *installed):
        (tmp_path / program).write_text("#!/bin/sh\n")
    (tmp_path / "id").write_text("#!/bin/sh\necho 0\n")
    (tmp_path / "apt-get").write_text(
        f'#!/bin/sh\n[ "$1" = update ] && exit\nshift 4  # install and its options\necho "$@" >> {apt_log}\nexit 100\n'
    )
    for path in tmp_path.iterdir():
        path.chmod(0o755)
    for program in ("bash", "dirname", "nice"):
        (tmp_path / program).symlink_to(str(shutil.which(program)))
    result = subprocess.run(
        [str(tmp_path / "bash"), str(RUN)],
        env={"PATH": str(tmp_path)},
        capture_output=True,
        text=True,
        check=False,
    )
    assert result.returncode == 0, result.stderr
    assert apt_log.read_text().splitlines() == expected


@pytest.mark.parametrize("failing", ["lint", "test", "test-cluster", "compiled", "create"])
def test_any_failed_stage_fails_the_run(failing: str, tmp_path: Path) -> None:
    for program in ("make", "micromamba"):
        (tmp_path / program).write_text(f'#!/bin/sh\n[ "$1" != {failing} ] || exit 7\n')
        (tmp_path / program).chmod(0o755)
    for program in ("bash", "dirname", "nice", "timeout"):
        (tmp_path / program).symlink_to(str(shutil.which(program)))
    result = subprocess.run([tmp_path / "bash", RUN], env={"PATH": str(tmp_path)}, check=False)
    assert result.returncode == 7


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        ([], ["test WHICH=not nightly and not vendor", "test-cluster"]),
        (
            ["nightly"],
            ["test WHICH=nightly and not vendor", "test-vendor", "test-cluster CLUSTER_WHICH=nightly"],
        ),
    ],
)
def test_ci_and_nightly_runs_cover_every_marker(
    arguments: list[str], expected: list[str], tmp_path: Path
) -> None:
    (tmp_path / "make").write_text('#!/bin/sh\necho "$1" "$2"\n')
    (tmp_path / "make").chmod(0o755)
    for program in ("bash", "dirname", "nice"):
        (tmp_path / program).symlink_to(str(shutil.which(program)))
    output = subprocess.check_output(
        [tmp_path / "bash", RUN, *arguments], env={"PATH": str(tmp_path)}, text=True
    )
    assert [line.strip() for line in output.splitlines() if line.startswith("test")] == expected
