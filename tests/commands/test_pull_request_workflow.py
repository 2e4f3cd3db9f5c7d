"""Run the steps of the workflow that `meshlab init` writes, in a new Git repository."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest
import yaml
from command_line import CliResult

from meshlab import load
from meshlab.api.scaffold import WORKFLOW_FILE, init_project
from meshlab.base.environment import extras

pytestmark = pytest.mark.long
PRICES = "item,value,unit\nomni,100,USD/month\nuplink-1g,200,USD/month\n"
GROWTH = """growth:
  - {workload: db, quantity: size, value: 100, unit: GiB}
  - {workload: db, quantity: growth, value: 5, unit: GiB/day}
"""


def git(*arguments: str) -> None:
    identity = ("-c", "user.name=test", "-c", "user.email=test@example.com")
    subprocess.run(["git", *identity, *arguments], check=True, capture_output=True)


def commit() -> None:
    git("add", "--all")
    git("commit", "--allow-empty", "--message", "change")


def edit_spec(old: str, new: str) -> None:
    file = Path("cluster.yaml")
    assert old in file.read_text()
    file.write_text(file.read_text().replace(old, new, 1))


def run_step(name: str, **variables: str) -> subprocess.CompletedProcess[str]:
    """Run a step as GitHub does. `pip` and `gh` only print their arguments."""
    workflow = yaml.safe_load(Path(WORKFLOW_FILE).read_text())
    [script] = [step["run"] for step in workflow["jobs"]["check"]["steps"] if step.get("name") == name]
    scratch = str(Path.cwd().parent)
    runner = {
        "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
        "TMPDIR": scratch,
        "RUNNER_TEMP": scratch,
        "GITHUB_STEP_SUMMARY": f"{scratch}/summary.md",
    }
    stubs = 'pip() { echo "$@"; }; gh() { echo "$@"; }\n'
    return subprocess.run(
        ["bash", "--noprofile", "--norc", "-eo", "pipefail", "-c", stubs + script],
        env={**os.environ, **runner, **workflow["env"], **variables},
        capture_output=True,
        text=True,
        check=False,
    )


def check_pull_request(change: Callable[[], object], **variables: str) -> set[str]:
    """Make a change on a branch, check its merge commit, and return the questions that failed."""
    commit()
    git("switch", "--create", "change")
    change()
    commit()
    git("switch", "--detach", "main")
    git("merge", "--no-ff", "--no-edit", "change")
    result = run_step("Check the change", **variables)
    failed = set(re.findall(r"^\|(\S+) .*\*\*failed", result.stdout, re.MULTILINE))
    assert result.returncode == (1 if failed else 0), result.stderr
    assert 0 < len(result.stdout.split()) < 200
    assert Path(run_step("Comment").stdout.split()[-1]).read_text() == result.stdout
    return failed


@pytest.fixture(autouse=True)
def repository(meshlab: Callable[..., CliResult], tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    git("init", "--initial-branch", "main", str(tmp_path / "repository"))
    monkeypatch.chdir(tmp_path / "repository")


@pytest.fixture
def project(meshlab: Callable[..., CliResult], repository: None) -> None:
    assert meshlab("init").returncode == 0
    Path("quote.csv").write_text(PRICES)
    Path("time.yaml").write_text("machine: {time: {servers: [a.example, b.example, c.example]}}\n")
    edit_spec("name: starter\n", "name: starter\nprices: quote.csv\npatches: [time.yaml]\n")


@pytest.mark.parametrize(
    ("change", "question"),
    [
        (lambda: edit_spec("name: api, replicas: 4", "name: api, replicas: 8"), "N+1"),
        (lambda: load("cluster.yaml").remove("cp-3").save("cluster.yaml"), "quorum"),
        (lambda: edit_spec("growth:\n", GROWTH), "capacity"),
        (lambda: edit_spec("m6i.2xlarge", "x2iedn.2xlarge"), "cost"),
    ],
    ids=["lost N+1", "lost quorum", "a disk that fills", "an unpriced instance"],
)
def test_a_harmful_change_is_rejected(project: None, change: Callable[[], object], question: str) -> None:
    assert question in check_pull_request(change, BUDGET="9000")


def test_a_harmless_change_is_accepted_and_the_base_keeps_its_own_files(project: None) -> None:
    def change() -> None:
        load("cluster.yaml").add_machine("worker-3", like="worker-2").save("cluster.yaml")
        for name in ("quote.csv", "time.yaml"):
            Path(name).rename(f"new-{name}")
            edit_spec(name, f"new-{name}")

    assert check_pull_request(change, BUDGET="9000") == set()


def test_an_invalid_spec_still_gets_a_comment(project: None) -> None:
    """Otherwise the last comment could be that of an earlier commit, which passed."""
    commit()
    edit_spec("replicas: 4", "replicas: many")
    commit()
    assert run_step("Check the change").returncode == 2
    assert run_step("Comment").stdout.split()[:3] == ["pr", "comment", "--body"]


def test_the_first_pull_request_adds_a_project_in_a_subfolder(meshlab: Callable[..., CliResult]) -> None:
    def change() -> None:
        assert "move .github" in meshlab("init", "our clusters/prod", "--from", "hardened").stdout
        Path("our clusters/prod/.github").rename(".github")

    assert check_pull_request(change) == set()


@pytest.mark.parametrize(
    ("url", "pip_arguments"),
    [
        ("https://git.example/meshlab", "install meshlab @ git+https://git.example/meshlab@abc"),
        ("https://user:password@git.example/meshlab", ""),
        ("file:///", ""),
        ("", ""),
    ],
)
def test_meshlab_is_installed_only_from_a_url(
    url: str, pip_arguments: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(
        extras, "_read_origin", lambda: {"url": url, "vcs_info": {"vcs": "git", "commit_id": "abc"}}
    )
    init_project(".")
    result = run_step("Install meshlab")
    assert result.stdout.strip() == pip_arguments
    assert (result.returncode == 0) == bool(pip_arguments)
