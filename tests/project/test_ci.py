"""Tests for .ci/run, with stub programs on PATH."""

from __future__ import annotations

import shutil
import subprocess
import sys
from itertools import product
from pathlib import Path

import pytest
import yaml

RUN = Path(__file__).parents[2] / ".ci" / "run"
BROWSER = "chromium fonts-dejavu-core"
NFTABLES = "nftables iproute2"
SSH_HOST = "openssh-server"
SINGLE_PROGRAMS = ["scram", "busybox", "jq", "gpg", "curl"]
MARKERS = ("long", "embedded", "background", "nightly", "vendor")


def link_programs(folder: Path) -> None:
    for program in ("bash", "dirname", "mktemp", "nice", "rm", "sleep", "timeout"):
        (folder / program).symlink_to(str(shutil.which(program)))
    (folder / "python3").symlink_to(sys.executable)


def make_environment(folder: Path) -> dict[str, str]:
    return {"PATH": str(folder), "TMPDIR": str(folder)}


@pytest.mark.parametrize(
    ("installed", "expected"),
    [
        ((), [BROWSER, NFTABLES, SSH_HOST, *SINGLE_PROGRAMS]),
        (("google-chrome", "nft", "jq"), [NFTABLES, SSH_HOST, "scram", "busybox", "gpg", "curl"]),
        (("sshd", "nft", "ip", *SINGLE_PROGRAMS), [BROWSER]),
        (("chromium", "sshd", "nft", "ip", *SINGLE_PROGRAMS), []),
    ],
    ids=str,
)
def test_missing_programs_install_independently(
    installed: tuple[str, ...], expected: list[str], tmp_path: Path
) -> None:
    """Every installation fails here, which must not stop the run before the tests."""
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
    link_programs(tmp_path)
    result = subprocess.run(
        [str(tmp_path / "bash"), str(RUN)],
        env=make_environment(tmp_path),
        capture_output=True,
        text=True,
        check=False,
    )
    assert result.returncode == 0, result.stderr
    assert apt_log.read_text().splitlines() == expected


@pytest.mark.parametrize(
    "failing",
    [
        "lint*",
        "*'not background'*",
        "*'and background'*",
        "*'and embedded'*",
        "test-cluster",
        "wheel-check*jobs",
        "wheel-check*workflow",
        "create*",
    ],
)
def test_any_failed_stage_fails_the_run(failing: str, tmp_path: Path) -> None:
    for program in ("make", "micromamba"):
        (tmp_path / program).write_text(f'#!/bin/sh\ncase "$*" in {failing}) exit 7;; esac\n')
        (tmp_path / program).chmod(0o755)
    link_programs(tmp_path)
    result = subprocess.run([tmp_path / "bash", RUN], env=make_environment(tmp_path), check=False)
    assert result.returncode == 7


@pytest.fixture
def list_targets(tmp_path: Path):
    """Return a function that runs parts, and lists what they make."""
    (tmp_path / "make").write_text(
        '#!/bin/sh\ncase $3 in ONLY=*) only=$3;; esac\necho make $1 $2 $only\n[ "$MESHLAB_TEST_STRICT" ]\n'
    )
    (tmp_path / "make").chmod(0o755)
    link_programs(tmp_path)

    def run(*parts: str) -> set[str]:
        output = subprocess.check_output(
            [tmp_path / "bash", RUN, *parts], env=make_environment(tmp_path), text=True
        )
        targets = {line.removeprefix("make ") for line in output.splitlines() if line.startswith("make ")}
        return targets - {".venv/.ready", ".venv/.test-ready"}

    return run


def read_parts(workflow: str) -> list[str]:
    jobs = yaml.safe_load((RUN.parents[1] / ".github/workflows" / workflow).read_text())["jobs"]
    return jobs["test"]["strategy"]["matrix"]["part"]


@pytest.mark.parametrize("jobs", [[()], [(part,) for part in read_parts("ci.yml")]], ids=["whole", "parts"])
def test_each_test_runs_exactly_once(list_targets, jobs) -> None:
    targets = [target for parts in jobs for target in list_targets(*parts)]
    selections = [target.removeprefix("test WHICH=") for target in targets if target.startswith("test ")]
    assert sorted(target for target in targets if not target.startswith("test ")) == [
        "lint docs",
        "test-cluster",
        *(["test-slice"] if len(jobs) > 1 else []),  # One run has no time for it.
        "wheel-check CHECK=--lowest jobs",
        "wheel-check CHECK=workflow",
    ]
    for values in product((False, True), repeat=len(MARKERS)):
        marks = dict(zip(MARKERS, values, strict=True))
        if not (marks["embedded"] and marks["background"]):  # tests/conftest.py rules this out
            run_count = sum(eval(selection, {}, marks) for selection in selections)
            assert run_count == (not marks["nightly"] and not marks["vendor"]), marks


def test_nightly_jobs_cover_the_other_markers(list_targets) -> None:
    repairs = "tests/provision/e2e/test_breakages.py"
    assert (RUN.parents[1] / repairs).is_file()
    assert list_targets(*read_parts("nightly.yml")) == {
        f"test WHICH=nightly and not vendor ONLY=--ignore={repairs}",
        f"test WHICH=nightly and not vendor ONLY={repairs}",
        "test-vendor",
        "test-cluster CLUSTER_WHICH=nightly",
        "wheel-check",
    }


def test_unknown_part_is_refused(list_targets) -> None:
    with pytest.raises(subprocess.CalledProcessError, match="status 2"):
        list_targets("lnit")


def test_each_run_has_its_own_folder_and_only_a_failed_one_keeps_it(tmp_path: Path) -> None:
    programs, temporary = tmp_path / "bin", tmp_path / "tmp"
    for folder in (programs, temporary):
        folder.mkdir()
    (programs / "make").write_text(
        '#!/bin/sh\n[ -z "$PYTEST_DEBUG_TEMPROOT" ] || : > "$PYTEST_DEBUG_TEMPROOT/$1"\n[ "$1" != test-cluster ]\n'
    )
    (programs / "make").chmod(0o755)
    link_programs(programs)
    environment = {"PATH": str(programs), "TMPDIR": str(temporary)}
    result = subprocess.run(
        [programs / "bash", RUN, "quick", "cluster", "slice"], env=environment, check=False
    )
    assert result.returncode == 1
    [kept] = temporary.iterdir()
    assert [path.name for path in kept.iterdir()] == ["test-cluster"]
