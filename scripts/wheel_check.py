"""Install meshlab into fresh virtual environments and use it from an empty folder.

    python scripts/wheel_check.py [--lowest] [--git | --wheel FILE] [CHECK...]

`jobs` plans capacity, brings up an emulated cluster and diagnoses an incident. `git` installs from a local git URL,
then adds an extra with the command that meshlab suggests. `workflow` runs the steps of the workflow that
`meshlab init` writes, with its own installation, on a passing and a failing pull request. `base` checks an installation
without extras, and each other name checks that extra. Dependencies come from the package index, not from the lock
files. The exit code is 1 if any check fails.
"""

from __future__ import annotations

import argparse
import os
import re
import subprocess
import sys
import tempfile
import venv
from pathlib import Path

import yaml
from uv import find_uv_bin

ROOT = Path(__file__).resolve().parent.parent
# pip 23 rejects a git URL without a host.
GIT_URL = ROOT.as_uri().replace("file://", "git+file://localhost", 1)
SPEC = "cluster.yaml"
INIT = ["meshlab", "init", "."]
EMULATOR_DOWN = ["meshlab", "emulate", "down"]
NOTEBOOKS = sorted(file.name for file in (ROOT / "notebooks").glob("*.ipynb"))
"""Those of the starter, which has no chain."""
PYTHON = "python"
LIVE = "boto3, pysequoia, meshlab.live.talos.client, meshlab.live.omni.client, meshlab.live.vault"
# A bring-up does not deploy the starter's applications.
ONLY_APPLICATIONS_DRIFT = (
    f"import meshlab; live = meshlab.load({SPEC!r}).bind('embedded'); drift = live.drift(); "
    "assert set(drift.to_frame().index) == {application.name for application in live.applications}, drift"
)
SMOKE_COMMANDS: dict[str, list[list[str]]] = {
    "base": [
        ["meshlab", "review", "reference", "--fail-on", "never"],
        ["meshlab", "init", "imported", "--from", str(ROOT / "tests/data/design.md")],
        INIT,
        [PYTHON, "-c", f"import os; assert sorted(os.listdir('notebooks')) == {NOTEBOOKS}"],
        ["meshlab", "review", SPEC],
        ["meshlab", "simulate", SPEC, "--scenario", "lose-master", "--replicates", "5"],
        ["meshlab", "availability", SPEC],
    ],
    "live": [[PYTHON, "-c", f"import {LIVE}"]],
    "emulate": [
        INIT,
        ["meshlab", "emulate", "up", SPEC, "--omni", "--cluster"],
        ["meshlab", "emulate", "status"],
        [PYTHON, "-c", ONLY_APPLICATIONS_DRIFT],
        EMULATOR_DOWN,
    ],
    "lab": [
        [PYTHON, "-m", "jupyterlab", "--version"],
        [PYTHON, "-c", "import meshlab.views.panels.whatif, meshlab.views.panels.components.heartbeat"],
    ],
    "dask": [[PYTHON, "-c", "import distributed, meshlab.simulate.run.dask_jobs"]],
}
"""The commands that exercise each extra."""
SUGGESTED = (
    "from meshlab.base.environment.extras import install_command; import os; "
    "assert not os.system(install_command('dask'))"
)
FINDS_FIX = "import meshlab; assert meshlab.starter().size_workers().fixed; meshlab.starter().widget()"
FINDS_CAUSE = "import meshlab; assert 'disk' in str(meshlab.load_incident('slow-disk').causes().iloc[0])"
CHECKS = {
    **SMOKE_COMMANDS,
    "lab": [*SMOKE_COMMANDS["lab"], INIT, ["jupyter", "execute", f"notebooks/{NOTEBOOKS[0]}"]],
    "jobs": [
        ["meshlab", "--help"],
        ["meshlab", "plan", "--help"],
        ["meshlab", "capacity", "starter"],
        [PYTHON, "-c", FINDS_FIX],
        *SMOKE_COMMANDS["emulate"],
        [PYTHON, "-c", FINDS_CAUSE],
    ],
    "git": [*SMOKE_COMMANDS["base"], [PYTHON, "-c", SUGGESTED], *SMOKE_COMMANDS["dask"]],
}
"""`SMOKE_COMMANDS`, which the test suite also runs, plus steps that are too slow for it or need the index."""
EXTRAS = {"base": [], "git": [], "jobs": ["emulate", "lab"]}
"""The extras of the checks that are not named after one."""
WORKFLOW = "workflow"
PULL_REQUESTS = {
    "upgrade-vault": ("2.99.0", 0, "|plan |- |3 restarts |passed|"),
    "downgrade-vault": ("1.20.0", 1, "|plan |- |refused |**failed**|"),
}
"""By branch: the release of Vault, the exit code of the check, and a row of its comment."""


def list_install_commands(extras: list[str], url: str, lowest: bool) -> list[list[str]]:
    """Return the commands that install meshlab into the active virtual environment."""
    requirement = f"meshlab[{','.join(extras)}] @ {url}"
    if not lowest:
        pip = [PYTHON, "-m", "pip", "--disable-pip-version-check"]
        return [[*pip, "install", "--quiet", "--no-compile", requirement], [*pip, "check"]]
    # uv does not count the requirements of a wheel as direct, so it reads them from pyproject.toml.
    direct = ["--requirements", str(ROOT / "pyproject.toml"), *(f"--extra={extra}" for extra in extras)]
    install = [find_uv_bin(), "pip", "install"]
    return [
        [*install, "--resolution=lowest-direct", "--only-binary=:all:", *direct],
        [*install, "--no-deps", requirement],
        [find_uv_bin(), "pip", "check"],
    ]


def build_environment(venv_dir: Path, scratch: Path) -> dict[str, str]:
    """Return the variables of an activated virtual environment whose state is in `scratch`."""
    return {key: value for key, value in os.environ.items() if key != "PYTHONPATH"} | {
        "MESHLAB_STATE": str(scratch / "state"),
        "MESHLAB_KEYS": str(scratch / "keys"),
        "SOURCE_DATE_EPOCH": "1796083200",  # as in the tests: a review fails once a client has missed a fork
        "NUMBA_CACHE_DIR": str(scratch / "kernels"),  # another numba version would replace the user's kernels
        "VIRTUAL_ENV": str(venv_dir),
        "PATH": os.pathsep.join([str(venv_dir / "bin"), *os.get_exec_path()]),
    }


def run_check(name: str, url: str, lowest: bool, scratch: Path) -> bool:
    """Install meshlab for one check and run its commands in an empty folder."""
    venv_dir = scratch / name
    folder = scratch / f"{name}-project"
    folder.mkdir()
    venv.create(venv_dir, with_pip=name == "git" or not lowest)
    environment = build_environment(venv_dir, scratch)

    def run(argv: list[str]) -> bool:
        command = [str(venv_dir / "bin" / argv[0]), *argv[1:]]
        result = subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True)
        if result.returncode:
            print(f"{name}: {' '.join(argv)} exited with {result.returncode}\n{result.stdout}{result.stderr}")
        return not result.returncode

    if not all(map(run, list_install_commands(EXTRAS.get(name, [name]), url, lowest))):
        return False
    passed = False
    try:
        passed = all(map(run, CHECKS[name]))
    finally:
        if not passed and EMULATOR_DOWN in CHECKS[name]:
            run(EMULATOR_DOWN)
    print(f"{name}: {'passed' if passed else 'failed'}", flush=True)
    return passed


def run_workflow(url: str, scratch: Path) -> bool:
    """Run a new project's workflow on each of `PULL_REQUESTS`. Only the workflow's own step installs packages."""
    venv_dir = scratch / WORKFLOW
    repository = scratch / f"{WORKFLOW}-project"
    venv.create(venv_dir, with_pip=True)
    environment = build_environment(venv_dir, scratch)
    init = [sys.executable, "-m", "meshlab", "init", str(repository), "--from", "hardened"]
    subprocess.run(init, env=environment, check=True, stdout=subprocess.DEVNULL)
    workflow = yaml.safe_load((repository / ".github/workflows/meshlab.yml").read_text())
    # The step with a condition posts the comment, which needs GitHub.
    steps = [step for step in workflow["jobs"]["check"]["steps"] if "run" in step and "if" not in step]
    *installation, check = (step["run"] for step in steps)
    summary = scratch / "summary.md"
    environment |= workflow["env"] | {
        "MESHLAB_URL": url,
        "RUNNER_TEMP": str(scratch),
        "TMPDIR": str(scratch),
        "GITHUB_STEP_SUMMARY": str(summary),
        "PIP_COMPILE": "no",  # Most installed modules are never imported.
    }

    def git(*arguments: str) -> None:
        identity = ["-c", "user.name=test", "-c", "user.email=test@example.com"]
        subprocess.run(["git", *identity, *arguments], cwd=repository, check=True, capture_output=True)

    def run_step(script: str, expected_code: int) -> bool:
        shell = ["bash", "--noprofile", "--norc", "-eo", "pipefail", "-c", script]  # as on GitHub
        result = subprocess.run(shell, cwd=repository, env=environment, capture_output=True, text=True)
        if result.returncode != expected_code:
            print(f"{WORKFLOW}: {script} exited with {result.returncode}\n{result.stdout}{result.stderr}")
        return result.returncode == expected_code

    def check_pull_request(branch: str) -> bool:
        release, expected_code, expected_row = PULL_REQUESTS[branch]
        spec = repository / SPEC
        git("switch", "--create", branch, "main")
        spec.write_text(re.sub(r"(?<=hashicorp/vault:)[\d.]+", release, spec.read_text()))
        git("commit", "--all", "--message", branch)
        git("switch", "--detach", "main")
        git("merge", "--no-ff", "--no-edit", branch)
        if not run_step(check, expected_code):
            return False
        # A traceback exits with 1 too.
        comment = summary.read_text()
        if expected_row not in comment:
            print(f"{WORKFLOW}: the comment on {branch} lacks {expected_row}\n{comment}")
        return expected_row in comment

    git("init", "--initial-branch", "main")
    git("add", "--all")
    git("commit", "--message", "Start the project")
    is_installed = all(run_step(script, 0) for script in installation)
    passed = is_installed and all(map(check_pull_request, PULL_REQUESTS))
    print(f"{WORKFLOW}: {'passed' if passed else 'failed'}", flush=True)
    return passed


def build_wheel(folder: Path) -> Path:
    """Build a wheel of the working tree."""
    build = [sys.executable, "-m", "hatchling", "build", "--target", "wheel", "--directory", str(folder)]
    subprocess.run(build, cwd=ROOT, check=True, stdout=subprocess.DEVNULL)
    [wheel] = folder.glob("meshlab-*.whl")
    return wheel


def main() -> int:
    """Run the selected checks."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    names = [*CHECKS, WORKFLOW]
    parser.add_argument("checks", nargs="*", default=names, help=f"default: {' '.join(names)}")
    parser.add_argument("--lowest", action="store_true", help="the lowest direct versions, not the newest")
    source = parser.add_mutually_exclusive_group()
    source.add_argument("--git", action="store_true", help="install the last commit from a local git URL")
    source.add_argument("--wheel", type=Path, metavar="FILE", help="default: a wheel of the working tree")
    args = parser.parse_args()
    if unknown_names := [name for name in args.checks if name not in names]:
        parser.error(f"unknown check {unknown_names[0]!r}; choose from {', '.join(names)}")
    with tempfile.TemporaryDirectory(prefix="meshlab-wheel-") as folder:
        scratch = Path(folder)
        url = GIT_URL if args.git else (args.wheel or build_wheel(scratch)).resolve().as_uri()
        results = []
        for name in args.checks:
            if name == WORKFLOW:
                results.append(run_workflow(url, scratch))
            else:
                results.append(run_check(name, GIT_URL if name == "git" else url, args.lowest, scratch))
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
