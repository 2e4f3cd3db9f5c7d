"""Install meshlab into fresh virtual environments and use it from an empty folder.

    python scripts/wheel_check.py [--lowest] [--git | --wheel FILE] [base live emulate lab dask counting jobs git]

`jobs` plans capacity, brings up an emulated cluster and diagnoses an incident. `git` installs from a local git URL,
then adds an extra with the command that meshlab suggests. Each other name checks one extra. Dependencies come from
the package index, not from the lock files. The exit code is 1 if any check fails.
"""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
import tempfile
import venv
from pathlib import Path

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
    # The extra installs nothing on this Python, but a requirement that names it must keep working.
    "counting": [
        [PYTHON, "-c", "import meshlab.availability.exact.counting"],
    ],
}
"""The commands that exercise each extra."""
SUGGESTED = (
    "from meshlab.model.environment.extras import install_command; import os; "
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


def run_check(name: str, url: str, lowest: bool, scratch: Path) -> bool:
    """Install meshlab for one check and run its commands in an empty folder."""
    venv_dir = scratch / name
    folder = scratch / f"{name}-project"
    folder.mkdir()
    venv.create(venv_dir, with_pip=name == "git" or not lowest)
    environment = {key: value for key, value in os.environ.items() if key != "PYTHONPATH"} | {
        "MESHLAB_STATE": str(scratch / "state"),
        "MESHLAB_KEYS": str(scratch / "keys"),
        "SOURCE_DATE_EPOCH": "1796083200",  # as in the tests: a review fails once a client has missed a fork
        "NUMBA_CACHE_DIR": str(scratch / "kernels"),  # another numba version would replace the user's kernels
        "VIRTUAL_ENV": str(venv_dir),
        "PATH": os.pathsep.join([str(venv_dir / "bin"), *os.get_exec_path()]),
    }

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
    parser.add_argument("checks", nargs="*", default=list(CHECKS), help="default: all")
    parser.add_argument("--lowest", action="store_true", help="the lowest direct versions, not the newest")
    source = parser.add_mutually_exclusive_group()
    source.add_argument("--git", action="store_true", help="install the last commit from a local git URL")
    source.add_argument("--wheel", type=Path, metavar="FILE", help="default: a wheel of the working tree")
    args = parser.parse_args()
    if unknown_names := [name for name in args.checks if name not in CHECKS]:
        parser.error(f"unknown check {unknown_names[0]!r}; choose from {', '.join(CHECKS)}")
    with tempfile.TemporaryDirectory(prefix="meshlab-wheel-") as folder:
        scratch = Path(folder)
        url = GIT_URL if args.git else (args.wheel or build_wheel(scratch)).resolve().as_uri()
        results = [
            run_check(name, GIT_URL if name == "git" else url, args.lowest, scratch) for name in args.checks
        ]
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
