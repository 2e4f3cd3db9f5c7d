"""Tests for .ci/run, with stub programs on PATH."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

import pytest
import yaml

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


@pytest.mark.parametrize("failing", ["lint", "test", "test-cluster", "wheel-check", "compiled", "create"])
def test_any_failed_stage_fails_the_run(failing: str, tmp_path: Path) -> None:
    for program in ("make", "micromamba"):
        (tmp_path / program).write_text(f'#!/bin/sh\n[ "$1" != {failing} ] || exit 7\n')
        (tmp_path / program).chmod(0o755)
    for program in ("bash", "dirname", "nice", "timeout"):
        (tmp_path / program).symlink_to(str(shutil.which(program)))
    result = subprocess.run([tmp_path / "bash", RUN], env={"PATH": str(tmp_path)}, check=False)
    assert result.returncode == 7


@pytest.fixture
def list_targets(tmp_path: Path):
    """Return a function that runs parts, and lists what they make and which dependencies they require."""
    (tmp_path / "make").write_text("#!/bin/sh\necho make $1 $2 $MESHLAB_TEST_REQUIRES\n")
    (tmp_path / "make").chmod(0o755)
    for program in ("bash", "dirname", "nice"):
        (tmp_path / program).symlink_to(str(shutil.which(program)))

    def run(*parts: str) -> set[str]:
        output = subprocess.check_output(
            [tmp_path / "bash", RUN, *parts], env={"PATH": str(tmp_path)}, text=True
        )
        targets = {line.removeprefix("make ") for line in output.splitlines() if line.startswith("make ")}
        return targets - {".venv/.ready", "compiled"}

    return run


def read_parts(workflow: str) -> list[str]:
    jobs = yaml.safe_load((RUN.parents[1] / ".github/workflows" / workflow).read_text())["jobs"]
    return jobs["test"]["strategy"]["matrix"]["part"]


def test_separate_jobs_cover_the_whole_run(list_targets) -> None:
    common = {"lint docs", "test-cluster a test cluster", "wheel-check CHECK=--lowest jobs"}
    assert list_targets() == {*common, "test WHICH=not nightly and not vendor"}
    assert set().union(*map(list_targets, read_parts("ci.yml"))) == {
        *common,
        "test WHICH=long and not nightly and not vendor",
        "test WHICH=not long and not nightly and not vendor",
    }


def test_nightly_jobs_cover_the_other_markers(list_targets) -> None:
    assert list_targets(*read_parts("nightly.yml")) == {
        "test WHICH=nightly and not vendor",
        "test-vendor",
        "test-cluster CLUSTER_WHICH=nightly a test cluster",
        "wheel-check",
    }


def test_unknown_part_is_refused(list_targets) -> None:
    with pytest.raises(subprocess.CalledProcessError, match="status 2"):
        list_targets("lnit")
